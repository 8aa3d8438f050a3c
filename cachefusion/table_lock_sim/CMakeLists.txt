set(table_lock_sim_sources world.cpp ../service/roster.cpp)
pgquorum_pure_library(pgquorum_table_lock_sim ${table_lock_sim_sources} LIBS pgquorum_cachefusion)
pgquorum_program(table_lock_sim main.cpp LIBS pgquorum_table_lock_sim)

pgquorum_defective_twin(pgquorum_table_lock_defective PGQUORUM_FUSION_BUGS ${table_lock_sim_sources}
  LIBS pgquorum_cachefusion)
pgquorum_program(table_lock_sim_bugs main.cpp LIBS pgquorum_table_lock_defective)
pgquorum_test(table_lock_sim_test ../test/table_lock_sim_test.cpp LIBS pgquorum_table_lock_defective)
