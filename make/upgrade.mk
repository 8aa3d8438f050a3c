# Upgrades from each release with real servers (tap/t/upgrade). RELEASES=0.2.0 picks one.
RELEASES ?= 0.1.0 0.2.0 0.3.0
RELEASE_COMMIT_0.1.0 := 3e5f477
RELEASE_COMMIT_0.2.0 := 4441880e
RELEASE_COMMIT_0.3.0 := e25cad99
# The files 03x introduce what 0.1.0 lacks, and the files 04x use it from the start. Those from 047 to 049 are about what
# 0.2.0 lacks, and the files 05x about what only 0.3.0 has.
UPGRADE_OMITS_0.1.0 := upgrade/04% upgrade/05%
UPGRADE_OMITS_0.2.0 := upgrade/03% upgrade/05%
UPGRADE_OMITS_0.3.0 := upgrade/03% upgrade/047% upgrade/048% upgrade/049%
# The build folder of one release, after its `make temp-install`. Name an existing one to skip compiling it.
RELEASE_BUILD ?=

UPGRADE_PARTS = $(addprefix check-upgrade-,$(RELEASES))
UPGRADE_FILES = $(patsubst tap/t/%.py,%,$(sort $(wildcard tap/t/upgrade/*.py)))
PATTERN_PARTS += $(UPGRADE_PARTS)
COMPOSITE_CHECKS += check-upgrade

.PHONY: check-upgrade
check-upgrade: $(if $(INSTALLED),,temp-install)
	@$(RUN_PARTS) $(UPGRADE_PARTS)

check-upgrade-%: files = $(filter-out $(UPGRADE_OMITS_$*),$(or $(TEST),$(UPGRADE_FILES)))
check-upgrade-%: $(if $(INSTALLED),,temp-install)
	$(if $(RELEASE_COMMIT_$*),,$(error $* is no release))
	$(if $(files),,$(error $(TEST) does not start from release $*))
	@$(if $(RELEASE_BUILD),,scripts/build-release $(RELEASE_COMMIT_$*) "$(BUILD)/release-$*" "$(PG_CONFIG)")
	@PGQUORUM_RELEASE=$* PGQUORUM_RELEASE_BUILD="$(abspath $(or $(RELEASE_BUILD),$(BUILD)/release-$*/build))" \
	RESULTS="$${RESULTS:-$(abspath $(BUILD))/results-upgrade}" scripts/run-tap $(BUILD) $(files)
