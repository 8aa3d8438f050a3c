# Health checks, scrapes, HAProxy, alerts and the cost of an idle node; two minutes, on a machine that does nothing else.
# ONLY: some of health, scrape, haproxy, alerts, idle. DURATION: seconds of each timed part. JSON=yes: JSON, not a table.
.PHONY: bench-operations
bench-operations: temp-install
	@scripts/install-deps long
	@$(ISOLATED_PYTHON) bench/operations.py $(BUILD) --runs $(RUNS) $(if $(ONLY),--only $(ONLY)) \
		$(if $(DURATION),--seconds $(DURATION)) $(if $(JSON),--json)
