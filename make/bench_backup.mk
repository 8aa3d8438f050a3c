# Backup, restore and archiving beside bare pgBackRest; five minutes and 8 GB on an idle machine. JSON=yes: JSON, not a table.
.PHONY: bench-backup
bench-backup: temp-install
	@scripts/install-deps demo
	@$(ISOLATED_PYTHON) bench/backup.py $(BUILD) $(if $(JSON),--json)

# Commit modes, and regions that are 50 ms apart; six minutes, as root.
.PHONY: bench-regions
bench-regions: temp-install
	@scripts/install-deps long
	@$(ISOLATED_PYTHON) bench/regions.py $(BUILD) $(if $(JSON),--json)

# A switchover between two clusters, beside Patroni's; five minutes.
.PHONY: bench-pair
bench-pair: temp-install
	@scripts/install-deps long
	@$(ISOLATED_PYTHON) bench/pair.py $(BUILD) $(if $(JSON),--json)
