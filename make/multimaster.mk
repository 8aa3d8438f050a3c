# Three writable sites, conflicting writes through a cut, agreement.
.PHONY: demo-multimaster
demo-multimaster:
	@scripts/install-deps demo
	@$(MAKE) --no-print-directory temp-install
	@scripts/demo-multimaster $(BUILD)
