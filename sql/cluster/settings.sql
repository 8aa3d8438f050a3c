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

CREATE FUNCTION system.allow_lower_limits(node text)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.allow_lower_limits(text) IS
  'lets the next start of a standby use max_connections and its like below the primary''s values, for a switchover to it';

REVOKE ALL ON FUNCTION system.set_parameter(text, text), system.reset_parameter(text),
  system.allow_lower_limits(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.set_parameter(text, text), system.reset_parameter(text),
  system.allow_lower_limits(text) TO pgquorum_admin;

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
COMMENT ON COLUMN system.cluster_parameters.cluster_value IS 'as given to system.set_parameter(); NULL if it is not set for the cluster; secrets are asterisks outside pgquorum_admin';
COMMENT ON COLUMN system.cluster_parameters.configured_value IS 'what the node''s configuration asks for';
COMMENT ON COLUMN system.cluster_parameters.setting IS 'in force on the node, in the unit of the next column; NULL if the node does not answer';
COMMENT ON COLUMN system.cluster_parameters.pending_restart IS 'the configured value comes into force only with a restart';
COMMENT ON COLUMN system.cluster_parameters.problem IS 'why the cluster''s value does not apply on this node';

REVOKE ALL ON FUNCTION pgquorum_internal.parameters() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.parameters() TO pgquorum_monitor;
REVOKE ALL ON system.cluster_parameters FROM PUBLIC;
GRANT SELECT ON system.cluster_parameters TO pgquorum_monitor;

-- Every setting of pgquorum, as it is in force on this node.

CREATE FUNCTION pgquorum_internal.settings_in_effect(
  OUT name text, OUT setting text, OUT unit text, OUT source text, OUT default_value text, OUT allowed text,
  OUT aliases text[], OUT description text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.settings_in_effect() IS 'settings of the cluster, with this node''s values for those that are not set';

CREATE VIEW system.settings AS
WITH shared AS (SELECT * FROM pgquorum_internal.settings_in_effect())
SELECT name, setting, unit, 'cluster' AS scope, source, false AS pending_restart, default_value, allowed, aliases, description
FROM shared
UNION ALL
SELECT s.name, s.setting, s.unit,
       CASE WHEN s.name IN ('pgquorum.wal_sender_buffer_size', 'pgquorum.wal_stream_compression', 'wal_compression') THEN 'cluster'
            WHEN s.context IN ('user', 'superuser') THEN 'session' ELSE 'node' END AS scope,
       CASE WHEN s.source = 'configuration file' AND p.name IS NOT NULL THEN 'cluster'
            WHEN EXISTS (SELECT FROM shared c WHERE c.source = 'cluster' AND substr(s.name, 10) = ANY (c.aliases)) THEN 'cluster'
            ELSE s.source END AS source,
       s.pending_restart, s.boot_val,
       coalesce(array_to_string(s.enumvals, ', '), s.min_val || ' to ' || s.max_val,
                CASE s.vartype WHEN 'bool' THEN 'on, off' ELSE 'any text' END) AS allowed,
       '{}'::text[] AS aliases, s.short_desc
FROM pg_catalog.pg_settings s
LEFT JOIN pgquorum_internal.parameters() p
  ON p.name = s.name AND p.node_id = current_setting('node_id', true) AND p.cluster_value IS NOT NULL AND p.problem IS NULL
WHERE (s.name LIKE 'pgquorum.%' AND s.name NOT IN (SELECT c.name FROM shared c)) OR s.name = 'wal_compression';
COMMENT ON VIEW system.settings IS 'every setting of pgquorum as it is in force on this node, and where its value comes from';
COMMENT ON COLUMN system.settings.setting IS 'in the unit of the next column; ******** for a secret';
COMMENT ON COLUMN system.settings.scope IS 'what ALTER SYSTEM or SET changes: cluster, node or session';
COMMENT ON COLUMN system.settings.source IS 'cluster, default, the setting that decides while this one is not set, or a source of pg_settings';
COMMENT ON COLUMN system.settings.pending_restart IS 'this node has read another value, which needs a restart';
COMMENT ON COLUMN system.settings.aliases IS 'other names of a cluster setting';

REVOKE ALL ON FUNCTION pgquorum_internal.settings_in_effect() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.settings_in_effect() TO pgquorum_monitor;
REVOKE ALL ON system.settings FROM PUBLIC;
GRANT SELECT ON system.settings TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.send_buffers(OUT pid integer, OUT buffer_bytes bigint, OUT wal_bytes bigint, OUT sent_bytes bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_send_buffers';
COMMENT ON FUNCTION pgquorum_internal.send_buffers() IS 'send buffer sizes that the WAL senders of this node have set';

CREATE VIEW system.wal_sender_buffers AS
SELECT r.pid, r.application_name, b.buffer_bytes, b.wal_bytes, b.sent_bytes
FROM pg_catalog.pg_stat_replication r LEFT JOIN pgquorum_internal.send_buffers() b USING (pid);
COMMENT ON VIEW system.wal_sender_buffers IS 'the effect of wal_sender_buffer_size and wal_stream_compression on each WAL sender of this node';
COMMENT ON COLUMN system.wal_sender_buffers.buffer_bytes IS 'size of the socket''s send buffer; NULL while the kernel tunes it';
COMMENT ON COLUMN system.wal_sender_buffers.wal_bytes IS 'of this connection''s messages with WAL; NULL if its client cannot decompress';
COMMENT ON COLUMN system.wal_sender_buffers.sent_bytes IS 'what compression has left of them';

REVOKE ALL ON FUNCTION pgquorum_internal.send_buffers() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.send_buffers() TO pgquorum_monitor;
REVOKE ALL ON system.wal_sender_buffers FROM PUBLIC;
GRANT SELECT ON system.wal_sender_buffers TO pgquorum_monitor;
