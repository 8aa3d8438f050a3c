pgquorum_pure_library(pgquorum_raft_runtime
  host.cpp host_loop.cpp host_snapshots.cpp host_start.cpp host_status.cpp host_ticks.cpp log_writer.cpp
  loopback.cpp task_thread.cpp
  LIBS pgquorum_raft_storage Threads::Threads)

# Raft's messages over a socket of their own, plain or TLS.
find_package(OpenSSL REQUIRED)
pgquorum_pure_library(pgquorum_raft_stream frame_stream.cpp
  LIBS pgquorum_base OpenSSL::SSL Threads::Threads)

pgquorum_test(raft_host_test test/force_test.cpp test/host_test.cpp test/quorum_pace_test.cpp
  test/release_formats_test.cpp
  LIBS pgquorum_raft_runtime pgquorum_base_storage_testing)
pgquorum_test(raft_memory_test test/memory_test.cpp LIBS pgquorum_raft_runtime raftlog_testkit)
pgquorum_test(raft_stream_test test/frame_stream_test.cpp LIBS pgquorum_raft_stream)

# Real processes: killed, and with failing disks.
pgquorum_program(raft_test_node test/node_main.cpp LIBS pgquorum_raft_runtime)
pgquorum_test(raft_process_test test/process_test.cpp LIBS pgquorum_base TIMEOUT 600)
target_compile_definitions(raft_process_test
  PRIVATE PGQUORUM_RAFT_TEST_NODE="$<TARGET_FILE:raft_test_node>")
add_dependencies(raft_process_test raft_test_node)
