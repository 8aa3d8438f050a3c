add_subdirectory(archive)
pgquorum_pure_library(pgquorum_backup catalog.cpp records.cpp repository.cpp retention.cpp scheduler.cpp text.cpp
                      wal_events.cpp wal_records.cpp LIBS pgquorum_archive_policy)
# For the command line alone.
pgquorum_pure_library(pgquorum_restore pgbackrest_output.cpp recovery_plan.cpp LIBS pgquorum_backup)
pgquorum_test(backup_test test/catalog_test.cpp test/parsers_test.cpp test/recovery_plan_test.cpp test/retention_test.cpp
              test/scheduler_test.cpp test/wal_events_test.cpp LIBS pgquorum_restore)
pgquorum_fuzzer(backup_fuzzer fuzz/backup_fuzzer.cpp LIBS pgquorum_restore)
