-- A pair of clusters: a primary one and its standby cluster.

CREATE FUNCTION system.dr_token(lifetime interval DEFAULT '1 hour')
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.dr_token(interval) IS
  'a one-time token with which pgquorum dr init sets up a standby cluster';

CREATE FUNCTION system.dr_switchover(cluster text DEFAULT NULL, timeout interval DEFAULT '120 seconds', dry_run boolean DEFAULT false)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.dr_switchover(text, interval, boolean) IS
  'makes the standby cluster (NULL: this one) the primary, without loss; on the old primary it returns NULL, and the session ends';

CREATE FUNCTION system.dr_promote(force boolean DEFAULT false, timeout interval DEFAULT '120 seconds', dry_run boolean DEFAULT false,
                                  unreachable_for interval DEFAULT NULL)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.dr_promote(boolean, interval, boolean, interval) IS
  'makes this cluster the primary: by a switchover while the other takes writes, and otherwise only with force; '
  'with unreachable_for, only after so long a silence of the other';

CREATE FUNCTION system.dr_reinstate(dry_run boolean DEFAULT false)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.dr_reinstate(boolean) IS
  'makes a deposed cluster the standby cluster; it gives up the commits that the promoted one lacks';

CREATE FUNCTION system.dr_resume(confirm boolean DEFAULT false, timeout interval DEFAULT '120 seconds')
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.dr_resume(boolean, interval) IS
  'lets the primary cluster write again after an outage, although its standby cluster does not answer';

CREATE FUNCTION system.dr_detach(dry_run boolean DEFAULT false)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.dr_detach(boolean) IS
  'ends the pair: the primary cluster forgets the other one';

CREATE FUNCTION pgquorum_internal.dr_status(
  OUT cluster text, OUT role text, OUT term bigint, OUT partner text, OUT partner_role text, OUT primary_node text,
  OUT switching boolean, OUT lag_ms bigint, OUT lag_bytes bigint, OUT last_contact timestamptz, OUT last_failure text,
  OUT problem text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.dr_status() IS 'the row of system.dr_status';

CREATE VIEW system.dr_status AS
  SELECT cluster, role, term, partner, partner_role, primary_node, switching, lag_ms, lag_bytes, last_contact, last_failure,
         problem, pg_catalog.pg_last_xact_replay_timestamp()::timestamptz AS last_replayed_commit
  FROM pgquorum_internal.dr_status();
COMMENT ON VIEW system.dr_status IS 'the pair of clusters as this node sees it; no row outside a pair';
COMMENT ON COLUMN system.dr_status.role IS 'primary, standby, demoted (has offered its role) or deposed (has met a later primary)';
COMMENT ON COLUMN system.dr_status.term IS 'rises whenever the primary role is offered or taken';
COMMENT ON COLUMN system.dr_status.partner_role IS 'NULL unless its Raft leader answers';
COMMENT ON COLUMN system.dr_status.primary_node IS 'CLUSTER/NODE; NULL unless it takes writes';
COMMENT ON COLUMN system.dr_status.lag_ms IS 'age of the oldest WAL that every node of the standby cluster may lack';
COMMENT ON COLUMN system.dr_status.lag_bytes IS 'WAL that is known to be missing there';
COMMENT ON COLUMN system.dr_status.last_failure IS 'why the last switchover left the roles as they were';
COMMENT ON COLUMN system.dr_status.last_replayed_commit IS 'on this node';

REVOKE ALL ON FUNCTION system.dr_token(interval), system.dr_switchover(text, interval, boolean),
  system.dr_promote(boolean, interval, boolean, interval), system.dr_reinstate(boolean), system.dr_resume(boolean, interval),
  system.dr_detach(boolean), pgquorum_internal.dr_status() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.dr_token(interval), system.dr_promote(boolean, interval, boolean, interval), system.dr_reinstate(boolean),
  system.dr_resume(boolean, interval), system.dr_detach(boolean) TO pgquorum_admin;
GRANT EXECUTE ON FUNCTION system.dr_switchover(text, interval, boolean) TO pgquorum_operator;
GRANT EXECUTE ON FUNCTION pgquorum_internal.dr_status() TO pgquorum_monitor;
REVOKE ALL ON system.dr_status FROM PUBLIC;
GRANT SELECT ON system.dr_status TO pgquorum_monitor;
