# The router beside PgBouncer, Pgpool-II and HAProxy, and what its clients see of failovers; twelve minutes on an idle machine.
# ONLY="a b": some of cpu, total, markers, listeners, memory, login, switchover, failover and saturation.
# JSON=yes: JSON, not a table.
.PHONY: bench-router
bench-router: temp-install
	@scripts/install-deps long
	@$(ISOLATED_PYTHON) bench/router.py $(BUILD) $(if $(ONLY),--only $(ONLY)) $(if $(JSON),--json)
