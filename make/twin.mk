# The twin: one workload on plain PostgreSQL and on each set-up (twin/README.md).
# SETUPS="sites shards", SEEDS="1-20 77", WORKLOADS="generator sqlsmith open", FILES: SQL files, isolation specs or folders of them,
# EVENTS=no: generated scripts have none, JSON=yes, TWIN_OPTIONS: further options. With PGSRC, check-pgregress follows.
TWIN_PYTHON = set -a; . $(BUILD)/tmp_install/env; PYTHONPATH=tap/lib PYTHONDONTWRITEBYTECODE=1 /usr/bin/python3
TWIN_CHOICE = $(if $(SETUPS),--setups $(SETUPS)) $(if $(SEEDS),--seeds $(SEEDS)) $(if $(FILES),--files $(FILES)) \
	$(if $(WORKLOADS),--workloads $(WORKLOADS)) $(if $(JSON),--json) $(TWIN_OPTIONS)

.PHONY: check-twin bench-twin check-pgregress
check-twin: $(TEMP_INSTALL)
	@$(TWIN_PYTHON) -m twin $(if $(filter no,$(EVENTS)),,--events) $(TWIN_CHOICE); status=$$?; \
	$(if $(PGSRC),$(MAKE) --no-print-directory check-pgregress INSTALLED=yes &&) exit $$status

# The statements that take over 10 x plain PostgreSQL's CPU time.
bench-twin: $(TEMP_INSTALL)
	@$(TWIN_PYTHON) -m twin --bench --rows 2000 --seeds 1 $(if $(FILES),,--workloads generator) $(TWIN_CHOICE)

# PostgreSQL 15's own regression tests and isolation specs (regress/postgresql/README.md).
# PGSRC: an unpacked source tree of PostgreSQL 15. SUITE: core, isolation, instances or router; TEST="a b": single files of the SUITE,
# UPDATE=yes: writes the lists anew, KEEP: where the results go, AGAIN=yes: classifies those without a run.
check-pgregress: $(TEMP_INSTALL)
	@test -n "$(PGSRC)" || { echo "PGSRC=DIR names an unpacked source tree of PostgreSQL 15" >&2; exit 1; }
	@$(TWIN_PYTHON) -m twin.postgresql $(PGSRC) $(if $(SUITE),--suite $(SUITE)) $(addprefix --only ,$(TEST)) \
		$(if $(UPDATE),--update) $(if $(KEEP),--keep $(KEEP)) $(if $(AGAIN),--again)
