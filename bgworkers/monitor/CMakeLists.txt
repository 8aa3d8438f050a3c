# The monitor worker: notifications. No other module links libcurl.
if(NOT PGQUORUM_PURE_ONLY)
  find_package(CURL REQUIRED)
  pgquorum_pg_module(pgquorum_monitor monitor_main.cpp transfer.cpp
                     LIBS pgquorum_alert_messages pgquorum_pgcommon CURL::libcurl)
endif()
