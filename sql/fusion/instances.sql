-- The planner of a standby instance calls these in place of PostgreSQL's. They check privileges as those do.
CREATE FUNCTION pgquorum_internal.fusion_nextval(regclass) RETURNS bigint
LANGUAGE c VOLATILE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_nextval';
COMMENT ON FUNCTION pgquorum_internal.fusion_nextval(regclass) IS 'nextval() on a standby instance';
CREATE FUNCTION pgquorum_internal.fusion_currval(regclass) RETURNS bigint
LANGUAGE c VOLATILE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_currval';
COMMENT ON FUNCTION pgquorum_internal.fusion_currval(regclass) IS 'currval() on a standby instance';
CREATE FUNCTION pgquorum_internal.fusion_lastval() RETURNS bigint
LANGUAGE c VOLATILE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_lastval';
COMMENT ON FUNCTION pgquorum_internal.fusion_lastval() IS 'lastval() on a standby instance';
CREATE FUNCTION pgquorum_internal.fusion_next_identity(internal) RETURNS bigint
LANGUAGE c VOLATILE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_next_identity';
COMMENT ON FUNCTION pgquorum_internal.fusion_next_identity(internal) IS 'the value of an identity column on a standby instance';
CREATE FUNCTION pgquorum_internal.fusion_arbitrate(internal) RETURNS boolean
LANGUAGE c VOLATILE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_arbitrate';
COMMENT ON FUNCTION pgquorum_internal.fusion_arbitrate(internal) IS 'decides ON CONFLICT for one row on a standby instance';
GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_nextval(regclass) TO PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_currval(regclass) TO PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_lastval() TO PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_next_identity(internal) TO PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_arbitrate(internal) TO PUBLIC;

-- The planner of every instance calls these in place of PostgreSQL's, which is the first argument.
CREATE FUNCTION pgquorum_internal.fusion_advisory_void(internal) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_fusion_advisory';
COMMENT ON FUNCTION pgquorum_internal.fusion_advisory_void(internal) IS 'an advisory lock function on an instance';
GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_advisory_void(internal) TO PUBLIC;
CREATE FUNCTION pgquorum_internal.fusion_advisory_void(internal, bigint) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_fusion_advisory';
COMMENT ON FUNCTION pgquorum_internal.fusion_advisory_void(internal, bigint) IS 'an advisory lock function on an instance';
GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_advisory_void(internal, bigint) TO PUBLIC;
CREATE FUNCTION pgquorum_internal.fusion_advisory_void(internal, integer, integer) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_fusion_advisory';
COMMENT ON FUNCTION pgquorum_internal.fusion_advisory_void(internal, integer, integer) IS 'an advisory lock function on an instance';
GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_advisory_void(internal, integer, integer) TO PUBLIC;
CREATE FUNCTION pgquorum_internal.fusion_advisory_bool(internal, bigint) RETURNS boolean
LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_fusion_advisory';
COMMENT ON FUNCTION pgquorum_internal.fusion_advisory_bool(internal, bigint) IS 'an advisory lock function on an instance';
GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_advisory_bool(internal, bigint) TO PUBLIC;
CREATE FUNCTION pgquorum_internal.fusion_advisory_bool(internal, integer, integer) RETURNS boolean
LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_fusion_advisory';
COMMENT ON FUNCTION pgquorum_internal.fusion_advisory_bool(internal, integer, integer) IS 'an advisory lock function on an instance';
GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_advisory_bool(internal, integer, integer) TO PUBLIC;

CREATE FUNCTION system.advisory_lock_value(key bigint) RETURNS bytea
LANGUAGE c VOLATILE PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_advisory_lock_value';
COMMENT ON FUNCTION system.advisory_lock_value(bigint) IS 'for a holder of the advisory lock: its value block; NULL if that is not known';
CREATE FUNCTION system.set_advisory_lock_value(key bigint, value bytea) RETURNS void
LANGUAGE c VOLATILE PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_set_advisory_lock_value';
COMMENT ON FUNCTION system.set_advisory_lock_value(bigint, bytea) IS
  'for the exclusive holder of the advisory lock: leaves up to 63 bytes to its next holders on any instance';
REVOKE ALL ON FUNCTION system.advisory_lock_value(bigint), system.set_advisory_lock_value(bigint, bytea) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.advisory_lock_value(bigint), system.set_advisory_lock_value(bigint, bytea) TO PUBLIC;

CREATE FUNCTION pgquorum_internal.fusion_members(
  OUT instance integer, OUT node_name text, OUT incarnation bigint, OUT state text, OUT owns_catalogs boolean, OUT port integer,
  OUT this_server boolean, OUT virtual_nodes integer)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_members';
