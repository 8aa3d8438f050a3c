# The router without its I/O. Servers need only control.h.
file(GLOB SOURCES CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} *.cpp)
pgquorum_pure_library(pgquorum_router_core ${SOURCES} LIBS pgquorum_statements pgquorum_base)
add_subdirectory(sim)
file(GLOB TESTS CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} test/*_test.cpp)
list(REMOVE_ITEM TESTS test/sim_bugs_test.cpp)
pgquorum_test(router_test ${TESTS} LIBS pgquorum_router_sim)
pgquorum_fuzzer(router_fuzzer fuzz/router_fuzzer.cpp LIBS pgquorum_router_sim)
add_subdirectory(program)
