-- Backups: the repository, jobs and restore points.

CREATE FUNCTION pgquorum_internal.backup_status(
  OUT repository text, OUT stanza text, OUT encrypted boolean, OUT status text, OUT last_backup timestamptz,
  OUT archived_lsn pg_lsn, OUT last_archived_time timestamptz, OUT pending_jobs integer, OUT problem text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.backup_status() IS 'the repository and its state as this node has applied them';
CREATE VIEW system.backup_status AS
SELECT repository, stanza, encrypted, status, last_backup, archived_lsn, last_archived_time, pending_jobs, problem
FROM pgquorum_internal.backup_status();
COMMENT ON VIEW system.backup_status IS 'one row once system.configure_backup() has succeeded';
COMMENT ON COLUMN system.backup_status.stanza IS 'this cluster''s name in the repository';
COMMENT ON COLUMN system.backup_status.status IS 'starting: the first backup has not ended; ok; failing';
COMMENT ON COLUMN system.backup_status.last_backup IS 'when the newest backup that can be restored ended';

CREATE FUNCTION pgquorum_internal.backups(
  OUT label text, OUT kind text, OUT parent text, OUT started_at timestamptz, OUT finished_at timestamptz, OUT timeline bigint,
  OUT start_lsn pg_lsn, OUT stop_lsn pg_lsn, OUT database_bytes bigint, OUT stored_bytes bigint, OUT restorable boolean,
  OUT verified_at timestamptz)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.backups() IS 'the backups as the last job has found them';
CREATE VIEW system.backups AS
SELECT label, kind, parent, started_at, finished_at, timeline, start_lsn, stop_lsn, database_bytes, stored_bytes, restorable,
       verified_at
FROM pgquorum_internal.backups();
COMMENT ON VIEW system.backups IS 'the newest 1000 backups in the repository, as the last job has found them';
COMMENT ON COLUMN system.backups.stored_bytes IS 'what it adds to the repository';
COMMENT ON COLUMN system.backups.restorable IS 'false if its WAL is missing, or a failover has abandoned it';
COMMENT ON COLUMN system.backups.verified_at IS 'when a restore of it last passed all checks';

CREATE FUNCTION pgquorum_internal.backup_jobs(
  OUT job_id bigint, OUT kind text, OUT state text, OUT requested_by text, OUT node_id text, OUT attempts integer,
  OUT queued_at timestamptz, OUT started_at timestamptz, OUT finished_at timestamptz, OUT phase text, OUT percent integer,
  OUT label text, OUT error text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.backup_jobs() IS 'the backup jobs as this node has applied them';
CREATE VIEW system.backup_jobs AS
SELECT job_id, kind, state, requested_by, node_id, attempts, queued_at, started_at, finished_at, phase, percent, label, error
FROM pgquorum_internal.backup_jobs();
COMMENT ON VIEW system.backup_jobs IS 'the last 50 backups and verifications; they run one at a time';
COMMENT ON COLUMN system.backup_jobs.state IS 'queued, running, succeeded, failed or cancelled';
COMMENT ON COLUMN system.backup_jobs.requested_by IS 'NULL: the schedule';
COMMENT ON COLUMN system.backup_jobs.percent IS 'of the phase';

CREATE FUNCTION pgquorum_internal.recovery_windows(
  OUT first_backup text, OUT start_time timestamptz, OUT start_lsn pg_lsn, OUT end_lsn pg_lsn, OUT is_open boolean)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.recovery_windows() IS 'stretches of unbroken WAL that follow a backup';
CREATE VIEW system.recovery_windows AS
SELECT first_backup, start_time, start_lsn, end_lsn, is_open FROM pgquorum_internal.recovery_windows();
COMMENT ON VIEW system.recovery_windows IS 'stretches of the history in which every point can be recovered';
COMMENT ON COLUMN system.recovery_windows.is_open IS 'it grows with the archive';

CREATE FUNCTION pgquorum_internal.restore_points(OUT name text, OUT lsn pg_lsn, OUT created_at timestamptz, OUT pinned boolean)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.restore_points() IS 'the restore points as this node has applied them';
CREATE VIEW system.restore_points AS SELECT name, lsn, created_at, pinned FROM pgquorum_internal.restore_points();
COMMENT ON VIEW system.restore_points IS 'the points of system.create_restore_point() that can still be recovered';
COMMENT ON COLUMN system.restore_points.pinned IS 'retention keeps a backup before it, and all WAL since';

-- The audit log hides an argument of this name, which may hold a key by mistake.
CREATE FUNCTION pgquorum_internal.configure_backup(url text, encrypt boolean, timeout interval)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION pgquorum_internal.configure_backup(text, boolean, interval) IS 'has the data nodes check a repository, and adopts it';

CREATE FUNCTION pgquorum_internal.check_repository_choice()
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) THEN
    RAISE EXCEPTION 'must be superuser to choose the backup repository' USING ERRCODE = 'insufficient_privilege',
      DETAIL = 'Whoever chooses it can read all data.';
  END IF;
  IF current_database() <> 'postgres' OR (pg_is_in_recovery() AND NOT EXISTS (SELECT FROM system.dr_status WHERE role <> 'primary')) THEN
    RAISE EXCEPTION 'backups are configured on the primary, in database "postgres"'
      USING ERRCODE = 'object_not_in_prerequisite_state', HINT = 'system.cluster_health names the primary.';
  END IF;
END
$$;
COMMENT ON FUNCTION pgquorum_internal.check_repository_choice() IS 'raises unless this session may choose a backup repository';
REVOKE ALL ON FUNCTION pgquorum_internal.check_repository_choice() FROM PUBLIC;

CREATE FUNCTION system.configure_backup(repository text, encrypt boolean DEFAULT NULL, timeout interval DEFAULT '3 minutes')
RETURNS text LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  stanza text;
  former CONSTANT text := (SELECT s.repository FROM system.backup_status s);
BEGIN
  PERFORM pgquorum_internal.check_repository_choice();
  -- Only an explicit false ends encryption. A restore or an upgrade of encrypted backups leaves that file.
  IF encrypt IS NULL THEN
    encrypt := coalesce((SELECT s.encrypted FROM system.backup_status s), (pg_stat_file('pgquorum.encrypted', true)).size IS NOT NULL);
    IF encrypt THEN
      RAISE NOTICE 'the backups will be encrypted, as the earlier ones were' USING HINT = 'For plain backups, give encrypt => false.';
    END IF;
  END IF;
  stanza := pgquorum_internal.configure_backup(repository, encrypt, timeout);
  -- A standby cluster gets the privileges from the primary one. It needs the timeout once it is promoted.
  IF pg_is_in_recovery() THEN
    PERFORM system.set_parameter('archive_timeout', '50s') WHERE current_setting('archive_timeout') = '0';
    RETURN stanza;
  END IF;
  -- What pgBackRest calls. The role can already read every file.
  GRANT EXECUTE ON FUNCTION pg_backup_start(text, boolean), pg_backup_stop(boolean),
    pgquorum_internal.fusion_backup_start(text, boolean), pgquorum_internal.fusion_backup_stop(boolean) TO pgquorum_replicator;
  GRANT pg_read_all_settings, pg_checkpoint TO pgquorum_replicator;
  IF current_setting('archive_timeout') = '0' THEN
    PERFORM system.set_parameter('archive_timeout', '50s');
  END IF;
  PERFORM pgquorum_internal.configure_group_backups(1, former, repository, encrypt, timeout);
  PERFORM pgquorum_internal.configure_group_backups(2, NULL, r.repository, r.encrypted, timeout) FROM system.backup_repositories r WHERE number = 2;
  RETURN stanza;
END
$$;
COMMENT ON FUNCTION system.configure_backup(text, boolean, interval) IS
  'starts WAL archiving and scheduled backups into a directory or S3 bucket; returns the cluster''s name in it';

CREATE FUNCTION system.disable_backup()
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.disable_backup() IS 'ends archiving and backups; the repository stays as it is';

CREATE FUNCTION pgquorum_internal.queue_backup_job(kind text, label text)
RETURNS bigint LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION pgquorum_internal.queue_backup_job(text, text) IS 'adds a job; 40001 if another has just taken its id';

CREATE FUNCTION pgquorum_internal.add_backup_job(kind text, label text)
RETURNS bigint LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  LOOP
    BEGIN
      RETURN pgquorum_internal.queue_backup_job(kind, label);
    EXCEPTION WHEN serialization_failure THEN
      PERFORM pg_sleep(0.01);
    END;
  END LOOP;
END
$$;
COMMENT ON FUNCTION pgquorum_internal.add_backup_job(text, text) IS 'adds a job under the next free id';

CREATE FUNCTION system.backup(kind text DEFAULT 'incremental')
RETURNS bigint LANGUAGE sql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$ SELECT pgquorum_internal.add_backup_job(kind, NULL) $$;
COMMENT ON FUNCTION system.backup(text) IS 'queues a full, differential or incremental backup; returns the job''s id';

CREATE FUNCTION system.verify_backup(label text DEFAULT NULL, level text DEFAULT 'restore')
RETURNS bigint LANGUAGE sql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$ SELECT pgquorum_internal.add_backup_job('verify ' || level, label) $$;
COMMENT ON FUNCTION system.verify_backup(text, text) IS
  'queues a test restore of a backup (NULL: the newest) or, with the level standard, a check of all checksums; returns the job''s id';

CREATE FUNCTION system.wait_job(job_id bigint)
RETURNS text LANGUAGE plpgsql VOLATILE STRICT PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  job system.backup_jobs;
BEGIN
  LOOP
    SELECT * INTO job FROM system.backup_jobs j WHERE j.job_id = wait_job.job_id;
    IF NOT FOUND THEN
      RAISE EXCEPTION 'backup job % does not exist', job_id USING ERRCODE = 'undefined_object', HINT = 'See system.backup_jobs.';
    ELSIF job.state = 'succeeded' THEN
      RETURN job.label;
    ELSIF job.state = 'failed' THEN
      RAISE EXCEPTION 'backup job % failed', job_id USING ERRCODE = 'system_error', DETAIL = job.error;
    ELSIF job.state = 'cancelled' THEN
      RAISE EXCEPTION 'backup job % was cancelled', job_id USING ERRCODE = 'object_not_in_prerequisite_state', DETAIL = job.error;
    END IF;
    PERFORM pg_sleep(0.1);
  END LOOP;
END
$$;
COMMENT ON FUNCTION system.wait_job(bigint) IS 'waits for a backup job; returns its backup''s label, or raises its error';

CREATE FUNCTION system.cancel_job(job_id bigint)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.cancel_job(bigint) IS 'ends a backup job that is queued or running';

CREATE FUNCTION pgquorum_internal.record_restore_point(name text, lsn pg_lsn, pinned boolean, dry_run boolean)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION pgquorum_internal.record_restore_point(text, pg_lsn, boolean, boolean) IS 'lists a restore point';

CREATE FUNCTION system.create_restore_point(name text, pinned boolean DEFAULT false)
RETURNS pg_lsn LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  lsn pg_lsn;
BEGIN
  -- First, because a second record of one name would stay in the WAL.
  PERFORM pgquorum_internal.record_restore_point(name, '0/1', pinned, true);
  PERFORM pgquorum_internal.fusion_cut();
  lsn := pgquorum_internal.mark_restore_point(name, pinned);
  PERFORM pg_logical_emit_message(true, 'pgquorum restore point', '');  -- so that the commit awaits the quorum
  PERFORM pgquorum_internal.record_restore_point(name, lsn, pinned, false);
  RETURN lsn;
END
$$;
COMMENT ON FUNCTION system.create_restore_point(text, boolean) IS 'marks this moment in the WAL as the target name:NAME, also at the shard groups of all databases';

CREATE FUNCTION system.drop_restore_point(name text)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.drop_restore_point(text) IS 'removes a restore point from the list, and releases what it has pinned';

REVOKE ALL ON FUNCTION pgquorum_internal.backup_status(), pgquorum_internal.backups(), pgquorum_internal.backup_jobs(),
  pgquorum_internal.recovery_windows(), pgquorum_internal.restore_points(), system.wait_job(bigint) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.backup_status(), pgquorum_internal.backups(), pgquorum_internal.backup_jobs(),
  pgquorum_internal.recovery_windows(), pgquorum_internal.restore_points(), system.wait_job(bigint) TO pgquorum_monitor;
REVOKE ALL ON system.backup_status, system.backups, system.backup_jobs, system.recovery_windows, system.restore_points FROM PUBLIC;
GRANT SELECT ON system.backup_status, system.backups, system.backup_jobs, system.recovery_windows, system.restore_points
  TO pgquorum_monitor;
REVOKE ALL ON FUNCTION pgquorum_internal.configure_backup(text, boolean, interval), pgquorum_internal.queue_backup_job(text, text),
  pgquorum_internal.add_backup_job(text, text), pgquorum_internal.record_restore_point(text, pg_lsn, boolean, boolean),
  system.configure_backup(text, boolean, interval), system.disable_backup(), system.backup(text), system.verify_backup(text, text),
  system.cancel_job(bigint), system.create_restore_point(text, boolean), system.drop_restore_point(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.backup(text), system.verify_backup(text, text), system.cancel_job(bigint),
  system.create_restore_point(text, boolean), system.drop_restore_point(text) TO pgquorum_admin;
