CREATE FUNCTION system.fusion_backup(directory text, OUT "position" pg_lsn, OUT bytes bigint, OUT pages bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_backup';
COMMENT ON FUNCTION system.fusion_backup(text) IS
  'copies a consistent snapshot of the data directory and fusion storage into a new or empty directory on the server, while '
  'sessions continue. position: the snapshot position; pages: fusion table pages, each verified';
REVOKE ALL ON FUNCTION system.fusion_backup(text) FROM PUBLIC;

CREATE FUNCTION pgquorum_internal.fusion_backup_progress(
  OUT pid integer, OUT phase text, OUT started_at timestamptz, OUT data_bytes bigint, OUT data_bytes_total bigint,
  OUT storage_bytes bigint, OUT storage_bytes_total bigint, OUT pages_verified bigint, OUT redo_bytes bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_backup_progress';
COMMENT ON FUNCTION pgquorum_internal.fusion_backup_progress() IS 'row of system.fusion_backup_progress';
REVOKE ALL ON FUNCTION pgquorum_internal.fusion_backup_progress() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_backup_progress() TO pgquorum_monitor;
CREATE VIEW system.fusion_backup_progress AS SELECT * FROM pgquorum_internal.fusion_backup_progress();
COMMENT ON VIEW system.fusion_backup_progress IS 'the call of system.fusion_backup() that is running, and how far it is; no row when there is none';
REVOKE ALL ON system.fusion_backup_progress FROM PUBLIC;
GRANT SELECT ON system.fusion_backup_progress TO pgquorum_monitor;
