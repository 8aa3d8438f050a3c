# Cluster state, failover policy and identity, without PostgreSQL.
add_subdirectory(identity)
add_subdirectory(failover)
add_subdirectory(stats)
add_subdirectory(fencing)
add_subdirectory(stream)
add_subdirectory(virtual_ip)

pgquorum_pure_library(pgquorum_raft_settings raft_settings.cpp LIBS pgquorum_base)
pgquorum_pure_library(pgquorum_cluster_machine cluster_machine.cpp raft_options.cpp
                      LIBS pgquorum_failover pgquorum_raftlog pgquorum_identity pgquorum_raft_settings)
pgquorum_test(cluster_machine_test test/cluster_machine_test.cpp test/raft_options_test.cpp test/release_formats_test.cpp
              test/release_protocols_test.cpp test/release_records_test.cpp test/release_sessions_test.cpp
              LIBS pgquorum_cluster_machine pgquorum_alerts pgquorum_backup pgquorum_fencing pgquorum_health pgquorum_inheritance
              pgquorum_parameters pgquorum_sharding_core pgquorum_wal_codec)

set(PARAMETER_SOURCES policy/parameter_policy.cpp policy/standby_limits.cpp)
pgquorum_pure_library(pgquorum_parameters ${PARAMETER_SOURCES} LIBS pgquorum_identity)
file(GLOB POLICY_SOURCES CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} policy/*.cpp)
list(REMOVE_ITEM POLICY_SOURCES ${PARAMETER_SOURCES})
pgquorum_pure_library(pgquorum_health ${POLICY_SOURCES} LIBS $<TARGET_NAME_IF_EXISTS:pgquorum_stats> pgquorum_failover pgquorum_parameters)
file(GLOB POLICY_TESTS CONFIGURE_DEPENDS policy/test/*.cpp)
pgquorum_test(health_policy_test ${POLICY_TESTS} LIBS pgquorum_health pgquorum_parameters)
pgquorum_fuzzer(cache_fuzzer policy/fuzz/cache_fuzzer.cpp LIBS pgquorum_health)
pgquorum_fuzzer(configuration_fuzzer policy/fuzz/configuration_fuzzer.cpp LIBS pgquorum_health)
