# Replication between sites beside pglogical (installed here when it is missing) and the server's own logical replication; ten
# minutes, on a machine that does nothing else. ONLY: some of small, large, lag, peers, appliers, quorum, writer, verification,
# partition, foreign-keys, large-value, copy. ROUNDS: 3.
.PHONY: bench-multimaster
bench-multimaster: temp-install
	@dpkg-query -W postgresql-15-pglogical >/dev/null 2>&1 || \
		DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends postgresql-15-pglogical >/dev/null
	@$(ISOLATED_PYTHON) bench/multimaster.py $(BUILD) --pg-config $(PG_CONFIG) $(if $(ROUNDS),--rounds $(ROUNDS)) $(if $(ONLY),--only $(ONLY))
