# The tests on other major versions of PostgreSQL, and between them (docs/installation.md).
VERSIONS ?= 16 17 18

.PHONY: check-versions check-server check-long
check-long: check-versions

check-versions: deps
	@scripts/check-versions $(BUILD) $(VERSIONS)

# The parts of `make check` that depend on the server.
check-server:
	@scripts/run-parts $(BUILD) temp-install check-exports check-regress check-tap
