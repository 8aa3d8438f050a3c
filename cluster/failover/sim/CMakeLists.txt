set(failover_sim_sources
  bugs.cpp coverage.cpp sim_actions.cpp sim_chaos.cpp sim_checks.cpp sim_clients.cpp sim_figures.cpp
  sim_force_quorum.cpp sim_gray.cpp sim_pg.cpp
  sim_raft.cpp sim_reads.cpp sim_regions.cpp sim_scenarios.cpp sim_topology.cpp sim_worker.cpp world.cpp)

# The simulator over the policies, the state machine and the Raft core as they are shipped.
pgquorum_pure_library(pgquorum_failover_sim ${failover_sim_sources}
                      LIBS pgquorum_cluster_machine raftlog_testkit)
pgquorum_program(failover_sim main.cpp LIBS pgquorum_failover_sim)
pgquorum_test(failover_sim_test ../test/sim_test.cpp LIBS pgquorum_failover_sim)

# The same sources with the switches of ../bug.h compiled in. Sanitizers look at what is shipped.
if(PGQUORUM_SANITIZE)
  return()
endif()
pgquorum_defective_twin(pgquorum_failover_defective PGQUORUM_FAILOVER_BUGS
  ${failover_sim_sources} ../../cluster_machine.cpp CORE ${failover_core_sources} LIBS raftlog_testkit pgquorum_identity)
add_dependencies(pgquorum_failover_defective pgquorum_generated)
pgquorum_program(failover_sim_bugs main.cpp LIBS pgquorum_failover_defective)

pgquorum_test(failover_sim_bugs_test ../test/sim_bugs_test.cpp LIBS pgquorum_failover_defective)
