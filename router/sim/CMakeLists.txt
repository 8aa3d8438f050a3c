set(router_sim_sources listen_world.cpp network.cpp pooled_backend.cpp servers.cpp wal.cpp world.cpp)
pgquorum_pure_library(pgquorum_router_sim ${router_sim_sources} LIBS pgquorum_router_core)
pgquorum_program(router_sim main.cpp LIBS pgquorum_router_sim)

# The same sources with the switches of ../bug.h compiled in. Sanitizers look at what is shipped.
if(PGQUORUM_SANITIZE)
  return()
endif()
pgquorum_defective_twin(pgquorum_router_defective PGQUORUM_ROUTER_BUGS ${router_sim_sources} CORE ${SOURCES} LIBS pgquorum_statements)
pgquorum_test(router_sim_bugs_test ../test/sim_bugs_test.cpp LIBS pgquorum_router_defective)
