# The preloaded library: hooks, SQL functions, access methods. It links no thread, no gRPC, no Protobuf. A new .cpp
# file in one of its folders is picked up by the next configure.

# The part of the boot that needs no server.
set(BOOT_SOURCES boot/clone_spaces.cpp boot/clone_swap.cpp boot/data_layout.cpp boot/program.cpp boot/repair.cpp
                 boot/abandoned_wal.cpp boot/rewind.cpp boot/rewind_target.cpp)
pgquorum_pure_library(pgquorum_boot ${BOOT_SOURCES} LIBS pgquorum_backup pgquorum_identity pgquorum_process)
pgquorum_test(repair_test boot/test/repair_test.cpp LIBS pgquorum_boot)
if(PGQUORUM_PURE_ONLY)
  return()
endif()

file(GLOB SOURCES CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} *.cpp api/*.cpp backup/*.cpp boot/*.cpp crdt/*.cpp fusion/*/*.cpp
     hooks/*.cpp member/*.cpp replication/*.cpp router/*.cpp settings/*.cpp sharding/preload/*.cpp)
list(REMOVE_ITEM SOURCES ${BOOT_SOURCES})
pgquorum_pg_module(pgquorum ${SOURCES}
                   LIBS pgquorum_statements pgquorum_calls pgquorum_guc pgquorum_fusion_table pgquorum_fusion_index pgquorum_fusion_service
                        pgquorum_failover pgquorum_crdt pgquorum_shmem pgquorum_wal_codec
                        pgquorum_boot pgquorum_listeners pgquorum_raft_settings pgquorum_identity pgquorum_base lz4)
# The server's own OpenSSL, for the fusion interconnect.
find_package(PkgConfig REQUIRED)
pkg_check_modules(SERVER_SSL REQUIRED IMPORTED_TARGET libssl libcrypto)
target_link_libraries(pgquorum PRIVATE PkgConfig::SERVER_SSL)

# Loaded by tap/t/extension in place of the worker; never installed.
pgquorum_pg_module(pgquorum_stand_in_worker test/stand_in_worker.cpp LIBS pgquorum_shmem pgquorum_base)
add_subdirectory(backup/flashback)
add_subdirectory(sharding)
