# Atomic commit, common snapshots and deadlock detection across shard groups, without their I/O.
set(sharding_sources barrier.cpp branch.cpp catalog_version.cpp commit.cpp common_snapshot.cpp deadlocks.cpp resolver.cpp)
set(sharding_worlds sim/snapshots.cpp sim/standby_world.cpp sim/world.cpp)
pgquorum_pure_library(pgquorum_sharding_core ${sharding_sources} LIBS pgquorum_base)
pgquorum_pure_library(pgquorum_sharding_sim ${sharding_worlds} LIBS pgquorum_sharding_core pgquorum_fibers)
pgquorum_program(sharding_sim sim/main.cpp LIBS pgquorum_sharding_sim)
pgquorum_test(sharding_test test/sharding_test.cpp LIBS pgquorum_sharding_sim)
pgquorum_fuzzer(branch_fuzzer fuzz/branch_fuzzer.cpp LIBS pgquorum_sharding_core)

if(NOT PGQUORUM_SANITIZE)
  pgquorum_defective_twin(pgquorum_sharding_defective PGQUORUM_SHARDING_BUGS ${sharding_worlds} ${sharding_sources}
                          LIBS pgquorum_fibers)
  pgquorum_test(sharding_sim_bugs_test test/sim_bugs_test.cpp LIBS pgquorum_sharding_defective)
endif()
