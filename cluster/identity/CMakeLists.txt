pgquorum_pure_library(pgquorum_identity copy_check.cpp force_order.cpp identity.cpp mark.cpp member.cpp member_host.cpp
                      member_keys.cpp move_order.cpp peers.cpp start_guard.cpp text_record.cpp timelines.cpp LIBS pgquorum_files)
pgquorum_test(identity_test test/copy_check_test.cpp test/force_order_test.cpp test/identity_test.cpp test/mark_test.cpp
              test/member_keys_test.cpp test/member_test.cpp test/move_order_test.cpp test/release_formats_test.cpp
              test/timelines_test.cpp LIBS pgquorum_identity)
pgquorum_fuzzer(member_keys_fuzzer fuzz/member_keys_fuzzer.cpp LIBS pgquorum_identity)
