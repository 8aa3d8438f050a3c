-- The WAL archive, as the primary has recorded it in the cluster state.

CREATE FUNCTION pgquorum_internal.wal_archive(
  OUT status text, OUT node_id text, OUT timeline bigint, OUT archived_lsn pg_lsn, OUT pending_bytes bigint,
  OUT last_archived_wal text, OUT last_archived_time timestamptz, OUT problem text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.wal_archive() IS 'progress of the WAL archive as this node has applied it';

CREATE VIEW system.wal_archive AS
SELECT status, node_id, timeline, archived_lsn, pending_bytes, last_archived_wal, last_archived_time, problem
FROM pgquorum_internal.wal_archive();
COMMENT ON VIEW system.wal_archive IS 'progress of the WAL archive, the same on every node; empty until a primary has run with archive_mode enabled';
COMMENT ON COLUMN system.wal_archive.status IS 'archiving, failing, or stopped: there is no primary, or its archive_mode is off';
COMMENT ON COLUMN system.wal_archive.node_id IS 'the node that archives';
COMMENT ON COLUMN system.wal_archive.timeline IS 'of the last primary that archived';
COMMENT ON COLUMN system.wal_archive.archived_lsn IS 'the WAL below it is archived, apart from the gaps';
COMMENT ON COLUMN system.wal_archive.pending_bytes IS 'WAL above archived_lsn, including the unfinished segment; NULL if the primary does not answer';
COMMENT ON COLUMN system.wal_archive.problem IS 'why the status is failing';

CREATE FUNCTION pgquorum_internal.wal_archive_gaps(
  OUT start_lsn pg_lsn, OUT end_lsn pg_lsn, OUT reason text, OUT recorded_at timestamptz, OUT acknowledged boolean)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.wal_archive_gaps() IS 'gaps of the WAL archive as this node has applied them';

CREATE VIEW system.wal_archive_gaps AS
SELECT start_lsn, end_lsn, reason, recorded_at, acknowledged FROM pgquorum_internal.wal_archive_gaps();
COMMENT ON VIEW system.wal_archive_gaps IS 'WAL that was given up before it was archived; beyond eight gaps, the oldest are merged';
COMMENT ON COLUMN system.wal_archive_gaps.end_lsn IS 'the first position after the gap';
COMMENT ON COLUMN system.wal_archive_gaps.reason IS 'hold_exceeded: see pgquorum.backup_max_wal_hold; wal_lost: no member had the segments';
COMMENT ON COLUMN system.wal_archive_gaps.recorded_at IS 'when the gap last grew';

REVOKE ALL ON FUNCTION pgquorum_internal.wal_archive(), pgquorum_internal.wal_archive_gaps() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.wal_archive(), pgquorum_internal.wal_archive_gaps() TO pgquorum_monitor;
REVOKE ALL ON system.wal_archive, system.wal_archive_gaps FROM PUBLIC;
GRANT SELECT ON system.wal_archive, system.wal_archive_gaps TO pgquorum_monitor;

CREATE FUNCTION system.acknowledge_archive_gaps()
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.acknowledge_archive_gaps() IS 'stops the known gaps of the WAL archive from degrading the primary''s health; call it after a new base backup';
REVOKE ALL ON FUNCTION system.acknowledge_archive_gaps() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.acknowledge_archive_gaps() TO pgquorum_admin;
