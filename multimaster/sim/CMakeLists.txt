set(world_sources
  action_world.cpp bugs.cpp constraint_site.cpp constraint_world.cpp counter_world.cpp coverage.cpp
  world.cpp world_checks.cpp world_members.cpp world_sites.cpp)
pgquorum_pure_library(pgquorum_replication_sim ${world_sources}
  LIBS pgquorum_replication_keyless pgquorum_replication_model pgquorum_replication_stream)
pgquorum_program(multimaster_sim main.cpp LIBS pgquorum_replication_sim)
pgquorum_test(replication_sim_test ../test/sim_test.cpp LIBS pgquorum_replication_sim)

# The same sources, the cores' included, with the switches of ../bug.h compiled in. Sanitizers look at what is shipped.
if(PGQUORUM_SANITIZE)
  return()
endif()
list(REMOVE_ITEM crdt_sources crdt/assign.cpp crdt/shown.cpp)
pgquorum_defective_twin(pgquorum_replication_defective PGQUORUM_REPLICATION_BUGS ${world_sources}
  CORE ${clock_sources} ${crdt_sources} ${conflict_sources} ${stream_sources} ${model_sources} keyless/history.cpp
  LIBS pgquorum_base)
pgquorum_program(multimaster_sim_bugs main.cpp LIBS pgquorum_replication_defective)
pgquorum_test(replication_sim_bugs_test ../test/sim_bugs_test.cpp
  LIBS pgquorum_replication_defective)
