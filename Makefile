# The verbs of pgquorum. Compilation is CMake's (CMakeLists.txt); PG_CONFIG names the server, as with PGXS.
#
#   make            build            make check        every test
#   make demo       a cluster that survives its primary's death
#   make help       all verbs
PG_CONFIG ?= /usr/lib/postgresql/15/bin/pg_config
# What is installed or measured is fully optimized, in a folder of its own. Tests compile faster at -O1.
ifneq ($(filter all product install install-files uninstall installcheck bench-%,$(or $(MAKECMDGOALS),all)),)
BUILD ?= build-optimized
OPTIMIZE ?= 2
endif
BUILD ?= build
OPTIMIZE ?= 1
VERSION := 0.4.0
JOBS ?= $(shell nproc)
# Runs a benchmark or the twin where it can reach no other machine.
ISOLATED_PYTHON = scripts/isolated /usr/bin/python3

.DEFAULT_GOAL := all
# Fragments add verbs (bench-…, demo-…, check-…) without editing this file.
include $(sort $(wildcard make/*.mk))

# ---- build ----------------------------------------------------------------------------------------
CMAKE_FLAGS = -G Ninja -DPG_CONFIG=$(PG_CONFIG) -DPGQUORUM_OPTIMIZE=$(OPTIMIZE) $(if $(filter true,$(CI)),-DPGQUORUM_WERROR=ON)

.PHONY: all product configure everything
all: product

configure:
	@scripts/install-deps --check build
	@cmake -S . -B $(BUILD) $(CMAKE_FLAGS) -DPGQUORUM_SANITIZE=$(SANITIZE) >/dev/null

# What is installed.
product: configure
	@scripts/compile $(BUILD) $(JOBS) pgquorum_product

# With unit tests, simulators and benchmarks.
everything: configure
	@scripts/compile $(BUILD) $(JOBS)

# Installs the Debian packages that are missing; does nothing, and needs no rights, when all are there.
.PHONY: deps
deps:
	@scripts/install-deps

.PHONY: clean
clean:
	rm -rf $(BUILD) $(addprefix $(BUILD)-,optimized demo asan tsan fuzz unit sim cassert sanitized 15 $(VERSIONS))

# ---- install -------------------------------------------------------------------------------
# `make install` into the server of PG_CONFIG; `make temp-install` into a copy of the server tree below
# $(BUILD), which is what every test, demo and benchmark uses.
bindir = $(shell $(PG_CONFIG) --bindir)
PGXS_MAKE = $(MAKE) --no-print-directory -C $(BUILD)/pgxs -f $(CURDIR)/make/pgxs.make PG_CONFIG=$(PG_CONFIG) SOURCE=$(CURDIR)

.PHONY: pgxs-files install install-files uninstall installcheck
pgxs-files:
	@scripts/generate code $(BUILD)/generated
	@mkdir -p $(BUILD)/pgxs
	@ln -sfr -t $(BUILD)/pgxs extension/pgquorum.control $(BUILD)/generated/pgquorum--*.sql $(BUILD)/bin/pgquorum \
		$(BUILD)/bin/pgquorum-router $(BUILD)/bin/pgquorum-vip $(wildcard $(BUILD)/modules/*.so)

install: product
	@$(MAKE) --no-print-directory install-files

install-files: pgxs-files
	@$(PGXS_MAKE) install

# installcheck runs the SQL tests against a running server (PGHOST, PGPORT) that preloads pgquorum and has
# pgquorum.fusion_storage set. REGRESS="a b" picks tests.
uninstall installcheck: pgxs-files
	@$(PGXS_MAKE) $@

.PHONY: temp-install
temp-install: product
	@scripts/temp-install "$(PG_CONFIG)" "$(BUILD)"

# ---- checks ---------------------------------------------------------------------------------------
# make/tiers.mk has `check`, `check-quick` and `check-long`.
.PHONY: check-libraries check-unit check-regress check-tap check-tap-long check-races check-asan lint format docs

# The unit tests, linked with the libraries of the product, which are then compiled only once.
check-libraries: check-exports
	@scripts/compile $(BUILD) $(JOBS) pgquorum_tests
	@scripts/run-ctest $(BUILD) unit . _bugs_test

# Without sanitizers and batches, so that a missing include shows; with the simulators' deliberate bugs.
check-unit: deps
	@cmake -S . -B $(BUILD)-unit $(CMAKE_FLAGS) -DPGQUORUM_OPTIMIZE=2 -DPGQUORUM_UNITY=OFF >/dev/null
	@scripts/compile $(BUILD)-unit $(JOBS)
	@scripts/run-ctest $(BUILD)-unit unit

check-asan: deps
	@cmake -S . -B $(BUILD)-asan $(CMAKE_FLAGS) -DPGQUORUM_PURE_ONLY=ON -DPGQUORUM_SANITIZE=address,undefined >/dev/null
	@scripts/compile $(BUILD)-asan $(JOBS) pgquorum_tests
	@scripts/run-ctest $(BUILD)-asan asan

# INSTALLED: the temporary installation is there already (two builds in one folder at a time would disturb each other).
TEMP_INSTALL = $(if $(INSTALLED),,temp-install)

# TEST="a b" picks files of regress/sql.
check-regress: $(TEMP_INSTALL)
	@scripts/run-regress $(BUILD) $(TEST)

# TEST="area/001_name area" picks files and folders of tap/t.
check-tap: $(TEMP_INSTALL)
	@scripts/run-tap $(BUILD) $(TEST) $(TAP_AREAS)

check-tap-long: $(TEMP_INSTALL)
	@scripts/install-deps long
	@scripts/install-minio $(BUILD)
	@TAP_TIMEOUT=1800 scripts/run-tap $(BUILD) $$(grep -v '^#' tap/long.txt | cut -d: -f1)

# The TAP tests on servers that stall at random and vacuum often.
check-races: $(TEMP_INSTALL)
	@scripts/run-races $(BUILD) $(TEST)

lint: deps
	@BUILD=$(BUILD) scripts/lint

format:
	@scripts/format

# Reference pages and the conformance table, from the registries.
docs:
	@scripts/generate docs docs

# ---- demo -----------------------------------------------------------------------------------------
.PHONY: demo demo-down
# It builds only what it runs, without optimization and in large batches, because nobody edits that build.
demo:
	@scripts/install-deps demo
	@BATCH_SIZE=80 $(MAKE) --no-print-directory configure BUILD=$(BUILD)-demo OPTIMIZE=0
	@scripts/compile $(BUILD)-demo $(JOBS) pgquorum pgquorum_worker pgquorum_flashback pgquorum_gateway pgquorum_cli \
		pgquorum_router pgquorum_router_module
	@ONLY_BUILT=yes scripts/temp-install "$(PG_CONFIG)" "$(BUILD)-demo"
	@scripts/demo $(BUILD)-demo

demo-down:
	@scripts/demo $(BUILD)-demo --down

.PHONY: help
help:
	@sed -n 's/^#   //p' Makefile; \
	grep -hE '^(check|check-[a-z-]+|lint|format|docs|site|demo|demo-[a-z]+|install|uninstall installcheck|temp-install|deps|dist|deb|sim|bench-[a-z]+):' Makefile $(wildcard make/*.mk) | cut -d: -f1 | tr ' ' '\n' | sort -u | sed 's/^/  make /'
