# The kinds of target a room may define. Each takes its name and its sources.
find_package(Threads REQUIRED)
find_package(GTest REQUIRED)

set(PGQUORUM_WARNINGS -Wall -Wextra -Wold-style-cast -Wshadow -Wconversion)
if(PGQUORUM_WERROR)
  list(APPEND PGQUORUM_WARNINGS -Werror)
endif()
if(PGQUORUM_OPTIMIZE LESS 2 AND CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  # Below -O2, g++ 12 cannot see that an empty std::optional is not read. `make check-unit` has the warning.
  list(APPEND PGQUORUM_WARNINGS -Wno-maybe-uninitialized)
endif()

# Parsing the standard library is a third of what a file costs to compile. A precompiled header serves only code that is
# compiled the same way: programs and libraries alike, with the same macros and level of optimization. Headers are named
# without a path, so that a compiler cache serves other checkouts too.
set(CMAKE_CXX_COMPILE_OPTIONS_PIE ${CMAKE_CXX_COMPILE_OPTIONS_PIC})
add_compile_definitions(GTEST_HAS_PTHREAD=1)
set(STANDARD_HEADERS <algorithm> <array> <atomic> <charconv> <chrono> <cstdint> <deque> <filesystem> <fstream> <functional>
    <map> <memory> <mutex> <optional> <set> <span> <sstream> <string> <string_view> <thread> <tuple> <unordered_map>
    <utility> <variant> <vector>)
function(pgquorum_precompile name level)
  add_library(pgquorum_precompiled_${name} STATIC EXCLUDE_FROM_ALL ${CMAKE_SOURCE_DIR}/cmake/precompiled.cpp)
  target_compile_options(pgquorum_precompiled_${name} PRIVATE ${level})
  set(PGQUORUM_LEVEL_${name} ${level} PARENT_SCOPE)
  target_precompile_headers(pgquorum_precompiled_${name} PRIVATE ${STANDARD_HEADERS} ${ARGN})
endfunction()
pgquorum_precompile(product -O${PGQUORUM_OPTIMIZE})
# Optimizing a test costs as much as all the rest of compiling it, and what takes time when it runs is the libraries.
pgquorum_precompile(tests -O0 <random> <gtest/gtest.h>)
# The command line only waits for servers, and optimizing the templates of CLI11 and JSON takes minutes.
pgquorum_precompile(cli -O0 <nlohmann/json.hpp>)

# Compiles the target as the precompiled header `name` is. Batches and these headers can both hide a missing include, so
# PGQUORUM_UNITY=OFF goes without either. In such a header the standard library is no system header any more, so g++ 12
# sees overruns in moves of strings that are not there.
function(pgquorum_compile_like target name)
  target_compile_options(${target} PRIVATE ${PGQUORUM_LEVEL_${name}})
  if(PGQUORUM_UNITY)
    target_precompile_headers(${target} REUSE_FROM pgquorum_precompiled_${name})
    if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
      target_compile_options(${target} PRIVATE -Wno-array-bounds -Wno-stringop-overread -Wno-stringop-overflow -Wno-restrict)
    endif()
  endif()
endfunction()

# Compiles the target's files in batches, which halves the time: most of it goes into headers and their templates.
function(pgquorum_compile_together target)
  get_target_property(sources ${target} SOURCES)
  list(LENGTH sources count)
  if(NOT PGQUORUM_UNITY OR count EQUAL 1)
    return()
  endif()
  execute_process(COMMAND ${CMAKE_SOURCE_DIR}/scripts/unity-batches ${CMAKE_SOURCE_DIR} ${sources}
                  WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR} OUTPUT_VARIABLE batches COMMAND_ERROR_IS_FATAL ANY)
  set(units "")
  foreach(source batch IN ZIP_LISTS sources batches)
    # Relative to the root, so that a compiler cache serves other checkouts too.
    cmake_path(ABSOLUTE_PATH source NORMALIZE)
    cmake_path(RELATIVE_PATH source BASE_DIRECTORY ${CMAKE_SOURCE_DIR})
    string(APPEND includes_${batch} "#include \"${source}\"\n")
  endforeach()
  list(REMOVE_DUPLICATES batches)
  foreach(batch IN LISTS batches)
    set(unit ${CMAKE_CURRENT_BINARY_DIR}/${target}_${batch}.cpp)
    file(CONFIGURE OUTPUT ${unit} CONTENT "${includes_${batch}}")
    list(APPEND units ${unit})
  endforeach()
  set_target_properties(${target} PROPERTIES SOURCES "${units}")
  if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
    # It takes every included file for a header.
    target_compile_options(${target} PRIVATE -Wno-subobject-linkage)
  endif()
endfunction()

