# pgquorum-router: sockets and TLS around the router's core.
find_package(PkgConfig REQUIRED)
pkg_check_modules(ROUTER_SSL REQUIRED IMPORTED_TARGET libssl libcrypto)
if(PGQUORUM_PURE_ONLY)
  return()
endif()

file(GLOB SOURCES CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} *.cpp)
pgquorum_program(pgquorum_router ${SOURCES} LIBS pgquorum_router_core pgquorum_listeners pgquorum_identity PkgConfig::ROUTER_SSL)
set_target_properties(pgquorum_router PROPERTIES OUTPUT_NAME pgquorum-router RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bin)
add_dependencies(pgquorum_product pgquorum_router)
