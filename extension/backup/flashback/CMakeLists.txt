# Apart from the preloaded library, which does not link libpq.
if(NOT PGQUORUM_PURE_ONLY)
  pgquorum_pg_module(pgquorum_flashback blocks.cpp fetch.cpp rows.cpp LIBS pgquorum_remote)
endif()
