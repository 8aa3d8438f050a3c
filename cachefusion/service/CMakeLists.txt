pgquorum_pure_library(pgquorum_fusion_roster roster.cpp LIBS pgquorum_base)
set(fusion_service_sources cluster_backup.cpp cluster_cut.cpp dead_redo.cpp envelope.cpp life_files.cpp lock_requests.cpp
  page_grants.cpp page_service.cpp peers.cpp service.cpp service_client.cpp
  thread_replay.cpp archive_recovery.cpp redo_export.cpp shipment.cpp)
pgquorum_pure_library(pgquorum_hint hint.cpp LIBS pgquorum_base)
pgquorum_pure_library(pgquorum_fusion_service ${fusion_service_sources} LIBS pgquorum_hint pgquorum_fusion_roster pgquorum_fusion_tx)
pgquorum_test(fusion_service_test test/archive_test.cpp test/dead_redo_test.cpp test/hint_test.cpp test/roster_test.cpp test/wait_graph_test.cpp
  test/release_formats_test.cpp test/send_queue_test.cpp
  LIBS pgquorum_fusion_service pgquorum_base_storage_testing)
pgquorum_fuzzer(fusion_service_fuzzer fuzz/service_fuzzer.cpp LIBS pgquorum_fusion_service)
pgquorum_program(fusion_block_rate bench/block_rate.cpp LIBS pgquorum_fusion_service pgquorum_base_storage_testing)
add_subdirectory(sim)
