# The preloaded library, and the modules that it loads. None links a thread, gRPC or Protobuf. A new .cpp file in one of
# their folders is picked up by the next configure.

# The part of the boot that needs no server.
set(BOOT_SOURCES boot/clone_spaces.cpp boot/clone_swap.cpp boot/data_layout.cpp boot/program.cpp boot/repair.cpp
                 boot/abandoned_wal.cpp boot/rewind.cpp boot/rewind_target.cpp)
pgquorum_pure_library(pgquorum_boot ${BOOT_SOURCES} LIBS pgquorum_backup pgquorum_identity pgquorum_process)
pgquorum_test(repair_test boot/test/repair_test.cpp LIBS pgquorum_boot)
if(PGQUORUM_PURE_ONLY)
  return()
endif()

# A module that calls the core (pgcommon/capabilities.h). It links no library of pgcommon, whose state is the core's.
function(pgquorum_core_module file)
  cmake_parse_arguments(ARG "" "" "LIBS" ${ARGN})
  file(GLOB sources CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} ${ARG_UNPARSED_ARGUMENTS})
  pgquorum_pg_module(${file}_module ${sources} LIBS ${ARG_LIBS} pgquorum_base)
  set_target_properties(${file}_module PROPERTIES OUTPUT_NAME ${file})
  pgquorum_forward_functions(${file} ${sources})
endfunction()

# The server's own OpenSSL.
find_package(PkgConfig REQUIRED)
pkg_check_modules(SERVER_SSL REQUIRED IMPORTED_TARGET libssl libcrypto)

pgquorum_core_module(pgquorum_router router/*.cpp LIBS pgquorum_failover pgquorum_identity PkgConfig::SERVER_SSL)
pgquorum_core_module(pgquorum_fusion fusion/*/*.cpp
                     LIBS pgquorum_fusion_table pgquorum_fusion_index pgquorum_fusion_service pgquorum_identity pgquorum_listeners
                          lz4 PkgConfig::SERVER_SSL)
pgquorum_core_module(pgquorum_replication_hooks replication/*.cpp)
pgquorum_core_module(pgquorum_crdt_types crdt/*.cpp LIBS pgquorum_folds)
pgquorum_core_module(pgquorum_sharding_hooks sharding/hooks/*.cpp)
add_subdirectory(backup/flashback)
add_subdirectory(sharding)

get_property(FORWARDED GLOBAL PROPERTY PGQUORUM_FORWARDED)
list(TRANSFORM FORWARDED REPLACE "^[^=]*=" "" OUTPUT_VARIABLE FORWARDED_FILES)
add_custom_command(
  OUTPUT forwarders.stamp
  BYPRODUCTS ${GENERATED}/forwarders.inc
  COMMAND ${CMAKE_SOURCE_DIR}/scripts/forwarders ${GENERATED}/forwarders.inc ${FORWARDED}
  COMMAND ${CMAKE_COMMAND} -E touch forwarders.stamp
  DEPENDS ${CMAKE_SOURCE_DIR}/scripts/forwarders ${FORWARDED_FILES} ${GENERATED}/.stamp
  COMMENT "Listing the functions of modules")
add_custom_target(pgquorum_forwarders DEPENDS forwarders.stamp)
add_dependencies(pgquorum_forwarders pgquorum_generated)

file(GLOB SOURCES CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} *.cpp api/*.cpp backup/*.cpp boot/*.cpp guards/*.cpp
     hooks/*.cpp member/*.cpp modules/*.cpp settings/*.cpp)
list(REMOVE_ITEM SOURCES ${BOOT_SOURCES})
pgquorum_pg_module(pgquorum CORE ${SOURCES}
                   LIBS pgquorum_statements pgquorum_calls pgquorum_guc pgquorum_failover pgquorum_shmem pgquorum_wal_codec
                        pgquorum_boot pgquorum_listeners pgquorum_raft_settings pgquorum_identity pgquorum_base lz4
                        PkgConfig::SERVER_SSL)
add_dependencies(pgquorum pgquorum_forwarders)
# The modules also call what the core itself does not.
set_property(TARGET pgquorum PROPERTY LINK_LIBRARY_OVERRIDE
             "WHOLE_ARCHIVE,pgquorum_calls,pgquorum_guc,pgquorum_shmem,pgquorum_pgcommon")

# Loaded by tap/t/extension in place of the worker; never installed.
pgquorum_pg_module(pgquorum_stand_in_worker test/stand_in_worker.cpp LIBS pgquorum_shmem pgquorum_base)
