# Alert conditions, states and delivery policy.
pgquorum_pure_library(pgquorum_alerts alert.cpp catalog.cpp channel.cpp condition.cpp condition_parser.cpp dispatcher.cpp
                      engine.cpp job.cpp lifecycle.cpp rule.cpp sender.cpp subjects.cpp
                      LIBS pgquorum_failover)
# Only the monitor worker needs the services' formats.
pgquorum_pure_library(pgquorum_alert_messages message.cpp LIBS pgquorum_alerts)
pgquorum_test(alerts_test test/channel_test.cpp test/condition_test.cpp test/engine_test.cpp test/message_test.cpp
              test/simulation.cpp test/simulation_test.cpp
              LIBS pgquorum_alert_messages)
pgquorum_fuzzer(alerts_fuzzer fuzz/alerts_fuzzer.cpp LIBS pgquorum_alert_messages)
