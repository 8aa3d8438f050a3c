# The tests on servers that check themselves. TEST="area/001_name area" picks TAP files.
.PHONY: check-cassert check-sanitized

# PG_CONFIG names a server that was configured with --enable-cassert.
check-cassert:
	@case "$$($(PG_CONFIG) --configure)" in \
	*--enable-cassert*) $(MAKE) --no-print-directory check-server BUILD=$(BUILD)-cassert ;; \
	*) scripts/skip-part "needs the PG_CONFIG of a server with --enable-cassert" ;; \
	esac

# Our modules, the router and the command line under ASan and UBSan: the SQL tests, and the main path of each area.
check-sanitized:
	@scripts/install-deps sanitize
	@$(MAKE) --no-print-directory temp-install BUILD=$(BUILD)-sanitized SANITIZE=address,undefined
	@TAP_TIMEOUT=1800 scripts/run-sanitized $(BUILD)-sanitized $(or $(TEST),$(shell grep -v '^\#' tap/sanitized.txt))
