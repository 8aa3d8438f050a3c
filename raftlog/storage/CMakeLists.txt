pgquorum_pure_library(pgquorum_raft_storage
  log_format.cpp log_index.cpp log_recovery.cpp log_store.cpp log_store_open.cpp
  segment_pool.cpp snapshot_store.cpp state_directory.cpp
  LIBS pgquorum_raftlog pgquorum_base_storage)

pgquorum_test(raft_log_store_test
  test/log_format_test.cpp test/log_store_crash_test.cpp test/log_store_kill_test.cpp
  test/log_store_test.cpp test/newest_segment_test.cpp test/release_formats_test.cpp test/segment_size_test.cpp
  LIBS pgquorum_raft_storage pgquorum_base_storage_testing)
pgquorum_test(raft_log_threads_test test/log_store_threads_test.cpp
  LIBS pgquorum_raft_storage pgquorum_base_storage_testing)
pgquorum_fuzzer(raft_log_fuzzer fuzz/log_fuzzer.cpp LIBS pgquorum_raft_storage pgquorum_base_storage_testing)
pgquorum_fuzzer(raft_snapshot_fuzzer fuzz/snapshot_fuzzer.cpp
                LIBS pgquorum_raft_storage pgquorum_base_storage_testing)
