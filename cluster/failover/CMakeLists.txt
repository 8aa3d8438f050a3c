# The failover policies: pure, so that they can be tested in milliseconds and simulated for years. The simulator
# compiles the sources a second time with the switches of bug.h.
file(GLOB failover_core_sources CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} *.cpp)
pgquorum_pure_library(pgquorum_failover ${failover_core_sources} LIBS pgquorum_base)
add_dependencies(pgquorum_failover pgquorum_generated)

file(GLOB failover_tests CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} test/*_test.cpp)
list(FILTER failover_tests EXCLUDE REGEX "/(sim|sim_bugs|setting_table)_test")
pgquorum_test(failover_test ${failover_tests} LIBS pgquorum_failover)
pgquorum_test(setting_table_test test/setting_table_test.cpp LIBS pgquorum_failover)
pgquorum_fuzzer(order_fuzzer fuzz/order_fuzzer.cpp LIBS pgquorum_failover)
pgquorum_fuzzer(partner_fuzzer fuzz/partner_fuzzer.cpp LIBS pgquorum_failover)
pgquorum_fuzzer(setting_fuzzer fuzz/setting_fuzzer.cpp LIBS pgquorum_failover)
pgquorum_fuzzer(topology_fuzzer fuzz/topology_fuzzer.cpp LIBS pgquorum_failover)

add_subdirectory(sim)
add_subdirectory(pair_sim)
