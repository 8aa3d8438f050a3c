# Distributed tables: a module of its own, because the preloaded library does not link libpq.
if(NOT PGQUORUM_PURE_ONLY)
  file(GLOB SOURCES CONFIGURE_DEPENDS *.cpp plan/*.cpp session/*.cpp shard/*.cpp standby/*.cpp table/*.cpp workers/*.cpp)
  pgquorum_pg_module(pgquorum_sharding ${SOURCES}
                     LIBS pgquorum_sharding_core pgquorum_shmem pgquorum_remote)
endif()
