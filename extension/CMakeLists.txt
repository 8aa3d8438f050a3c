# The preloaded library: settings, shared memory, hooks, SQL functions. It links no thread, no gRPC, no
# Protobuf. A new .cpp file in one of its rooms is picked up by the next configure.

# Pure: file formats (shared with the command line and the worker) and the layout of shared memory.
add_subdirectory(identity)
set(BOOT_SOURCES ${CMAKE_CURRENT_SOURCE_DIR}/hooks/boot/member.cpp ${CMAKE_CURRENT_SOURCE_DIR}/hooks/boot/program.cpp
    ${CMAKE_CURRENT_SOURCE_DIR}/hooks/boot/repair.cpp ${CMAKE_CURRENT_SOURCE_DIR}/hooks/boot/clone_swap.cpp
    ${CMAKE_CURRENT_SOURCE_DIR}/hooks/boot/clone_spaces.cpp)
pgquorum_pure_library(pgquorum_boot ${BOOT_SOURCES} LIBS pgquorum_identity)
target_compile_definitions(pgquorum_boot PRIVATE _GNU_SOURCE)
pgquorum_test(member_test hooks/boot/test/member_test.cpp LIBS pgquorum_boot)
pgquorum_test(repair_test hooks/boot/test/repair_test.cpp LIBS pgquorum_boot)
pgquorum_pure_library(pgquorum_raft_settings raft_settings.cpp LIBS pgquorum_base)
pgquorum_test(shared_state_test test/shared_state_test.cpp LIBS pgquorum_base)

if(NOT PGQUORUM_PURE_ONLY)
  # Access to shared memory and WAL files, linked into both modules.
  set(SHMEM_SOURCES ${CMAKE_CURRENT_SOURCE_DIR}/shmem.cpp ${CMAKE_CURRENT_SOURCE_DIR}/request_queue.cpp
      ${CMAKE_CURRENT_SOURCE_DIR}/pg/guard.cpp ${CMAKE_CURRENT_SOURCE_DIR}/pg/wal_files.cpp)
  add_library(pgquorum_shmem STATIC ${SHMEM_SOURCES})
  pgquorum_pg_common(pgquorum_shmem)
  target_link_libraries(pgquorum_shmem PUBLIC pgquorum_base)

  file(GLOB EXTENSION_SOURCES CONFIGURE_DEPENDS *.cpp pg/*.cpp api/*.cpp hooks/*.cpp hooks/*/*.cpp
       am/*.cpp crdt/*.cpp fusion/*.cpp)
  list(REMOVE_ITEM EXTENSION_SOURCES ${SHMEM_SOURCES} ${BOOT_SOURCES} ${CMAKE_CURRENT_SOURCE_DIR}/raft_settings.cpp)
  pgquorum_pg_module(pgquorum ${EXTENSION_SOURCES} LIBS pgquorum_fusion_table pgquorum_fusion_index pgquorum_failover pgquorum_crdt pgquorum_shmem pgquorum_boot
                     pgquorum_raft_settings pgquorum_identity pgquorum_base)

  # Loaded by tap/t/extension in place of the worker; never installed.
  pgquorum_pg_module(pgquorum_stand_in_worker test/stand_in_worker.cpp LIBS pgquorum_shmem pgquorum_base)
endif()

if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/cli/CMakeLists.txt)
  add_subdirectory(cli)
endif()
foreach(room crdt am)
  if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${room}/CMakeLists.txt)
    add_subdirectory(${room})
  endif()
endforeach()
