# Upgrades from the last release with real servers (tap/t/upgrade); a part of `make check-long`.
RELEASE := 0.1.0
RELEASE_COMMIT := 3e5f477
# The build folder of the release, after its `make temp-install`. Name an existing one to skip compiling it.
RELEASE_BUILD ?=
RELEASE_SOURCE = $(BUILD)/release-$(RELEASE)

.PHONY: check-upgrade check-long release-build
check-long: check-upgrade

release-build:
	@scripts/build-release $(RELEASE_COMMIT) "$(RELEASE_SOURCE)" "$(PG_CONFIG)"

check-upgrade: $(if $(INSTALLED),,temp-install) $(if $(RELEASE_BUILD),,release-build)
	@PGQUORUM_RELEASE_BUILD="$(abspath $(or $(RELEASE_BUILD),$(RELEASE_SOURCE)/build))" \
	RESULTS="$(abspath $(BUILD))/results-upgrade" scripts/run-tap $(BUILD) $(or $(TEST),upgrade)
