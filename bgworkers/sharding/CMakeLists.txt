# Distributed tables: a module of its own, because the preloaded library does not link libpq.
if(NOT PGQUORUM_PURE_ONLY)
  file(GLOB SOURCES CONFIGURE_DEPENDS *.cpp plan/*.cpp session/*.cpp shard/*.cpp table/*.cpp workers/*.cpp)
  set(REMOTE ${CMAKE_SOURCE_DIR}/bgworkers/replication/remote)
  pgquorum_pg_module(pgquorum_sharding ${SOURCES} ${REMOTE}/connect.cpp ${REMOTE}/conninfo.cpp
                     LIBS pgquorum_sharding_core pgquorum_shmem pq)
endif()
