# Frames and requests between nodes, and the certificates that they trust each other by. The one place that
# knows gRPC and Protobuf; PostgreSQL is not known here.
find_package(PkgConfig REQUIRED)
pkg_check_modules(OPENSSL REQUIRED IMPORTED_TARGET libssl libcrypto)
# Certificates and tokens need no gRPC: `pgquorum node init` links this alone.
pgquorum_pure_library(pgquorum_pki pki.cpp pki_files.cpp public_key.cpp reissue.cpp sha256.cpp token.cpp LIBS pgquorum_files)
target_link_libraries(pgquorum_pki PUBLIC PkgConfig::OPENSSL)

# Connections until they are streams of frames.
pgquorum_pure_library(pgquorum_door door.cpp frame_tls.cpp loop.cpp prober.cpp
                      LIBS pgquorum_pki pgquorum_listeners pgquorum_raft_stream Threads::Threads)

pgquorum_test(transport_pki_test test/pki_test.cpp test/public_key_test.cpp test/token_test.cpp LIBS pgquorum_pki)
pgquorum_test(transport_door_test test/door_test.cpp LIBS pgquorum_door)

# gRPC is not built with sanitizers.
if(PGQUORUM_PURE_ONLY)
  return()
endif()
# pkg-config takes a second to walk Abseil's packages, and pkg_check_modules() would ask it a dozen times.
foreach(kind cflags libs)
  if(NOT DEFINED GRPC_${kind})
    execute_process(COMMAND ${PKG_CONFIG_EXECUTABLE} --${kind} grpc++ protobuf OUTPUT_VARIABLE flags COMMAND_ERROR_IS_FATAL ANY)
    separate_arguments(flags UNIX_COMMAND "${flags}")
    list(TRANSFORM flags REPLACE "^-I" "-isystem")
    set(GRPC_${kind} "${flags}" CACHE INTERNAL "")
  endif()
endforeach()
add_library(pgquorum_grpc INTERFACE)
target_compile_options(pgquorum_grpc INTERFACE ${GRPC_cflags})
target_link_libraries(pgquorum_grpc INTERFACE ${GRPC_libs})
find_program(PROTOC protoc REQUIRED)
find_program(GRPC_PLUGIN grpc_cpp_plugin REQUIRED)

set(WIRE ${CMAKE_CURRENT_BINARY_DIR}/wire)
set(WIRE_SOURCES ${WIRE}/transport.pb.cc ${WIRE}/transport.grpc.pb.cc)
file(MAKE_DIRECTORY ${WIRE})
add_custom_command(
  OUTPUT ${WIRE_SOURCES} ${WIRE}/transport.pb.h ${WIRE}/transport.grpc.pb.h
  COMMAND ${PROTOC} -I${CMAKE_CURRENT_SOURCE_DIR} --cpp_out=${WIRE} --grpc_out=${WIRE}
          --plugin=protoc-gen-grpc=${GRPC_PLUGIN} ${CMAKE_CURRENT_SOURCE_DIR}/transport.proto
  DEPENDS transport.proto
  COMMENT "Generating the wire format")
# Generated code is not held to our warnings.
add_library(pgquorum_wire STATIC ${WIRE_SOURCES} ${WIRE}/transport.pb.h)
target_include_directories(pgquorum_wire SYSTEM PUBLIC ${WIRE})
target_link_libraries(pgquorum_wire PUBLIC pgquorum_grpc)

pgquorum_pure_library(pgquorum_transport client.cpp grpc_setup.cpp in_calls.cpp in_streams.cpp links.cpp
                      out_calls.cpp outbox.cpp pinning.cpp tls_peek.cpp transport.cpp wire.cpp LIBS pgquorum_door)
target_link_libraries(pgquorum_transport PRIVATE pgquorum_wire PUBLIC Threads::Threads)
if(PGQUORUM_SANITIZE)
  # Under ASan the headers of gRPC and Protobuf lay objects out differently from their libraries.
  target_compile_options(pgquorum_wire PRIVATE -fno-sanitize=all)
  target_compile_options(pgquorum_transport PRIVATE -fno-sanitize=all)
  set_target_properties(pgquorum_transport PROPERTIES DISABLE_PRECOMPILE_HEADERS ON)
endif()

pgquorum_test(transport_mesh_test test/mesh_test.cpp LIBS pgquorum_transport)
pgquorum_test(transport_pinning_test test/pinning_test.cpp LIBS pgquorum_transport)
pgquorum_test(transport_wire_test test/wire_test.cpp test/release_formats_test.cpp LIBS pgquorum_transport pgquorum_wire)
pgquorum_test(transport_process_test test/process_test.cpp LIBS pgquorum_transport)
pgquorum_program(transport_idle_mesh bench/idle_mesh.cpp LIBS pgquorum_transport)
pgquorum_test(transport_security_test test/security_test.cpp LIBS pgquorum_transport pgquorum_wire)

# What of the library's speed the product has, under raft_bench's load.
pgquorum_program(transport_raft_load bench/raft_load.cpp LIBS pgquorum_transport pgquorum_raft_load)

# etcd under raft_bench's load (`make bench-raft`).
set(ETCD ${CMAKE_CURRENT_BINARY_DIR}/etcd)
set(ETCD_SOURCES ${ETCD}/etcd_kv.pb.cc ${ETCD}/etcd_kv.grpc.pb.cc)
file(MAKE_DIRECTORY ${ETCD})
add_custom_command(
  OUTPUT ${ETCD_SOURCES}
  COMMAND ${PROTOC} -I${CMAKE_CURRENT_SOURCE_DIR}/bench --cpp_out=${ETCD} --grpc_out=${ETCD}
          --plugin=protoc-gen-grpc=${GRPC_PLUGIN} ${CMAKE_CURRENT_SOURCE_DIR}/bench/etcd_kv.proto
  DEPENDS bench/etcd_kv.proto
  COMMENT "Generating the client of etcd")
add_library(pgquorum_etcd_client STATIC EXCLUDE_FROM_ALL ${ETCD_SOURCES})
target_include_directories(pgquorum_etcd_client SYSTEM PUBLIC ${ETCD})
target_link_libraries(pgquorum_etcd_client PUBLIC pgquorum_grpc)
pgquorum_program(transport_etcd_load bench/etcd_load.cpp LIBS pgquorum_etcd_client)
