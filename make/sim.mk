# The simulators. `make sim SEEDS=100000` runs that many seeds of each; `make sim SIM=fusion SEED=17`
# replays one with a trace (SIM is raft, failover, pair, fusion, table_lock, multimaster, router or sharding; or instances, whose seeds take far longer).
SIM ?= raft failover pair fusion table_lock multimaster router sharding
SIM_PROGRAM_raft = $(BUILD)-sim/raftlog/sim/raft_sim
SIM_PROGRAM_failover = $(BUILD)-sim/cluster/failover/sim/failover_sim
SIM_PROGRAM_pair = $(BUILD)-sim/cluster/failover/pair_sim/pair_sim
SIM_PROGRAM_multimaster = $(BUILD)-sim/multimaster/sim/multimaster_sim
SIM_PROGRAM_fusion = $(BUILD)-sim/cachefusion/sim/fusion_sim
SIM_PROGRAM_table_lock = $(BUILD)-sim/cachefusion/table_lock_sim/table_lock_sim
SIM_PROGRAM_instances = $(BUILD)-sim/cachefusion/service/sim/instances_sim
SIM_PROGRAM_router = $(BUILD)-sim/router/sim/router_sim
SIM_PROGRAM_sharding = $(BUILD)-sim/sharding/sharding_sim

.PHONY: sim
sim: deps
	@cmake -S . -B $(BUILD)-sim $(CMAKE_FLAGS) -DPGQUORUM_OPTIMIZE=2 -DPGQUORUM_PURE_ONLY=ON >/dev/null
	@scripts/compile $(BUILD)-sim $(JOBS) $(addsuffix _sim,$(SIM))
	@status=0; $(foreach sim,$(SIM),echo "== $(sim)"; \
	$(SIM_PROGRAM_$(sim)) $(if $(SEED),--seed $(SEED) --trace,--seeds $(or $(SEEDS),2000) --all) || status=1;) exit $$status

SIM_PARTS = $(addprefix check-sim-,$(SIM) instances)
PATTERN_PARTS += $(SIM_PARTS)
COMPOSITE_CHECKS += check-sim

.PHONY: check-sim
check-sim:
	@$(RUN_PARTS) $(SIM_PARTS)

check-sim-%:
	@$(MAKE) --no-print-directory sim SIM=$* SEEDS=$(if $(filter instances,$*),20000,100000)
