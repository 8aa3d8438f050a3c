# What a site keeps of every origin's transactions, on disk. README.md states the rules.
pgquorum_pure_library(pgquorum_spool
  spool.cpp spool_format.cpp spool_open.cpp spool_reader.cpp spool_recovery.cpp
  LIBS pgquorum_replication_stream pgquorum_base_storage)

pgquorum_test(spool_test
  test/spool_crash_test.cpp test/spool_damage_test.cpp test/spool_format_test.cpp test/spool_test.cpp
  LIBS pgquorum_spool pgquorum_base_storage_testing)
pgquorum_fuzzer(spool_fuzzer fuzz/spool_fuzzer.cpp LIBS pgquorum_spool pgquorum_base_storage_testing)
