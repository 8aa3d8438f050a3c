-- Settings of the cluster: ALTER SYSTEM SET changes them on every node at once, on whichever member it runs.

CREATE FUNCTION pgquorum_internal.settings(
  OUT name text, OUT value text, OUT unit text, OUT default_value text, OUT allowed text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_settings';
COMMENT ON FUNCTION pgquorum_internal.settings() IS 'settings of the cluster as this node has applied them';

CREATE VIEW system.cluster_settings AS
SELECT name, value, unit, default_value, value <> default_value AS changed, allowed
FROM pgquorum_internal.settings();
COMMENT ON VIEW system.cluster_settings IS 'settings of the cluster, the same on every node; empty on a standalone server';
COMMENT ON COLUMN system.cluster_settings.value IS 'in the unit of the next column';
COMMENT ON COLUMN system.cluster_settings.unit IS 'ms or B (bytes); NULL for numbers and words';
COMMENT ON COLUMN system.cluster_settings.allowed IS 'range, or the words that may be set';

REVOKE ALL ON FUNCTION pgquorum_internal.settings() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.settings() TO pgquorum_monitor;
REVOKE ALL ON system.cluster_settings FROM PUBLIC;
GRANT SELECT ON system.cluster_settings TO pgquorum_monitor;

-- PostgreSQL's own parameters, for all data nodes at once.

CREATE FUNCTION system.set_parameter(name text, value text)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_set_parameter';
COMMENT ON FUNCTION system.set_parameter(text, text) IS 'sets a PostgreSQL parameter on every data node and reloads their configuration';

CREATE FUNCTION system.reset_parameter(name text)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_reset_parameter';
COMMENT ON FUNCTION system.reset_parameter(text) IS 'removes a value of system.set_parameter(), so that each node''s own configuration applies';

CREATE FUNCTION pgquorum_internal.allow_lower_limits(node text)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION pgquorum_internal.allow_lower_limits(text) IS
  'lets the next start of a standby use max_connections and its like below the primary''s values, for a switchover to it';

REVOKE ALL ON FUNCTION system.set_parameter(text, text), system.reset_parameter(text),
  pgquorum_internal.allow_lower_limits(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.set_parameter(text, text), system.reset_parameter(text),
  pgquorum_internal.allow_lower_limits(text) TO pgquorum_admin;

CREATE FUNCTION pgquorum_internal.parameters(
  OUT node_id text, OUT name text, OUT cluster_value text, OUT configured_value text, OUT setting text,
  OUT pending_restart boolean, OUT problem text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.parameters() IS 'parameters of the data nodes, by their last reports';

CREATE VIEW system.cluster_parameters AS
SELECT p.node_id, p.name, p.cluster_value, p.configured_value, p.setting, s.unit, p.pending_restart, p.problem
FROM pgquorum_internal.parameters() p LEFT JOIN pg_catalog.pg_settings s ON lower(s.name COLLATE "C") = p.name;
COMMENT ON VIEW system.cluster_parameters IS
  'for each data node: the parameters of system.set_parameter(), those that wait for a restart, and the five that a standby needs at least as high as the primary';
COMMENT ON COLUMN system.cluster_parameters.cluster_value IS 'as given to system.set_parameter(); NULL if it is not set for the cluster';
COMMENT ON COLUMN system.cluster_parameters.configured_value IS 'what the node''s configuration asks for';
COMMENT ON COLUMN system.cluster_parameters.setting IS 'in force on the node, in the unit of the next column; NULL if the node does not answer';
COMMENT ON COLUMN system.cluster_parameters.pending_restart IS 'the configured value comes into force only with a restart';
COMMENT ON COLUMN system.cluster_parameters.problem IS 'why the cluster''s value does not apply on this node';

REVOKE ALL ON FUNCTION pgquorum_internal.parameters() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.parameters() TO pgquorum_monitor;
REVOKE ALL ON system.cluster_parameters FROM PUBLIC;
GRANT SELECT ON system.cluster_parameters TO pgquorum_monitor;
