-- What to do while there is no primary.

CREATE FUNCTION pgquorum_internal.way_out(OUT step integer, OUT problem text, OUT action text, OUT command text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.way_out() IS 'rows of system.way_out';
REVOKE ALL ON FUNCTION pgquorum_internal.way_out() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.way_out() TO pgquorum_monitor;

CREATE VIEW system.way_out AS SELECT step, problem, action, command FROM pgquorum_internal.way_out();
COMMENT ON VIEW system.way_out IS 'the steps that lead to a primary and lose no commit; empty while one serves';
COMMENT ON COLUMN system.way_out.command IS 'for a shell; NULL if the action has none';
REVOKE ALL ON system.way_out FROM PUBLIC;
GRANT SELECT ON system.way_out TO pgquorum_monitor;
