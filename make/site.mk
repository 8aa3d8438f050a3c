# The manual as a web site that needs no network: $(BUILD)/site/index.html.
.PHONY: site
site:
	@scripts/install-deps site
	@scripts/build-site $(BUILD)
