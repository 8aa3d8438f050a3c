pgquorum_program(pair_sim main.cpp bugs.cpp site.cpp world.cpp LIBS pgquorum_failover_sim)
if(NOT PGQUORUM_SANITIZE)
  pgquorum_test(pair_sim_test pair_sim_test.cpp bugs.cpp site.cpp world.cpp LIBS pgquorum_failover_defective)
endif()
