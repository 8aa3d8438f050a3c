-- How the nodes' configurations differ, and one pg_hba.conf for all of them.

CREATE FUNCTION pgquorum_internal.configuration_drift(
  OUT kind text, OUT name text, OUT node_id text, OUT variant text, OUT value text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_configuration_drift';
COMMENT ON FUNCTION pgquorum_internal.configuration_drift() IS 'rows of system.configuration_drift';
REVOKE ALL ON FUNCTION pgquorum_internal.configuration_drift() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.configuration_drift() TO pgquorum_monitor;

CREATE VIEW system.configuration_drift AS
SELECT d.kind, d.name, d.node_id, d.variant::integer AS variant, d.value, s.unit
FROM pgquorum_internal.configuration_drift() d LEFT JOIN pg_catalog.pg_settings s ON lower(s.name COLLATE "C") = d.name
ORDER BY d.kind, d.name, d.node_id;
COMMENT ON VIEW system.configuration_drift IS
  'where the data nodes differ in parameters, pg_hba.conf or pg_ident.conf: a row for each difference and node; empty if they agree';
COMMENT ON COLUMN system.configuration_drift.kind IS 'parameter, pg_hba.conf, pg_ident.conf, or unknown for a node that could not be asked';
COMMENT ON COLUMN system.configuration_drift.name IS 'the parameter, or the first rule that differs, not counting those of pgquorum';
COMMENT ON COLUMN system.configuration_drift.variant IS 'nodes with the same number agree';
COMMENT ON COLUMN system.configuration_drift.value IS
  'the value in force, the rules that differ (for superusers), or why the node could not be asked; NULL if it has none; secrets are asterisks';
REVOKE ALL ON system.configuration_drift FROM PUBLIC;
GRANT SELECT ON system.configuration_drift TO pgquorum_monitor;

CREATE FUNCTION system.set_hba(content text, skip_down boolean DEFAULT false, dry_run boolean DEFAULT false)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_set_hba';
COMMENT ON FUNCTION system.set_hba(text, boolean, boolean) IS
  'has every data node check a pg_hba.conf, and then install and reload it';
REVOKE ALL ON FUNCTION system.set_hba(text, boolean, boolean) FROM PUBLIC;
