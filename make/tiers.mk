# The tiers of checks. A part is a target; scripts/run-parts runs each to its end and prints one table.
# PARTS="a b" picks parts of a tier.
.PHONY: check check-quick check-long check-bench
RUN_PARTS = scripts/run-parts $(BUILD)

# One part after the other: a compiler beside the servers would disturb their timing.
CHECK_PARTS = site check-libraries check-regress check-tap
check: deps
	@$(RUN_PARTS) $(if $(PARTS),temp-install $(PARTS),lint temp-install $(CHECK_PARTS))

# The unit tests that were rebuilt since they last passed; the syntax on other versions, and the TAP files, of what differs from
# BASE (default: the upstream branch, or else the last commit).
check-quick: deps
	@areas=$$(scripts/changed-areas $(BASE)) && \
	ONLY_REBUILT=yes TAP_AREAS=$$areas $(RUN_PARTS) lint temp-install check-syntax check-libraries check-regress \
		$${areas:+check-tap}

# Every target check-NAME is a part of the long tier, unless it is in COMPOSITE_CHECKS: those only run other parts, or are
# run by one. Parts that a pattern rule makes are in PATTERN_PARTS.
targets_named = $(shell sed -nE 's/^($(1)-[a-z0-9-]+):.*/\1/p' $(MAKEFILE_LIST) | sort -u)
COMPOSITE_CHECKS += check-quick check-long check-bench
LONG_PARTS = $(filter-out $(CHECK_PARTS) $(COMPOSITE_CHECKS),$(call targets_named,check)) fuzz $(PATTERN_PARTS)
check-long: deps
	@$(RUN_PARTS) $(if $(PARTS),temp-install $(PARTS),lint temp-install $(CHECK_PARTS) $(LONG_PARTS))

# A short run of each benchmark (bench/effort.py), on the build of the tests.
BENCH_PARTS = $(addprefix check-,$(call targets_named,bench))
PATTERN_PARTS += $(BENCH_PARTS)
check-bench:
	@$(RUN_PARTS) $(BENCH_PARTS)

check-bench-%:
	@BENCH_SHORT=yes $(MAKE) --no-print-directory bench-$* BUILD=$(BUILD) OPTIMIZE=$(OPTIMIZE) RUNS=1 ROUNDS=1 SCALE=1 DURATION=2
