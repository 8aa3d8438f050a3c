# Clients and measurements, also for the benchmark of the product's transport (transport/bench).
pgquorum_pure_library(pgquorum_raft_load host_load.cpp net.cpp LIBS pgquorum_raft_runtime)
pgquorum_program(raft_bench floor.cpp library.cpp main.cpp peer_program.cpp resources.cpp tls.cpp
  LIBS pgquorum_raft_load pgquorum_raft_stream)
