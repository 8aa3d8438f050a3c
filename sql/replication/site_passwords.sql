-- Multi-master: the connection strings of sites may contain passwords, which must reach no server log and no reader.

-- pg_read_all_data reads every table, including pg_statistic and TOAST tables, but does not bypass row-level security.
ALTER TABLE pgquorum_internal.replication_site ENABLE ROW LEVEL SECURITY,
  ALTER conninfo SET STATISTICS 0, ALTER parent_conninfo SET STATISTICS 0,
  ALTER conninfo SET STORAGE MAIN, ALTER parent_conninfo SET STORAGE MAIN;

CREATE FUNCTION pgquorum_internal.ask_site_privately(conninfo text, statement text, VARIADIC parameters text[]) RETURNS text
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_ask_site';
COMMENT ON FUNCTION pgquorum_internal.ask_site_privately(text, text, text[]) IS 'ask_site() with parameters that the other site does not log';

-- Keeps the caller's statement, and the values in it, out of the server log for the rest of the transaction, as far as it is not
-- there yet. Only a superuser can.
CREATE FUNCTION pgquorum_internal.hide_statement() RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT count(set_config(name, value, true))
  FROM (VALUES ('log_min_error_statement', 'panic'), ('debug_print_parse', 'off'), ('debug_print_plan', 'off'),
               ('debug_print_rewritten', 'off')) s(name, value)
  WHERE (SELECT rolsuper FROM pg_roles WHERE rolname = current_user)
$$;

-- For the history of schema changes. Quoting has too many forms to find a password's end, so the rest of the statement goes.
CREATE FUNCTION pgquorum_internal.without_password(statement text) RETURNS text
LANGUAGE plpgsql IMMUTABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN regexp_replace(statement, '\m(password)(\s*(=|(e|u&)?''|\$|/\*|--)).*', '\1 (omitted)', 'i');
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.ask_site_privately(text, text, text[]), pgquorum_internal.hide_statement(),
  pgquorum_internal.without_password(text) FROM PUBLIC;
