# Fusion tables beside heap tables, on a machine that does nothing else. SCALE: of pgbench; PROFILE=yes: where the
# time goes (perf).
SCALE ?= 10

.PHONY: bench-fusion bench-instances
bench-fusion: temp-install
	@$(ISOLATED_PYTHON) bench/fusion.py $(BUILD) --scale $(SCALE) --rounds $(RUNS) $(if $(PROFILE),--profile)
	@$(MAKE) --no-print-directory bench-instances

# Two instances beside one, and one beside a standalone server; data beyond the cache, GIN and GiST beside heap.
bench-instances: temp-install
	@scripts/install-deps long
	@$(ISOLATED_PYTHON) bench/routed_instances.py $(BUILD) --rounds $(RUNS)
	@$(ISOLATED_PYTHON) bench/instances.py $(BUILD) --rounds $(RUNS)
	@$(ISOLATED_PYTHON) bench/beyond_cache.py $(BUILD) --rounds $(RUNS)
	@$(ISOLATED_PYTHON) bench/index_methods.py $(BUILD) --rounds $(RUNS)
	@scripts/compile $(BUILD) $(JOBS) fusion_block_rate >/dev/null
	@scripts/isolated $(BUILD)/cachefusion/service/fusion_block_rate $(RUNS)

.PHONY: demo-fusion
demo-fusion:
	@scripts/install-deps demo
	@$(MAKE) --no-print-directory temp-install
	@scripts/demo-fusion $(BUILD)
