# Multi-master in the server: a module of its own, so that neither every connection nor the consensus worker
# loads the decoder.
if(NOT PGQUORUM_PURE_ONLY)
  file(GLOB SOURCES CONFIGURE_DEPENDS *.cpp apply/*.cpp launcher/*.cpp metadata/*.cpp remote/*.cpp send/*.cpp
       ${CMAKE_SOURCE_DIR}/extension/replication/capture/*.cpp ${CMAKE_SOURCE_DIR}/extension/replication/ddl/*.cpp)
  pgquorum_pg_module(pgquorum_replication FORWARDED ${SOURCES}
                     LIBS pgquorum_folds pgquorum_pgcommon pgquorum_replication_change pgquorum_replication_keyless
                          pgquorum_spool pgquorum_base pgquorum_remote pgquorum_shmem)
endif()
add_subdirectory(publication)
