# What the gateway answers, without sockets or PostgreSQL. The status page is compiled in.
foreach(kind html css js)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS page/status.${kind})
  file(READ page/status.${kind} PAGE_${kind})
endforeach()
configure_file(page/assets.cpp.in assets.cpp @ONLY)
pgquorum_pure_library(pgquorum_status_page ${CMAKE_CURRENT_BINARY_DIR}/assets.cpp)

pgquorum_pure_library(pgquorum_http documents.cpp node.cpp probes.cpp routes.cpp view_cache.cpp
                      LIBS pgquorum_status_page pgquorum_base)
pgquorum_test(http_test test/probes_test.cpp test/routes_test.cpp test/view_cache_test.cpp LIBS pgquorum_http)
