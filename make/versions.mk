# The tests on other major versions of PostgreSQL, and between them (docs/start/installation.md).
VERSIONS ?= 16 17 18

VERSION_PARTS = $(addprefix check-version-,$(VERSIONS))
PATTERN_PARTS += $(VERSION_PARTS)
COMPOSITE_CHECKS += check-versions check-server check-syntax

.PHONY: check-versions check-server check-syntax
check-versions:
	@$(RUN_PARTS) $(VERSION_PARTS)

check-version-%: deps
	@scripts/check-versions $(BUILD) $*

# The parts of `make check` that depend on the server.
check-server:
	@$(RUN_PARTS) temp-install check-exports check-regress check-tap

# The server's files that differ from BASE, with the headers of those versions that are installed.
check-syntax: $(if $(INSTALLED),,product)
	@files=$$(scripts/changed-files $(BASE)) && \
	if [ -n "$$files" ]; then VERSIONS="$(VERSIONS)" scripts/check-syntax $(BUILD) $$files; fi
