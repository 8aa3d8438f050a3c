# The twin: one workload on plain PostgreSQL and on each set-up (tap/twin/README.md).
# SETUPS="sites shards", SEEDS="1-20 77", WORKLOADS="generator sqlsmith open", FILES: SQL files, isolation specs or folders of them,
# EVENTS=no: generated scripts have none, JSON=yes, TWIN_OPTIONS: further options.
TWIN_PYTHON = set -a; . $(BUILD)/tmp_install/env; PYTHONPATH=tap/lib:tap PYTHONDONTWRITEBYTECODE=1 $(ISOLATED_PYTHON)
TWIN_CHOICE = $(if $(SETUPS),--setups $(SETUPS)) $(if $(SEEDS),--seeds $(SEEDS)) $(if $(FILES),--files $(FILES)) \
	$(if $(WORKLOADS),--workloads $(WORKLOADS)) $(if $(JSON),--json) $(TWIN_OPTIONS)

.PHONY: check-twin bench-twin check-pgregress
check-twin: $(TEMP_INSTALL)
	@$(TWIN_PYTHON) -m twin $(if $(filter no,$(EVENTS)),,--events) $(TWIN_CHOICE)

# The statements that take over 10 x plain PostgreSQL's CPU time.
bench-twin: $(TEMP_INSTALL)
	@$(TWIN_PYTHON) -m twin --bench $(if $(BENCH_SHORT),--small --steps 12 --rows 300,--rows 2000) --seeds 1 \
		$(if $(FILES),,--workloads generator) $(TWIN_CHOICE)

# PostgreSQL 15's own regression tests and isolation specs (regress/postgresql/README.md).
# PGSRC: an unpacked source tree of PostgreSQL 15. SUITE: core, isolation, instances or router; TEST="a b": single files of the SUITE,
# UPDATE=yes: writes the lists anew, KEEP: where the results go, AGAIN=yes: classifies those without a run.
check-pgregress: $(TEMP_INSTALL)
ifeq ($(PGSRC),)
	@scripts/skip-part "needs PGSRC, an unpacked source tree of PostgreSQL 15"
else
	@$(TWIN_PYTHON) -m twin.postgresql $(PGSRC) $(if $(SUITE),--suite $(SUITE)) $(addprefix --only ,$(TEST)) \
		$(if $(UPDATE),--update) $(if $(KEEP),--keep $(KEEP)) $(if $(AGAIN),--again)
endif
