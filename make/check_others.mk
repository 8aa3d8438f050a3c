# `make check` builds and runs what needs no server once, under the sanitizers. This is the rest: the tests that link gRPC.
.PHONY: check-others
check-others: asan-tree check-exports
	@others=$$(scripts/only-here $(BUILD) $(BUILD)-asan | grep '_test$$' | grep -v '_bugs_test$$'); \
	cmake --build $(BUILD) --parallel $(JOBS) --target $$others && \
	scripts/run-ctest $(BUILD) unit "^($$(echo $$others | tr ' ' '|'))$$"