# A second argument names another precompiled header than the product's.
function(pgquorum_common target)
  set(headers ${ARGN} product)
  list(GET headers 0 header)
  pgquorum_compile_like(${target} ${header})
  pgquorum_compile_together(${target})
  target_include_directories(${target} PRIVATE ${CMAKE_SOURCE_DIR} ${CMAKE_BINARY_DIR}/generated)
  target_compile_options(${target} PRIVATE ${PGQUORUM_WARNINGS})
endfunction()

# A static library without PostgreSQL, Protobuf or gRPC. LIBS names other pure libraries.
function(pgquorum_pure_library target)
  cmake_parse_arguments(ARG "" "" "LIBS" ${ARGN})
  add_library(${target} STATIC ${ARG_UNPARSED_ARGUMENTS})
  pgquorum_common(${target})
  target_link_libraries(${target} PUBLIC ${ARG_LIBS})
endfunction()

# The twin of a pure library and its simulator with deliberate defects compiled in, switched by `macro` (the room's
# bug.h). Called in the folder of the simulator: CORE lists the library's sources, relative to the folder above.
function(pgquorum_defective_twin target macro)
  cmake_parse_arguments(ARG "" "" "CORE;LIBS" ${ARGN})
  list(TRANSFORM ARG_CORE PREPEND ../)
  pgquorum_pure_library(${target} ${ARG_UNPARSED_ARGUMENTS} ${ARG_CORE} LIBS ${ARG_LIBS})
  target_compile_definitions(${target} PUBLIC ${macro})
endfunction()

# The test programs, without simulators' and benchmarks' own, and without those that need a defective twin.
add_custom_target(pgquorum_tests)

# A GoogleTest program, run by `make check-libraries` (and under sanitizers by `make check-asan`).
function(pgquorum_test target)
  cmake_parse_arguments(ARG "" "TIMEOUT" "LIBS" ${ARGN})
  add_executable(${target} ${ARG_UNPARSED_ARGUMENTS})
  pgquorum_common(${target} tests)
  target_compile_definitions(${target} PRIVATE PGQUORUM_SOURCE_DIR="${CMAKE_SOURCE_DIR}")
  target_link_libraries(${target} PRIVATE ${ARG_LIBS} GTest::gtest GTest::gtest_main Threads::Threads)
  if(NOT target MATCHES "_bugs_test$")
    add_dependencies(pgquorum_tests ${target})
  endif()
  add_test(NAME ${target} COMMAND ${target} WORKING_DIRECTORY ${CMAKE_SOURCE_DIR})
  if(NOT ARG_TIMEOUT)
    set(ARG_TIMEOUT 1500)
  endif()
  set_tests_properties(${target} PROPERTIES TIMEOUT ${ARG_TIMEOUT})
endfunction()

# A program that is built with everything but run by a verb of its own (simulators, benchmarks).
function(pgquorum_program target)
  cmake_parse_arguments(ARG "" "" "LIBS" ${ARGN})
  add_executable(${target} ${ARG_UNPARSED_ARGUMENTS})
  pgquorum_common(${target})
  target_link_libraries(${target} PRIVATE ${ARG_LIBS} Threads::Threads)
endfunction()

add_custom_target(pgquorum_fuzzers)

# A libFuzzer target: with -DPGQUORUM_FUZZ=ON and clang the fuzzer itself (`make fuzz` runs them all), else a
# unit test that gives it a fixed sample of inputs.
function(pgquorum_fuzzer target)
  cmake_parse_arguments(ARG "" "" "LIBS" ${ARGN})
  if(NOT PGQUORUM_FUZZ)
    add_executable(${target}_sample ${ARG_UNPARSED_ARGUMENTS} ${CMAKE_SOURCE_DIR}/cmake/fuzz_sample.cpp)
    pgquorum_common(${target}_sample tests)
    target_link_libraries(${target}_sample PRIVATE ${ARG_LIBS})
    add_dependencies(pgquorum_tests ${target}_sample)
    add_test(NAME ${target}_sample COMMAND ${target}_sample)
    return()
  endif()
  add_executable(${target} ${ARG_UNPARSED_ARGUMENTS})
  pgquorum_common(${target})
  target_link_options(${target} PRIVATE -fsanitize=fuzzer)
  target_link_libraries(${target} PRIVATE ${ARG_LIBS})
  add_dependencies(pgquorum_fuzzers ${target})
endfunction()

