# The consensus worker's operations on its own server (bgworkers/consensus/postgres_*.h), in a worker of real
# servers. The files go to a directory that the servers' account can read.
.PHONY: check-ops
check-ops: deps configure
	@scripts/compile $(BUILD) $(JOBS) pgquorum_ops_test
	@dir=$$(mktemp -d) && trap 'rm -rf "$$dir"' EXIT && chmod 755 "$$dir" && \
	install -m 755 $(BUILD)/bgworkers/consensus/test/pgquorum_ops_test.so $(wildcard bgworkers/consensus/test/*.py) "$$dir" && \
	scripts/isolated scripts/as-owner "$$dir/ops_servers.py" "$$dir/pgquorum_ops_test.so" $(bindir)
