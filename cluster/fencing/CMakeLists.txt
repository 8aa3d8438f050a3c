pgquorum_pure_library(pgquorum_fencing agent_command.cpp fence_agent.cpp fence_check.cpp fencer.cpp shell_words.cpp
                      watchdog_keeper.cpp LIBS pgquorum_failover)
pgquorum_test(fencing_test test/agent_command_test.cpp test/fencing_test.cpp test/simulation.cpp test/simulation_test.cpp
              LIBS pgquorum_fencing)
pgquorum_fuzzer(fencing_fuzzer fuzz/fencing_fuzzer.cpp LIBS pgquorum_fencing)
