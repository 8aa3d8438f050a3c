# Everything that is compiled. The Makefile holds the verbs and calls this; see CONTRIBUTING.md.
cmake_minimum_required(VERSION 3.25)
project(pgquorum VERSION 0.4.0 LANGUAGES C CXX)

option(PGQUORUM_WERROR "Warnings are errors (CI sets it)" OFF)
option(PGQUORUM_PURE_ONLY "Build the pure rooms and their tests alone (sanitizer builds)" OFF)
option(PGQUORUM_UNITY "Compile files in batches; OFF shows a missing include" ON)
option(PGQUORUM_FUZZ "Build the libFuzzer targets (needs clang)" OFF)
set(PGQUORUM_OPTIMIZE 2 CACHE STRING "Level of optimization; tests use 1 and the demo 0, which compile faster")
set(PGQUORUM_SANITIZE "" CACHE STRING "Value for -fsanitize=, for example address,undefined")
set(PG_CONFIG "/usr/lib/postgresql/15/bin/pg_config" CACHE FILEPATH "pg_config of the server to build for")

set(CMAKE_CXX_STANDARD 20)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_POSITION_INDEPENDENT_CODE ON)
set(CMAKE_CXX_VISIBILITY_PRESET hidden)
set(CMAKE_C_VISIBILITY_PRESET hidden)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
if(NOT CMAKE_BUILD_TYPE)
  set(CMAKE_BUILD_TYPE RelWithDebInfo)
endif()
set(CMAKE_CXX_FLAGS_RELWITHDEBINFO "-O${PGQUORUM_OPTIMIZE} -pipe")
# Line tables are a seventh of the time. Without them a backtrace still names the functions.
if(PGQUORUM_OPTIMIZE GREATER 1 OR PGQUORUM_SANITIZE)
  add_compile_options(-g1)
endif()
find_program(CCACHE ccache)
if(CCACHE)
  # Paths below the source tree count as relative: another checkout of the same sources finds what this one compiled.
  set(CMAKE_CXX_COMPILER_LAUNCHER env CCACHE_BASEDIR=${CMAKE_SOURCE_DIR} CCACHE_NOHASHDIR=true
      CCACHE_SLOPPINESS=pch_defines,time_macros CCACHE_DEPEND=true ${CCACHE})
endif()

if(PGQUORUM_FUZZ)
  # The parsers are in the libraries: without their coverage a fuzzer only guesses.
  add_compile_options(-fsanitize=fuzzer-no-link)
endif()
if(PGQUORUM_SANITIZE)
  add_compile_options(-fsanitize=${PGQUORUM_SANITIZE} -fno-omit-frame-pointer -fno-sanitize-recover=all)
  add_link_options(-fsanitize=${PGQUORUM_SANITIZE})
  if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
    # g++ 12 sees overruns in instrumented moves of strings that are not there.
    add_compile_options(-Wno-array-bounds -Wno-stringop-overread -Wno-stringop-overflow)
  endif()
endif()

enable_testing()
list(APPEND CMAKE_MODULE_PATH ${CMAKE_SOURCE_DIR}/cmake)
include(rooms)
include(generated)

# From the bottom up: a folder includes only those before it (scripts/lint.d/20_includes).
foreach(folder base raftlog cachefusion multimaster cluster router sharding backup monitoring cluster/upgrade transport pgcommon
        bgworkers extension cli)
  add_subdirectory(${folder})
endforeach()
