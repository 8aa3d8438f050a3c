CREATE FUNCTION system.fusion_backup(directory text, OUT "position" pg_lsn, OUT bytes bigint, OUT pages bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_backup';
COMMENT ON FUNCTION system.fusion_backup(text) IS 'copies data directory and fusion storage, as they are at one moment, into a new or empty directory of the server; sessions go on meanwhile. position: that moment; pages: of fusion tables, each verified';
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
