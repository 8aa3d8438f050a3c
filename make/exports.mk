# What the libraries export and need; a part of `make check`.
.PHONY: check-exports
COMPOSITE_CHECKS += check-exports
check-exports: product
	@scripts/check-exports-selftest $(PG_CONFIG)
	@scripts/check-exports $(BUILD) $(PG_CONFIG)
