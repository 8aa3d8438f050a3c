# The failover policies: pure, so that they can be tested in milliseconds and simulated for years. Sources are
# listed here because the simulator compiles them a second time with the switches of bug.h.
set(failover_core_sources
  agent.cpp agent_actions.cpp agent_report.cpp agent_rules.cpp cluster_members.cpp cluster_state.cpp commands.cpp
  coordinator.cpp coordinator_detect.cpp coordinator_recruit.cpp coordinator_requests.cpp
  coordinator_rules.cpp facts.cpp feature_level.cpp ids.cpp
  key_records.cpp lease.cpp records.cpp report.cpp setting_table.cpp settings.cpp state_codec.cpp)
pgquorum_pure_library(pgquorum_failover ${failover_core_sources} LIBS pgquorum_base)
add_dependencies(pgquorum_failover pgquorum_generated)

pgquorum_test(failover_test
  test/agent_restored_test.cpp test/agent_test.cpp test/cluster_state_test.cpp test/coordinator_detect_test.cpp
  test/coordinator_readiness_test.cpp test/coordinator_recruit_test.cpp test/coordinator_requests_test.cpp
  test/coordinator_rules_test.cpp test/lease_test.cpp test/node_name_test.cpp test/records_test.cpp
  LIBS pgquorum_failover)

pgquorum_test(command_tags_test test/command_tags_test.cpp LIBS pgquorum_failover)
pgquorum_test(setting_table_test test/setting_table_test.cpp LIBS pgquorum_failover)

add_subdirectory(sim)
