# A cluster loses a region and returns to it (docs/backup/regions.md).
.PHONY: demo-dr
demo-dr:
	@scripts/install-deps demo
	@$(MAKE) --no-print-directory temp-install
	@scripts/demo-dr $(BUILD)
