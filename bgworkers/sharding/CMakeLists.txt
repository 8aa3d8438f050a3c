# Distributed tables: a module of its own, because the preloaded library does not link libpq.
if(NOT PGQUORUM_PURE_ONLY)
  file(GLOB_RECURSE SOURCES CONFIGURE_DEPENDS *.cpp)
  set(REMOTE ${CMAKE_SOURCE_DIR}/bgworkers/replication/remote)
  pgquorum_pg_module(pgquorum_sharding ${SOURCES} ${REMOTE}/connect.cpp ${REMOTE}/conninfo.cpp
                     LIBS pgquorum_sharding_core pgquorum_shmem pq)
endif()
