# The command line. It links the identity files and the client half of the transport; no server code.
pgquorum_pure_library(pgquorum_cli_text config/config_text.cpp config/config_file.cpp config/config_carry.cpp text/completion.cpp
                      text/display.cpp text/manual.cpp text/script.cpp doctor/cluster_rules.cpp doctor/server_rules.cpp
                      LIBS pgquorum_base)
pgquorum_test(cli_text_test test/config_text_test.cpp test/config_file_test.cpp test/doctor_test.cpp test/text_test.cpp
              LIBS pgquorum_cli_text)
pgquorum_fuzzer(config_fuzzer fuzz/config_fuzzer.cpp LIBS pgquorum_cli_text)
pgquorum_fuzzer(script_fuzzer fuzz/script_fuzzer.cpp LIBS pgquorum_cli_text)
pgquorum_pure_library(pgquorum_cli_force cluster/force_plan.cpp LIBS pgquorum_identity pgquorum_raftlog)
pgquorum_test(cli_force_test test/force_plan_test.cpp LIBS pgquorum_cli_force)
pgquorum_pure_library(pgquorum_cli_move node/state_mover.cpp common/files.cpp common/console.cpp
                      LIBS pgquorum_cli_text pgquorum_identity pgquorum_raft_storage)
pgquorum_test(cli_move_test test/state_mover_test.cpp LIBS pgquorum_cli_move)

pgquorum_pure_library(pgquorum_cli_sealed backup/sealed_file.cpp backup/secrets.cpp
                      LIBS pgquorum_cli_move pgquorum_backup argon2 crypto zstd)
pgquorum_test(cli_sealed_test test/release_formats_test.cpp test/sealed_file_test.cpp upgrade/upgrade_record.cpp
              LIBS pgquorum_cli_sealed)
pgquorum_fuzzer(sealed_file_fuzzer fuzz/sealed_file_fuzzer.cpp LIBS pgquorum_cli_sealed)
file(GLOB CLI_SOURCES CONFIGURE_DEPENDS main.cpp backup/*.cpp cluster/*.cpp common/*.cpp config/*.cpp doctor/doctor_verb.cpp
     doctor/stored_logins.cpp grammar/*.cpp node/*.cpp sandbox/*.cpp setup/*.cpp upgrade/*.cpp)
list(FILTER CLI_SOURCES EXCLUDE REGEX "/(sealed_file|secrets|config_(text|file|carry)|force_plan|state_mover|files|console).cpp$")
if(NOT PGQUORUM_PURE_ONLY)
  add_executable(pgquorum_cli ${CLI_SOURCES})
  pgquorum_common(pgquorum_cli cli)
  # Vendor headers are not ours to warn about.
  target_include_directories(pgquorum_cli SYSTEM PRIVATE ${LIBPQ_INCLUDE_DIRS})
  set_target_properties(pgquorum_cli PROPERTIES OUTPUT_NAME pgquorum
                        RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bin)
  target_link_libraries(pgquorum_cli PRIVATE pgquorum_cli_move pgquorum_cli_text pgquorum_cli_force pgquorum_raft_storage pgquorum_transport pgquorum_identity
                        pgquorum_cli_sealed pgquorum_fencing pgquorum_inheritance pgquorum_restore pgquorum_fusion_service pgquorum_listeners pgquorum_process pgquorum_base pq)
  add_dependencies(pgquorum_product pgquorum_cli)
endif()
