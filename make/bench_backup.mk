# Backup, restore and archiving beside bare pgBackRest; five minutes and 8 GB on an idle machine. JSON=yes: JSON, not a table.
.PHONY: bench-backup
bench-backup: temp-install
	@scripts/install-deps demo
	@/usr/bin/python3 bench/backup.py $(BUILD) $(if $(JSON),--json)
