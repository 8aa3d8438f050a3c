-- Ports of pgquorum that another program has.

CREATE FUNCTION pgquorum_internal.taken_ports(OUT node_id text, OUT problem text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.taken_ports() IS 'rows of system.taken_ports';
REVOKE ALL ON FUNCTION pgquorum_internal.taken_ports() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.taken_ports() TO pgquorum_monitor;

CREATE VIEW system.taken_ports AS SELECT node_id, problem FROM pgquorum_internal.taken_ports();
COMMENT ON VIEW system.taken_ports IS 'the nodes whose HTTP, router, fusion or backup port another program has';
COMMENT ON COLUMN system.taken_ports.problem IS 'names the ports and their settings';
REVOKE ALL ON system.taken_ports FROM PUBLIC;
GRANT SELECT ON system.taken_ports TO pgquorum_monitor;
