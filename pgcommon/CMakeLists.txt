# What backends and workers share. The modules that call the core use its copy, and every other library links its own.
pgquorum_test(shared_state_test test/shared_state_test.cpp LIBS pgquorum_base)
if(PGQUORUM_PURE_ONLY)
  return()
endif()

pgquorum_pg_library(pgquorum_pgcommon ask.cpp capabilities.cpp coordinator_mark.cpp exact_text.cpp extension_presence.cpp
                    guard.cpp internal_table.cpp raise.cpp setting_transfer.cpp standby_limits.cpp wal_files.cpp
                    LIBS pgquorum_parameters pgquorum_base)
pgquorum_pg_library(pgquorum_folds folds.cpp LIBS pgquorum_crdt)
pgquorum_pg_library(pgquorum_shmem request_queue.cpp router_memory.cpp send_buffer.cpp settings_memory.cpp shmem.cpp
                    LIBS pgquorum_pgcommon)
# The settings' variables exist once, in the preloaded module.
pgquorum_pg_library(pgquorum_guc guc.cpp LIBS pgquorum_shmem)
pgquorum_pg_library(pgquorum_calls internal_function.cpp query_hint.cpp rows.cpp LIBS pgquorum_guc pgquorum_hint)
foreach(library pgquorum_pgcommon pgquorum_shmem pgquorum_guc pgquorum_calls)
  pgquorum_exportable(${library})
endforeach()
# For the modules that link libpq.
pgquorum_pg_library(pgquorum_remote remote/cancel.cpp remote/connection.cpp remote/conninfo.cpp remote/restricted_login.cpp
                    LIBS pq)
