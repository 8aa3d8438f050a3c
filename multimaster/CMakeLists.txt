# The pure cores of multi-master replication. README.md states their rules.
set(clock_sources clock/applied_window.cpp clock/hlc.cpp clock/version_vector.cpp)
pgquorum_pure_library(pgquorum_replication_clock ${clock_sources} LIBS pgquorum_base)

set(crdt_sources
  crdt/assign.cpp crdt/counter.cpp crdt/decimal.cpp crdt/format.cpp crdt/json.cpp crdt/json_forms.cpp
  crdt/or_set.cpp crdt/registers.cpp crdt/registry.cpp crdt/sets.cpp crdt/shown.cpp crdt/tally.cpp)
pgquorum_pure_library(pgquorum_crdt ${crdt_sources} LIBS pgquorum_replication_clock)

pgquorum_test(replication_clock_test test/clock_test.cpp LIBS pgquorum_replication_clock)
pgquorum_test(crdt_test
  test/crdt_format_test.cpp test/crdt_laws_test.cpp test/crdt_shown_test.cpp
  test/crdt_types_test.cpp LIBS pgquorum_crdt)
pgquorum_fuzzer(crdt_fuzzer fuzz/crdt_fuzzer.cpp LIBS pgquorum_crdt)

set(conflict_sources
  conflict/by_stamp.cpp conflict/constraints.cpp conflict/decide.cpp conflict/kept.cpp conflict/kept_format.cpp
  conflict/counters.cpp conflict/marks.cpp conflict/policy.cpp
  conflict/present.cpp conflict/row.cpp
  conflict/apply_retries.cpp conflict/late_action.cpp conflict/row_choice.cpp)
pgquorum_pure_library(pgquorum_replication_conflict ${conflict_sources} LIBS pgquorum_crdt)
pgquorum_test(replication_counters_test test/tally_test.cpp
  LIBS pgquorum_replication_conflict)
# A model of a database over them, for tests and the simulator.
set(model_sources sim/database.cpp sim/script.cpp)
pgquorum_pure_library(pgquorum_replication_model ${model_sources}
  LIBS pgquorum_replication_conflict)
pgquorum_test(replication_conflict_test
  test/conflict_laws_test.cpp test/conflict_matrix_test.cpp test/decide_test.cpp test/displaced_test.cpp
  test/kept_format_test.cpp
  test/kept_test.cpp test/row_choice_test.cpp
  LIBS pgquorum_replication_model)
# The longest test starts first, so that it does not run alone at the end.
set_tests_properties(replication_conflict_test PROPERTIES COST 1000)

pgquorum_pure_library(pgquorum_replication_change change/batch.cpp change/columns.cpp change/dead_letter.cpp
  change/large_record.cpp change/record.cpp
  LIBS pgquorum_replication_conflict lz4 zstd)
pgquorum_test(replication_change_test test/batch_test.cpp test/by_stamp_test.cpp test/record_test.cpp
  test/large_record_test.cpp test/release_formats_test.cpp
  LIBS pgquorum_replication_change)
pgquorum_fuzzer(change_record_fuzzer fuzz/record_fuzzer.cpp LIBS pgquorum_replication_change)

pgquorum_pure_library(pgquorum_replication_keyless keyless/history.cpp LIBS pgquorum_replication_clock)
pgquorum_test(replication_keyless_test test/keyless_test.cpp LIBS pgquorum_replication_keyless)

set(stream_sources stream/apply_scheduler.cpp stream/spool_index.cpp)
pgquorum_pure_library(pgquorum_replication_stream ${stream_sources}
  LIBS pgquorum_replication_clock)
pgquorum_test(replication_stream_test test/stream_test.cpp LIBS pgquorum_replication_stream)
add_subdirectory(sim)
add_subdirectory(spool)
