pgquorum_pure_library(pgquorum_fusion_page hot_chain.cpp overflow_page.cpp page.cpp page_change.cpp table_page.cpp LIBS pgquorum_base)
pgquorum_test(fusion_page_test test/overflow_page_test.cpp test/page_test.cpp test/table_page_test.cpp LIBS pgquorum_fusion_page)
