# The consensus worker. A new .cpp file here is picked up by the next configure.
if(NOT PGQUORUM_PURE_ONLY)
  file(GLOB SOURCES CONFIGURE_DEPENDS *.cpp commands/*.cpp node/*.cpp postgres/*.cpp tasks/*.cpp views/*.cpp)
  pgquorum_pg_module(pgquorum_worker ${SOURCES}
                     LIBS $<TARGET_NAME_IF_EXISTS:pgquorum_alerts> $<TARGET_NAME_IF_EXISTS:pgquorum_fencing> $<TARGET_NAME_IF_EXISTS:pgquorum_stats>
                          pgquorum_cluster_machine pgquorum_raft_runtime pgquorum_transport pgquorum_health pgquorum_inheritance pgquorum_failover
                          pgquorum_backup pgquorum_archive_policy pgquorum_fusion_roster pgquorum_shmem pgquorum_parameters pgquorum_process
                          pgquorum_virtual_ip pgquorum_wal_message pgquorum_identity pgquorum_base pq)
endif()
pgquorum_test(certificates_test test/certificates_test.cpp certificates.cpp LIBS pgquorum_pki)

add_subdirectory(test)
