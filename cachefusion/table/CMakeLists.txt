pgquorum_pure_library(pgquorum_fusion_table freezer.cpp overflow_store.cpp page_pruning.cpp segment_space.cpp stamping.cpp table_check.cpp
  table_store.cpp table_vacuum.cpp vacuum_scan.cpp visibility_map.cpp LIBS pgquorum_fusion_tx)
pgquorum_test(fusion_table_test test/bank_test.cpp test/freezer_test.cpp test/hot_test.cpp test/kill_test.cpp test/large_value_test.cpp
  test/row_lock_test.cpp test/shrink_test.cpp test/table_check_test.cpp test/table_store_test.cpp test/visibility_map_test.cpp
  LIBS pgquorum_fusion_table pgquorum_base_storage_testing)
