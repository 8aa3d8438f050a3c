# The source archive and the Debian packages (docs/start/installation.md).
DIST = $(BUILD)/pgquorum-$(VERSION).tar.gz

.PHONY: dist deb check-package

dist:
	@scripts/build-dist $(DIST)

deb: dist
	@scripts/install-deps deb
	@scripts/build-deb $(DIST) "$(PG_CONFIG)" $(BUILD)/deb

check-package: $(if $(INSTALLED),,temp-install) deb
	@scripts/install-deps package
	@TAP_TIMEOUT=3600 scripts/run-tap $(BUILD) package
