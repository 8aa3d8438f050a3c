-- Fusion tables in the backup repository (docs/design/0052-fusion-archive.md).

CREATE FUNCTION pgquorum_internal.fusion_cut()
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_fusion_cut';
COMMENT ON FUNCTION pgquorum_internal.fusion_cut() IS 'waits until the WAL has the redo of all fusion commits so far';

CREATE FUNCTION pgquorum_internal.fusion_stage()
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_fusion_stage';
COMMENT ON FUNCTION pgquorum_internal.fusion_stage() IS 'copies the fusion storage into the data directory until the session ends';

CREATE FUNCTION pgquorum_internal.fusion_backup_start(label text, fast boolean DEFAULT false, OUT lsn pg_lsn)
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.fusion_cut();  -- the first chain begins before the first backup
  lsn := pg_backup_start(label, fast);
  PERFORM pgquorum_internal.fusion_stage();
END
$$;
COMMENT ON FUNCTION pgquorum_internal.fusion_backup_start(text, boolean) IS 'stands in for pg_backup_start() in a backup job';

-- The later end makes pgBackRest keep the WAL up to the cut as long as the backup.
CREATE FUNCTION pgquorum_internal.fusion_backup_stop(
  wait_for_archive boolean DEFAULT true, OUT lsn pg_lsn, OUT labelfile text, OUT spcmapfile text)
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  SELECT * INTO lsn, labelfile, spcmapfile FROM pg_backup_stop(wait_for_archive);
  PERFORM pgquorum_internal.fusion_cut();
  lsn := pg_current_wal_flush_lsn();
  PERFORM pg_switch_wal();
END
$$;
COMMENT ON FUNCTION pgquorum_internal.fusion_backup_stop(boolean) IS 'stands in for pg_backup_stop() in a backup job';

REVOKE ALL ON FUNCTION pgquorum_internal.fusion_cut(), pgquorum_internal.fusion_stage(),
  pgquorum_internal.fusion_backup_start(text, boolean), pgquorum_internal.fusion_backup_stop(boolean) FROM PUBLIC;
