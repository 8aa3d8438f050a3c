# Publications for others: a decoder that speaks the protocol of PostgreSQL's own subscribers. A module of its own, as a
# server names the decoders of each role by library.
if(NOT PGQUORUM_PURE_ONLY)
  file(GLOB SOURCES CONFIGURE_DEPENDS *.cpp)
  pgquorum_pg_module(pgquorum_publication FORWARDED ${SOURCES} ../signed_message.cpp LIBS pgquorum_pgcommon pgquorum_base)
endif()
