# The protocol core: blocks, locks, directory, reconfiguration. Sources are listed here because the
# simulator compiles them a second time with the switches of bug.h.
set(cachefusion_core_sources
  gcs/block_conversions.cpp gcs/block_holder.cpp gcs/block_master.cpp gcs/block_rebuild.cpp
  gcs/block_writes.cpp gcs/master_extents.cpp gcs/master_rebuild.cpp
  ges/deadlock.cpp ges/lock_client.cpp ges/lock_master.cpp ges/lock_queue.cpp
  grd/affinity.cpp grd/directory.cpp grd/extent_table.cpp grd/local_gate.cpp grd/ring.cpp
  instance.cpp instance_reconfig.cpp
  reconfig/recovery.cpp session/session.cpp
  wire/codec.cpp wire/parts.cpp)
pgquorum_pure_library(pgquorum_cachefusion ${cachefusion_core_sources} LIBS pgquorum_base)

pgquorum_test(cachefusion_test
  test/codec_test.cpp test/extent_test.cpp test/grd_test.cpp test/local_gate_test.cpp test/lock_test.cpp
  LIBS pgquorum_cachefusion)

# Parts with libraries of their own.
foreach(sub sim fuzz page storage tx table index service table_lock_sim bench)
  if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${sub}/CMakeLists.txt)
    add_subdirectory(${sub})
  endif()
endforeach()
