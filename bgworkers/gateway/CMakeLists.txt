# The gateway worker. A new .cpp file here is picked up by the next configure.
find_package(PkgConfig REQUIRED)
pkg_check_modules(MICROHTTPD REQUIRED IMPORTED_TARGET libmicrohttpd gnutls)

# The part that needs no server.
set(SERVER_SOURCES http_server.cpp tls.cpp)
pgquorum_pure_library(pgquorum_http_server http_server.cpp tls.cpp LIBS pgquorum_listeners pgquorum_http PkgConfig::MICROHTTPD)
pgquorum_fuzzer(http_fuzzer fuzz/http_fuzzer.cpp LIBS pgquorum_http_server)
if(PGQUORUM_PURE_ONLY)
  return()
endif()

file(GLOB SOURCES CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} *.cpp)
list(REMOVE_ITEM SOURCES ${SERVER_SOURCES})
pgquorum_pg_module(pgquorum_gateway ${SOURCES}
                   LIBS pgquorum_http_server $<TARGET_NAME_IF_EXISTS:pgquorum_stats> pgquorum_shmem pgquorum_base)