COMMENT ON FUNCTION pgquorum_internal.fusion_members() IS 'rows of system.fusion_members';
REVOKE ALL ON FUNCTION pgquorum_internal.fusion_members() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_members() TO pgquorum_monitor;
CREATE VIEW system.fusion_members AS SELECT * FROM pgquorum_internal.fusion_members();
COMMENT ON VIEW system.fusion_members IS 'the instances that share the fusion storage, and dead ones that are being recovered';
REVOKE ALL ON system.fusion_members FROM PUBLIC;
GRANT SELECT ON system.fusion_members TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.fusion_transfers(OUT kind text, OUT pages bigint, OUT total_us bigint, OUT p99_below_us bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_transfers';
COMMENT ON FUNCTION pgquorum_internal.fusion_transfers() IS 'rows of system.fusion_transfers';
REVOKE ALL ON FUNCTION pgquorum_internal.fusion_transfers() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_transfers() TO pgquorum_monitor;
CREATE VIEW system.fusion_transfers AS SELECT * FROM pgquorum_internal.fusion_transfers();
COMMENT ON VIEW system.fusion_transfers IS 'how this instance has got the pages that it asked for, and how long that took';
REVOKE ALL ON system.fusion_transfers FROM PUBLIC;
GRANT SELECT ON system.fusion_transfers TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.fusion_service(
  OUT epoch bigint, OUT frozen boolean, OUT pages_sent bigint, OUT flushes_for_pages bigint, OUT past_images bigint,
  OUT directory_entries bigint, OUT buckets_remastered bigint, OUT deadlocks bigint, OUT messages_sent bigint, OUT bytes_sent bigint,
  OUT messages_unacknowledged bigint, OUT pages_to_recover bigint, OUT pages_recovered bigint, OUT query_workers bigint,
  OUT global_locks bigint, OUT lock_waits bigint, OUT recovery_overdue boolean, OUT read_read_transfers bigint,
  OUT read_write_transfers bigint, OUT write_write_transfers bigint, OUT pi_transfers bigint, OUT active_queries bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_service';
COMMENT ON FUNCTION pgquorum_internal.fusion_service() IS 'row of system.fusion_service';
REVOKE ALL ON FUNCTION pgquorum_internal.fusion_service() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_service() TO pgquorum_monitor;
CREATE VIEW system.fusion_service AS SELECT * FROM pgquorum_internal.fusion_service();
COMMENT ON VIEW system.fusion_service IS 'the block service, interconnect and recovery work of this instance; no row unless it has joined';
COMMENT ON COLUMN system.fusion_service.read_write_transfers IS 'pages sent from a reader to a writer, or from a writer to a reader';
COMMENT ON COLUMN system.fusion_service.pi_transfers IS 'pages sent that left a past image here, or were one';
COMMENT ON COLUMN system.fusion_service.active_queries IS 'sessions of this instance that lead a query across instances';
REVOKE ALL ON system.fusion_service FROM PUBLIC;
GRANT SELECT ON system.fusion_service TO pgquorum_monitor;

CREATE VIEW system.fusion_statistics AS
SELECT t.pages AS total_transfers, round(t.total_us / nullif(t.pages, 0))::bigint AS avg_transfer_latency_us, s.pi_transfers,
       s.buckets_remastered AS total_remasters, s.messages_sent AS total_messages_sent, s.active_queries
FROM system.fusion_service s,
     (SELECT sum(pages)::bigint AS pages, sum(total_us) AS total_us FROM system.fusion_transfers
      WHERE kind IN ('shared', 'exclusive')) t;
COMMENT ON VIEW system.fusion_statistics IS 'totals of this instance since it joined';
COMMENT ON COLUMN system.fusion_statistics.total_transfers IS 'pages received from other instances';
REVOKE ALL ON system.fusion_statistics FROM PUBLIC;
GRANT SELECT ON system.fusion_statistics TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.fusion_lock_waits(OUT pid integer, OUT kind text, OUT holder_instance integer)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_lock_waits';
COMMENT ON FUNCTION pgquorum_internal.fusion_lock_waits() IS 'rows of system.fusion_lock_waits';
REVOKE ALL ON FUNCTION pgquorum_internal.fusion_lock_waits() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_lock_waits() TO pgquorum_monitor;
CREATE VIEW system.fusion_lock_waits AS SELECT * FROM pgquorum_internal.fusion_lock_waits();
COMMENT ON VIEW system.fusion_lock_waits IS 'sessions of this instance that wait for a row, table or advisory lock of another';
REVOKE ALL ON system.fusion_lock_waits FROM PUBLIC;
GRANT SELECT ON system.fusion_lock_waits TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.fusion_block_modes(OUT mode text, OUT frames bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_block_modes';
COMMENT ON FUNCTION pgquorum_internal.fusion_block_modes() IS 'rows of system.fusion_block_modes';
REVOKE ALL ON FUNCTION pgquorum_internal.fusion_block_modes() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_block_modes() TO pgquorum_monitor;
CREATE VIEW system.fusion_block_modes AS SELECT * FROM pgquorum_internal.fusion_block_modes();
COMMENT ON VIEW system.fusion_block_modes IS 'the frames of this instance''s cache, by the mode of their pages';
COMMENT ON COLUMN system.fusion_block_modes.mode IS 'Null (also unused), Shared, Exclusive, or Protected while the page is due to leave';
REVOKE ALL ON system.fusion_block_modes FROM PUBLIC;
GRANT SELECT ON system.fusion_block_modes TO pgquorum_monitor;
