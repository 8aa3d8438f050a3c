pgquorum_pure_library(pgquorum_identity text_record.cpp identity.cpp mark.cpp timelines.cpp peers.cpp force_order.cpp move_order.cpp files.cpp LIBS pgquorum_base)
pgquorum_test(identity_test test/files_test.cpp test/force_order_test.cpp test/identity_test.cpp test/mark_test.cpp test/move_order_test.cpp
              test/timelines_test.cpp LIBS pgquorum_identity)
