# Distributed tables, apart from hooks/: every session of a coordinator loads those, and only this part links libpq.
if(NOT PGQUORUM_PURE_ONLY)
  file(GLOB SOURCES CONFIGURE_DEPENDS *.cpp plan/*.cpp session/*.cpp shard/*.cpp standby/*.cpp table/*.cpp workers/*.cpp)
  pgquorum_pg_module(pgquorum_sharding FORWARDED ${SOURCES}
                     LIBS pgquorum_sharding_core pgquorum_shmem pgquorum_remote)
endif()
