-- The addresses of pgquorum.virtual_ip.

CREATE FUNCTION pgquorum_internal.virtual_ip(OUT node_id text, OUT state text, OUT problem text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.virtual_ip() IS 'rows of system.virtual_ip';
REVOKE ALL ON FUNCTION pgquorum_internal.virtual_ip() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.virtual_ip() TO pgquorum_monitor;

CREATE VIEW system.virtual_ip AS SELECT node_id, state, problem FROM pgquorum_internal.virtual_ip();
COMMENT ON VIEW system.virtual_ip IS 'the voting data nodes, while pgquorum.virtual_ip is set';
COMMENT ON COLUMN system.virtual_ip.state IS 'holding, ready, failed or unknown';
COMMENT ON COLUMN system.virtual_ip.problem IS 'why the node cannot hold the addresses';
REVOKE ALL ON system.virtual_ip FROM PUBLIC;
GRANT SELECT ON system.virtual_ip TO pgquorum_monitor;
