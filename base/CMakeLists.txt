pgquorum_pure_library(pgquorum_base check.cpp crc32c.cpp program_output.cpp status.cpp)
pgquorum_pure_library(pgquorum_base_storage storage/block_tail.cpp storage/file.cpp storage/large_memory.cpp storage/log_record.cpp storage/posix_file.cpp
                      storage/replace_file.cpp LIBS pgquorum_base)
# The file system that loses power: for tests and simulators only.
pgquorum_pure_library(pgquorum_base_storage_testing storage/memory_file.cpp LIBS pgquorum_base_storage)
pgquorum_pure_library(pgquorum_files storage/checked_file.cpp storage/files.cpp LIBS pgquorum_base_storage)
pgquorum_pure_library(pgquorum_process runtime/child_process.cpp runtime/spawn.cpp LIBS pgquorum_base)
pgquorum_pure_library(pgquorum_listeners runtime/listeners.cpp LIBS pgquorum_base)
pgquorum_test(base_test test/base_test.cpp test/block_tail_test.cpp test/child_process_test.cpp test/direct_file_test.cpp
              test/checked_file_test.cpp test/files_test.cpp test/listeners_test.cpp test/program_output_test.cpp test/text_test.cpp
              LIBS pgquorum_base_storage_testing pgquorum_files pgquorum_listeners pgquorum_process)
pgquorum_pure_library(pgquorum_fibers sim/scheduler.cpp LIBS pgquorum_base)
add_subdirectory(statements)
