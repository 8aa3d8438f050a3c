pgquorum_pure_library(pgquorum_archive_policy handover.cpp policy.cpp progress.cpp quorum_replay.cpp wal_file.cpp
                      LIBS pgquorum_failover)
pgquorum_test(archive_policy_test test/policy_test.cpp test/progress_test.cpp test/quorum_replay_test.cpp
              test/lag_tracker_test.cpp test/simulation.cpp test/simulation_test.cpp
              LIBS pgquorum_backup)
pgquorum_fuzzer(archive_fuzzer fuzz/archive_fuzzer.cpp LIBS pgquorum_archive_policy)
