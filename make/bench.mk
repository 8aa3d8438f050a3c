# Benchmarks on real servers. RUNS: repetitions of each scenario; ONLY: a list of them; SATURATE: how long
# ONLY=saturation lasts. ONLY=release compares with release 0.2.0, or with the build in RELEASE_BUILD.
RUNS ?= 3

.PHONY: bench-failover
bench-failover: temp-install
	@$(if $(filter release,$(ONLY)),$(if $(RELEASE_BUILD),,scripts/build-release $(RELEASE_COMMIT_0.2.0) "$(BUILD)/release-0.2.0" "$(PG_CONFIG)"))
	@$(ISOLATED_PYTHON) bench/failover.py $(BUILD) --runs $(RUNS) $(if $(ONLY),--only $(ONLY)) $(if $(SATURATE),--saturate $(SATURATE)) \
	--release "$(or $(RELEASE_BUILD),$(BUILD)/release-0.2.0/build)"

# A switchover and the loss of the primary's machine, beside Patroni's; four minutes.
.PHONY: bench-patroni
bench-patroni: temp-install
	@scripts/install-deps long
	@$(ISOLATED_PYTHON) bench/beside_patroni.py $(BUILD) $(if $(JSON),--json)

.PHONY: bench-throughput
bench-throughput: temp-install
	@$(ISOLATED_PYTHON) bench/throughput.py $(BUILD) --rounds $(RUNS)

.PHONY: bench-cluster
bench-cluster: temp-install
	@$(ISOLATED_PYTHON) bench/cluster.py $(BUILD) --runs $(RUNS)

# Required figures of elections, instances and multi-master sites; three minutes. JSON=yes: JSON, not a table.
.PHONY: bench-targets
bench-targets: temp-install
	@$(ISOLATED_PYTHON) bench/targets.py $(BUILD) $(if $(JSON),--json)

.PHONY: bench-unused
bench-unused: temp-install
	@scripts/install-deps callgrind
	@$(ISOLATED_PYTHON) bench/unused.py $(BUILD)
