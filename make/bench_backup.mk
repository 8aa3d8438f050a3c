# Backup, restore and archiving beside bare pgBackRest; five minutes and 8 GB on an idle machine. JSON=yes: JSON, not a table.
.PHONY: bench-backup
bench-backup: temp-install
	@scripts/install-deps demo
	@/usr/bin/python3 bench/backup.py $(BUILD) $(if $(JSON),--json)

# Commit modes, and regions that are 50 ms apart; six minutes, as root.
.PHONY: bench-regions
bench-regions: temp-install
	@scripts/install-deps long
	@/usr/bin/python3 bench/regions.py $(BUILD) $(if $(JSON),--json)

# A switchover between two clusters, beside Patroni's; five minutes.
.PHONY: bench-pair
bench-pair: temp-install
	@scripts/install-deps long
	@/usr/bin/python3 bench/pair.py $(BUILD) $(if $(JSON),--json)
