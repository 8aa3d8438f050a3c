# A shard group joins under load, and a primary dies during the move (docs/sharding/distributed-tables.md).
.PHONY: demo-sharding
demo-sharding:
	@scripts/install-deps demo
	@$(MAKE) --no-print-directory temp-install
	@scripts/demo-sharding $(BUILD)

# Distributed tables beside the same work sent straight to the groups, and beside one server; twenty minutes.
.PHONY: bench-sharding
bench-sharding: temp-install
	@status=0; for part in sharding tenant_statements shard_capacity; do \
	$(ISOLATED_PYTHON) bench/$$part.py $(BUILD) $(if $(JSON),--json) || status=1; done; exit $$status
