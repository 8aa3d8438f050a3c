-- Replication slots that follow the primary.

CREATE FUNCTION pgquorum_internal.failover_slots(
  OUT slot_name text, OUT synchronized boolean, OUT datoid oid, OUT plugin text, OUT restart_lsn pg_lsn,
  OUT confirmed_flush_lsn pg_lsn)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.failover_slots() IS 'the slots of pgquorum.failover_slots, as the Raft log records them';

CREATE VIEW system.failover_slots AS
SELECT s.slot_name, s.synchronized, d.datname AS database, s.plugin, s.restart_lsn, s.confirmed_flush_lsn
FROM pgquorum_internal.failover_slots() s LEFT JOIN pg_catalog.pg_database d ON d.oid = s.datoid;
COMMENT ON VIEW system.failover_slots IS 'the replication slots named in pgquorum.failover_slots';
COMMENT ON COLUMN system.failover_slots.synchronized IS
  'the slot follows the primary; false while the primary has no valid, persistent slot of this name';
COMMENT ON COLUMN system.failover_slots.restart_lsn IS 'every node retains WAL from here on';
COMMENT ON COLUMN system.failover_slots.confirmed_flush_lsn IS 'the position with which a new primary would create the slot; NULL for a physical slot';

REVOKE ALL ON FUNCTION pgquorum_internal.failover_slots() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.failover_slots() TO pgquorum_monitor;
REVOKE ALL ON system.failover_slots FROM PUBLIC;
GRANT SELECT ON system.failover_slots TO pgquorum_monitor;
