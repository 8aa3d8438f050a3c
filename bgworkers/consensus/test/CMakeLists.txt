# The operations on the own server (../postgres/postgres_*): what is pure as a unit test; the rest in a worker of
# real servers, driven by ops_servers.py (make check-ops).
pgquorum_test(postgres_ops_test pledge_file_test.cpp postgres_settings_test.cpp release_formats_test.cpp
              postgres_timeline_test.cpp postgres_wal_test.cpp ../pledge_file.cpp
              ../postgres/postgres_settings.cpp ../postgres/postgres_timeline.cpp ../postgres/postgres_wal.cpp
              LIBS pgquorum_failover pgquorum_identity)
add_dependencies(postgres_ops_test pgquorum_generated)
pgquorum_test(key_directory_test key_directory_test.cpp ../key_directory.cpp LIBS pgquorum_failover pgquorum_identity pgquorum_pki)

if(NOT PGQUORUM_PURE_ONLY)
  pgquorum_test(login_attempt_test login_attempt_test.cpp ../login_attempt.cpp LIBS pgquorum_health pgquorum_door pq)
  target_include_directories(login_attempt_test SYSTEM PRIVATE ${LIBPQ_INCLUDE_DIRS})
  file(GLOB OPERATIONS CONFIGURE_DEPENDS ../postgres/postgres_*.cpp)
  pgquorum_pg_module(pgquorum_ops_test FOR_TESTS ops_module.cpp ops_operations.cpp ${OPERATIONS} ../pledge_file.cpp
                     LIBS pgquorum_shmem pgquorum_health pgquorum_failover pgquorum_identity)
endif()
