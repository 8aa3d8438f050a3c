set(sources bugs.cpp life.cpp scheduler.cpp workloads.cpp world.cpp)
pgquorum_pure_library(pgquorum_instances_sim ${sources} LIBS pgquorum_fibers pgquorum_fusion_service pgquorum_base_storage_testing Threads::Threads)
pgquorum_program(instances_sim main.cpp LIBS pgquorum_instances_sim)
pgquorum_test(instances_sim_test ../test/sim_test.cpp LIBS pgquorum_instances_sim)

if(PGQUORUM_SANITIZE)
  return()
endif()
list(TRANSFORM fusion_tx_sources PREPEND ../tx/)
pgquorum_defective_twin(pgquorum_instances_defective PGQUORUM_FUSION_BUGS ${sources} CORE ${fusion_service_sources} ${fusion_tx_sources}
  LIBS pgquorum_fibers pgquorum_fusion_roster pgquorum_fusion_storage pgquorum_base_storage_testing Threads::Threads)
pgquorum_program(instances_sim_bugs main.cpp LIBS pgquorum_instances_defective)
pgquorum_test(instances_sim_bugs_test ../test/sim_bugs_test.cpp LIBS pgquorum_instances_defective)
