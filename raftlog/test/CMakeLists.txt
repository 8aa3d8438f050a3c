add_library(raftlog_testkit STATIC model_disk.cpp testkit.cpp)
pgquorum_common(raftlog_testkit)
target_link_libraries(raftlog_testkit PUBLIC pgquorum_raftlog GTest::gtest)

pgquorum_test(raftlog_values_test codec_test.cpp force_test.cpp log_terms_test.cpp membership_test.cpp
              quorum_test.cpp session_client_test.cpp sessions_test.cpp shared_bytes_test.cpp
              LIBS raftlog_testkit)
pgquorum_test(raftlog_paper_test paper_log_test.cpp paper_test.cpp LIBS raftlog_testkit)
pgquorum_test(raftlog_core_test core_test.cpp election_test.cpp election_time_test.cpp
              learner_test.cpp refill_test.cpp replication_test.cpp revert_test.cpp snapshot_due_test.cpp
              LIBS raftlog_testkit)
pgquorum_test(raftlog_scenario_test scenario.cpp scenario_test.cpp LIBS raftlog_testkit)
pgquorum_test(raftlog_sim_test linearizability_test.cpp sim_test.cpp LIBS pgquorum_raftlog_sim)
if(NOT PGQUORUM_SANITIZE)
  pgquorum_test(raftlog_sim_bugs_test sim_bugs_test.cpp LIBS pgquorum_raftlog_defective)
endif()
