set(fusion_tx_sources cluster_commit.cpp commit_history.cpp row_holders.cpp serial_writers.cpp
  transactions.cpp transaction_table.cpp visibility.cpp)
set(fusion_tx_sources ${fusion_tx_sources} PARENT_SCOPE)  # service/sim compiles them a second time
pgquorum_pure_library(pgquorum_fusion_tx ${fusion_tx_sources} LIBS pgquorum_fusion_storage)
pgquorum_test(fusion_tx_test test/commit_history_test.cpp test/serial_writers_test.cpp test/tx_crash_test.cpp
  test/visibility_test.cpp LIBS pgquorum_fusion_tx pgquorum_base_storage_testing)
