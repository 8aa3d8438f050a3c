-- Backups: a stanza that pgBackRest alone has made, and a second repository.

CREATE FUNCTION pgquorum_internal.backup_repositories(OUT number integer, OUT repository text, OUT encrypted boolean)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.backup_repositories() IS 'the repositories as this node has applied them';
CREATE VIEW system.backup_repositories AS SELECT number, repository, encrypted FROM pgquorum_internal.backup_repositories();
COMMENT ON VIEW system.backup_repositories IS 'where WAL and backups go';
COMMENT ON COLUMN system.backup_repositories.number IS '1: the one that system.backups and flashback read; 2: the second one';

-- The audit log hides the argument url, which may hold a key by mistake.
CREATE FUNCTION pgquorum_internal.adopt_repository(url text, stanza text, encrypt boolean, timeout interval)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION pgquorum_internal.adopt_repository(text, text, boolean, interval) IS 'has the data nodes check a stanza, and adopts it';

CREATE FUNCTION system.adopt_repository(repository text, stanza text, encrypt boolean DEFAULT false, timeout interval DEFAULT '3 minutes')
RETURNS text LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.check_repository_choice();
  PERFORM pgquorum_internal.adopt_repository(repository, stanza, encrypt, timeout);
  RETURN system.configure_backup(repository, encrypt, timeout);
END
$$;
COMMENT ON FUNCTION system.adopt_repository(text, text, boolean, interval) IS
  'like system.configure_backup(), but continues the stanza in which pgBackRest has backed up this server so far';

CREATE FUNCTION pgquorum_internal.configure_second_repository(url text, encrypt boolean, timeout interval)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION pgquorum_internal.configure_second_repository(text, boolean, interval) IS
  'has the data nodes check a second repository, and adds it';

CREATE FUNCTION system.configure_second_repository(repository text, encrypt boolean DEFAULT false, timeout interval DEFAULT '3 minutes')
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  former CONSTANT text := (SELECT r.repository FROM system.backup_repositories r WHERE number = 2);
BEGIN
  PERFORM pgquorum_internal.check_repository_choice();
  PERFORM pgquorum_internal.configure_second_repository(repository, encrypt, timeout);
  PERFORM pgquorum_internal.configure_group_backups(2, former, repository, encrypt, timeout);
END
$$;
COMMENT ON FUNCTION system.configure_second_repository(text, boolean, interval) IS
  'also stores all WAL and backups in this directory or S3 bucket; NULL ends that';

REVOKE ALL ON FUNCTION pgquorum_internal.backup_repositories(), pgquorum_internal.adopt_repository(text, text, boolean, interval),
  system.adopt_repository(text, text, boolean, interval), pgquorum_internal.configure_second_repository(text, boolean, interval),
  system.configure_second_repository(text, boolean, interval) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.backup_repositories() TO pgquorum_monitor;
REVOKE ALL ON system.backup_repositories FROM PUBLIC;
GRANT SELECT ON system.backup_repositories TO pgquorum_monitor;
