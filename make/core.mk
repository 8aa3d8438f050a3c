# The core's tests without the scale-out modules' files. TEST picks others.
.PHONY: check-core
check-core: $(if $(INSTALLED),,temp-install)
	@scripts/run-core $(BUILD) $(TEST)
