pgquorum_pure_library(pgquorum_fusion_index
  index_builder.cpp index_check.cpp index_deletion.cpp index_page.cpp index_scan.cpp index_tree.cpp key_order.cpp
  gist_insert.cpp gist_tree.cpp posting_cursor.cpp scan_bounds.cpp tree_insert.cpp tree_parent.cpp tree_vacuum.cpp
  LIBS pgquorum_fusion_tx)
pgquorum_test(fusion_index_test
  test/index_crash_test.cpp test/index_page_test.cpp test/index_scan_test.cpp test/index_threads_test.cpp test/index_tree_test.cpp
  test/gist_tree_test.cpp test/posting_cursor_test.cpp test/scan_bounds_test.cpp
  LIBS pgquorum_fusion_index pgquorum_base_storage_testing)
pgquorum_fuzzer(fusion_index_page_fuzzer fuzz/page_fuzzer.cpp LIBS pgquorum_fusion_index)
