-- Draining, stopping and reinitializing a node.

CREATE FUNCTION system.drain_node(node text, timeout interval DEFAULT '300 seconds', dry_run boolean DEFAULT false)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_drain_node';
COMMENT ON FUNCTION system.drain_node(text, interval, boolean) IS
  'takes a node out of service: moves the primary role away, refuses new clients, and ends the sessions that are left after the timeout';
REVOKE ALL ON FUNCTION system.drain_node(text, interval, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.drain_node(text, interval, boolean) TO pgquorum_operator;

CREATE FUNCTION system.undrain_node(node text, dry_run boolean DEFAULT false)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.undrain_node(text, boolean) IS
  'puts a drained node back in service';
REVOKE ALL ON FUNCTION system.undrain_node(text, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.undrain_node(text, boolean) TO pgquorum_operator;

CREATE FUNCTION pgquorum_internal.drains(OUT node_id text, OUT state text, OUT sessions integer, OUT requested_by text,
    OUT requested_at timestamptz, OUT deadline timestamptz)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.drains() IS 'the rows of system.drains';
REVOKE ALL ON FUNCTION pgquorum_internal.drains() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.drains() TO pgquorum_monitor;

CREATE VIEW system.drains AS SELECT * FROM pgquorum_internal.drains();
COMMENT ON VIEW system.drains IS 'nodes that are drained or being drained';
COMMENT ON COLUMN system.drains.state IS 'switchover, draining, drained or offline';
COMMENT ON COLUMN system.drains.sessions IS 'client sessions that are left; NULL if unknown';
COMMENT ON COLUMN system.drains.deadline IS 'when the remaining sessions are ended';
REVOKE ALL ON system.drains FROM PUBLIC;
GRANT SELECT ON system.drains TO pgquorum_monitor;

CREATE FUNCTION system.stop_node(node text, timeout interval DEFAULT '60 seconds', dry_run boolean DEFAULT false)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.stop_node(text, interval, boolean) IS
  'shuts down the server of a standby, a witness or an observer; refused where writes would stop';
REVOKE ALL ON FUNCTION system.stop_node(text, interval, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.stop_node(text, interval, boolean) TO pgquorum_admin;

CREATE FUNCTION system.reinitialize_node(node text, timeout interval DEFAULT '1 hour', dry_run boolean DEFAULT false)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.reinitialize_node(text, interval, boolean) IS
  'replaces the data of a standby with a new base backup of the primary, and returns when the node serves again';
REVOKE ALL ON FUNCTION system.reinitialize_node(text, interval, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.reinitialize_node(text, interval, boolean) TO pgquorum_admin;

CREATE FUNCTION pgquorum_internal.reinitializations(OUT node_id text, OUT state text, OUT requested_by text,
    OUT requested_at timestamptz, OUT detail text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.reinitializations() IS 'the rows of system.reinitializations';
REVOKE ALL ON FUNCTION pgquorum_internal.reinitializations() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.reinitializations() TO pgquorum_monitor;

CREATE VIEW system.reinitializations AS SELECT * FROM pgquorum_internal.reinitializations();
COMMENT ON VIEW system.reinitializations IS 'the last call of system.reinitialize_node() for each node';
COMMENT ON COLUMN system.reinitializations.state IS 'pending, running, succeeded, failed or missed';
COMMENT ON COLUMN system.reinitializations.detail IS 'why it failed or was missed';
REVOKE ALL ON system.reinitializations FROM PUBLIC;
GRANT SELECT ON system.reinitializations TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.file_repairs(OUT path text, OUT repairs bigint, OUT last_repair_at timestamptz,
    OUT problem text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.file_repairs() IS 'the rows of system.file_repairs';
REVOKE ALL ON FUNCTION pgquorum_internal.file_repairs() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.file_repairs() TO pgquorum_monitor;

CREATE VIEW system.file_repairs AS SELECT * FROM pgquorum_internal.file_repairs();
COMMENT ON VIEW system.file_repairs IS
  'damaged files of this node''s state directory that were rebuilt since its consensus worker started';
COMMENT ON COLUMN system.file_repairs.problem IS 'what was wrong the last time';
REVOKE ALL ON system.file_repairs FROM PUBLIC;
GRANT SELECT ON system.file_repairs TO pgquorum_monitor;
