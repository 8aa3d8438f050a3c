-- For pgquorum doctor.

CREATE FUNCTION pgquorum_internal.taken_ports(OUT node_id text, OUT problem text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.taken_ports() IS 'the nodes that cannot listen on a port because another program has it';
REVOKE ALL ON FUNCTION pgquorum_internal.taken_ports() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.taken_ports() TO pgquorum_monitor;
