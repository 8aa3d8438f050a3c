set(raftlog_sim_sources
  bugs.cpp checker.cpp coverage.cpp linearizability.cpp machine.cpp node_disk.cpp
  world.cpp world_clients.cpp world_disk.cpp world_faults.cpp world_io.cpp world_reverts.cpp)

# The simulator over the core and the stores as they are shipped.
pgquorum_pure_library(pgquorum_raftlog_sim ${raftlog_sim_sources}
                      LIBS pgquorum_raft_storage pgquorum_base_storage_testing)
pgquorum_program(raft_sim main.cpp LIBS pgquorum_raftlog_sim)

# The same sources with the switches of raftlog/bug.h compiled in. Sanitizers look at what is shipped.
if(PGQUORUM_SANITIZE)
  return()
endif()
file(GLOB stores CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} ../storage/*.cpp)
pgquorum_defective_twin(pgquorum_raftlog_defective PGQUORUM_RAFT_BUGS
  ${raftlog_sim_sources} ${stores} CORE ${raftlog_core_sources} LIBS pgquorum_base_storage_testing)
pgquorum_program(raft_sim_bugs main.cpp LIBS pgquorum_raftlog_defective)
