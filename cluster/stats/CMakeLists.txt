# Measurements, the health score and Prometheus's text format.
pgquorum_pure_library(pgquorum_stats exposition.cpp health_score.cpp host_meter.cpp lag_tracker.cpp latency.cpp node_stats.cpp
                      LIBS pgquorum_base)
pgquorum_test(stats_test test/host_meter_test.cpp test/stats_test.cpp LIBS pgquorum_stats)
pgquorum_fuzzer(stats_fuzzer fuzz/stats_fuzzer.cpp LIBS pgquorum_stats)
