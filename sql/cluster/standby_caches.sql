-- What standbys hold of the primary's memory.

CREATE FUNCTION pgquorum_internal.standby_caches(
    OUT node_id text, OUT counted_tables bigint, OUT counts_taken_at timestamptz, OUT counts_current boolean,
    OUT hot_blocks bigint, OUT cached_blocks bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.standby_caches() IS 'rows of system.standby_caches';
REVOKE ALL ON FUNCTION pgquorum_internal.standby_caches() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.standby_caches() TO pgquorum_monitor;

CREATE VIEW system.standby_caches AS
SELECT node_id, counted_tables, counts_taken_at, counts_current, hot_blocks, cached_blocks FROM pgquorum_internal.standby_caches();
COMMENT ON VIEW system.standby_caches IS 'what each standby holds of the primary''s row counts and hot blocks';
COMMENT ON COLUMN system.standby_caches.counted_tables IS 'tables whose row counts it would give to autovacuum as the primary';
COMMENT ON COLUMN system.standby_caches.counts_taken_at IS 'when the primary took them';
COMMENT ON COLUMN system.standby_caches.counts_current IS 'the primary offers no newer ones';
COMMENT ON COLUMN system.standby_caches.hot_blocks IS 'blocks that the primary listed in the last round of prewarming; NULL before the first';
COMMENT ON COLUMN system.standby_caches.cached_blocks IS 'those of them that the standby found in its shared buffers, or loaded';
REVOKE ALL ON system.standby_caches FROM PUBLIC;
GRANT SELECT ON system.standby_caches TO pgquorum_monitor;
