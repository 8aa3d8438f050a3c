# PostgreSQL 15's own regression tests and isolation specs on fusion tables (regress/postgresql/README.md).
# PGSRC: an unpacked source tree of PostgreSQL 15. SUITE: core, isolation, instances or router; TEST="a b": single files of the SUITE,
# UPDATE=yes: writes the lists anew, KEEP: where the results go, AGAIN=yes: classifies those without a run.
.PHONY: check-pgregress
check-pgregress: $(TEMP_INSTALL)
	@test -n "$(PGSRC)" || { echo "PGSRC=DIR names an unpacked source tree of PostgreSQL 15" >&2; exit 1; }
	@scripts/check-pgregress $(BUILD) $(PGSRC) $(if $(SUITE),--suite $(SUITE)) $(addprefix --only ,$(TEST)) \
		$(if $(UPDATE),--update) $(if $(KEEP),--keep $(KEEP)) $(if $(AGAIN),--again)