if(NOT PGQUORUM_PURE_ONLY)
  execute_process(COMMAND ${PG_CONFIG} --includedir-server OUTPUT_VARIABLE PG_INCLUDE_SERVER
                  OUTPUT_STRIP_TRAILING_WHITESPACE COMMAND_ERROR_IS_FATAL ANY)
  execute_process(COMMAND ${PG_CONFIG} --includedir OUTPUT_VARIABLE PG_INCLUDE
                  OUTPUT_STRIP_TRAILING_WHITESPACE COMMAND_ERROR_IS_FATAL ANY)
  file(STRINGS ${PG_INCLUDE_SERVER}/pg_config.h PG_MAJOR REGEX "^#define PG_MAJORVERSION ")
  string(REGEX MATCH "[0-9]+" PG_MAJOR "${PG_MAJOR}")
  if(PG_MAJOR LESS 15 OR PG_MAJOR GREATER 18)
    message(FATAL_ERROR "pgquorum builds for PostgreSQL 15 to 18, and ${PG_CONFIG} is of PostgreSQL ${PG_MAJOR}. "
                        "Name another server: make PG_CONFIG=/path/to/pg_config")
  endif()
  # The system's libpq serves every server version.
  find_package(PkgConfig REQUIRED)
  pkg_check_modules(LIBPQ REQUIRED libpq)
  # A server that was built with an older C library asks for a header that is part of locale.h in this one.
  file(CONFIGURE OUTPUT ${CMAKE_BINARY_DIR}/fallback/xlocale.h CONTENT "#include <locale.h>\n")
endif()

# Code that includes postgres.h. PostgreSQL's headers are system headers here: no warnings of theirs.
function(pgquorum_pg_common target)
  pgquorum_common(${target})
  target_include_directories(${target} SYSTEM PRIVATE ${PG_INCLUDE_SERVER})
  # Last, because that folder may hold other libraries' headers too.
  target_compile_options(${target} PRIVATE -idirafter${PG_INCLUDE} -idirafter${CMAKE_BINARY_DIR}/fallback)
  target_compile_definitions(${target} PRIVATE _GNU_SOURCE)
  # Symbols are bound when a module is loaded (-z now), so a call of the server needs no stub.
  target_compile_options(${target} PRIVATE -fno-plt)
  # Defined by extension/, which comes after some of the modules; the order of generation is all the same.
  add_dependencies(${target} pgquorum_generated)
endfunction()

# What is installed, and what tests on servers load: without unit tests, simulators and benchmarks.
add_custom_target(pgquorum_product)

# Leaves it to cmake/core_exports.map which of the target's symbols pgquorum.so shows.
function(pgquorum_exportable target)
  set_target_properties(${target} PROPERTIES CXX_VISIBILITY_PRESET default VISIBILITY_INLINES_HIDDEN ON)
  target_compile_options(${target} PRIVATE -fno-semantic-interposition)
endfunction()

# Has pgquorum.so forward the SQL functions of these sources to `library` (extension/modules/forwarders.cpp).
function(pgquorum_forward_functions library)
  foreach(source IN LISTS ARGN)
    cmake_path(ABSOLUTE_PATH source NORMALIZE)
    set_property(GLOBAL APPEND PROPERTY PGQUORUM_FORWARDED ${library}=${source})
  endforeach()
endfunction()

# A shared object that the server loads. Everything is hidden but what PGQUORUM_FUNCTION exports.
# One that is FOR_TESTS is no part of the product: it stays in the build folder of its sources, and is not installed.
# The CORE also exports what its modules call. It forwards the SQL functions of a library that is FORWARDED.
function(pgquorum_pg_module target)
  cmake_parse_arguments(ARG "FOR_TESTS;CORE;FORWARDED" "" "LIBS" ${ARGN})
  add_library(${target} MODULE ${ARG_UNPARSED_ARGUMENTS})
  pgquorum_pg_common(${target})
  set_target_properties(${target} PROPERTIES PREFIX "" OUTPUT_NAME ${target})
  if(ARG_CORE)
    set(exports ${CMAKE_SOURCE_DIR}/cmake/core_exports.map)
    pgquorum_exportable(${target})
  else()
    set(exports ${CMAKE_SOURCE_DIR}/cmake/exports.map)
    target_link_options(${target} PRIVATE -Wl,--exclude-libs,ALL)
  endif()
  if(ARG_FORWARDED)
    pgquorum_forward_functions(${target} ${ARG_UNPARSED_ARGUMENTS})
  endif()
  # -Bsymbolic: a module calls its own SQL functions, not the core's forwarders of the same names.
  target_link_options(${target} PRIVATE -Wl,-z,defs,-z,now,-Bsymbolic -Wl,--unresolved-symbols=ignore-all
                      -Wl,--version-script=${exports})
  set_target_properties(${target} PROPERTIES LINK_DEPENDS ${exports})
  target_link_libraries(${target} PRIVATE ${ARG_LIBS})
  if(NOT ARG_FOR_TESTS)
    set_target_properties(${target} PROPERTIES LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/modules)
    add_dependencies(pgquorum_product ${target})
  endif()
endfunction()

# A static library that includes postgres.h, for modules to link.
function(pgquorum_pg_library target)
  cmake_parse_arguments(ARG "" "" "LIBS" ${ARGN})
  add_library(${target} STATIC ${ARG_UNPARSED_ARGUMENTS})
  pgquorum_pg_common(${target})
  target_link_libraries(${target} PUBLIC ${ARG_LIBS})
endfunction()
