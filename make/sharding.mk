# A shard group joins under load, and a primary dies during the move (docs/sharding/distributed-tables.md).
.PHONY: demo-sharding
demo-sharding:
	@scripts/install-deps demo
	@$(MAKE) --no-print-directory temp-install
	@scripts/demo-sharding $(BUILD)

# Distributed tables beside the same work sent straight to the groups; five minutes.
.PHONY: bench-sharding
bench-sharding: temp-install
	@/usr/bin/python3 bench/sharding.py $(BUILD) $(if $(JSON),--json)
	@/usr/bin/python3 bench/tenant_statements.py $(BUILD) $(if $(JSON),--json)
