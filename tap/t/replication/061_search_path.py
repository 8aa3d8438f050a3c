#!/usr/bin/python3
"""Functions on replicated tables find objects without a schema, but never those of other roles. Settings change no row."""
from psycopg2.errors import UndefinedObject

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import major_version
from pgquorum_tap.sites import GROUP, Sites

APP = "SET ROLE app;"
FUNCTIONS = f"""{APP}
CREATE FUNCTION tidy(text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT lower(trim($1))';
CREATE FUNCTION sort_key(text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT tidy($1)';
CREATE FUNCTION is_mail(text) RETURNS boolean IMMUTABLE LANGUAGE plpgsql AS $$BEGIN RETURN tidy($1) LIKE '%@%'; END$$;
CREATE DOMAIN mail AS text CHECK (is_mail(VALUE));
CREATE TABLE audit (what text);
CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO audit VALUES (TG_OP); RETURN NULL; END'"""
# One kind of code each: none may depend on another to get the path.
TABLES = {"checked": "mail text CHECK (is_mail(mail)))", "typed": "mail mail)",
          "computed": "mail text, sorted text GENERATED ALWAYS AS (sort_key(mail)) STORED)",
          "indexed": "mail text); CREATE INDEX ON indexed (sort_key(mail))",
          "audited": "mail text); CREATE TRIGGER note AFTER INSERT ON audited FOR EACH ROW EXECUTE FUNCTION note();"
                     " ALTER TABLE audited ENABLE ALWAYS TRIGGER note"}
if major_version() >= 17:  # it builds indexes with a fixed search_path
    del TABLES["indexed"]
LETTERS = "SELECT message, detail FROM system.replication_dead_letters"


def one_site_and_a_server(test):
    sites = test.cluster(Sites, own_roles=True, settings={"max_prepared_transactions": 10})
    for node in sites.names():
        sites.at(node, "ALTER DATABASE postgres OWNER TO postgres;"
                       "CREATE ROLE app; CREATE ROLE other; GRANT CREATE ON SCHEMA public TO app;"
                       " CREATE SCHEMA shop AUTHORIZATION app; CREATE SCHEMA tools AUTHORIZATION app")
        sites.at(node, FUNCTIONS)
    sites.at("node1", f"SELECT system.create_replication_group('{GROUP}')")
    return sites


def rows_are_copied_applied_and_compared(_test, sites):
    for table, rest in TABLES.items():
        sites.replicate(f"{APP} CREATE TABLE {table} (id int PRIMARY KEY, {rest}", table)
        sites.at("node1", f"INSERT INTO {table} VALUES (1, 'a@example.org')")
    sites.at("node2", f"SELECT system.join_replication_group('{GROUP}', '{sites.address('node1')}', '{sites.address('node2')}')")
    sites.await_value("node2", "SELECT bool_and(captured) FROM system.replicated_tables", True)
    for table in TABLES:
        sites.at("node1", f"INSERT INTO {table} VALUES (2, 'b@example.org')")
    sites.settle(*TABLES)
    assert sites.at("node2", "TABLE audit")
    assert sites.at("node1", f"SELECT * FROM system.verify_convergence('{GROUP}')") == []


def the_path_has_the_owners_default_and_the_tables_schema(_test, sites):
    sites.at("node2", "ALTER ROLE app SET search_path = tools")
    sites.replicate(f"""{APP} SET search_path = shop, tools;
        CREATE FUNCTION tools.limit_of() RETURNS int LANGUAGE sql AS 'SELECT 10';
        CREATE FUNCTION margin() RETURNS int LANGUAGE sql AS 'SELECT 1';
        CREATE FUNCTION fits(int) RETURNS boolean LANGUAGE plpgsql AS 'BEGIN RETURN $1 + margin() < limit_of(); END';
        CREATE TABLE stock (id int PRIMARY KEY CHECK (fits(id)))""", "shop.stock")
    sites.at("node1", "SET search_path = shop, tools; INSERT INTO stock VALUES (1)")
    sites.settle("shop.stock")


def a_conflict_function_finds_its_helpers(_test, sites):
    for node in sites.names():
        sites.at(node, f"""{APP} CREATE TABLE merged (id int PRIMARY KEY, v text);
            CREATE FUNCTION merge(merged, older merged, newer merged, int, timestamptz, int, timestamptz) RETURNS merged
            IMMUTABLE LANGUAGE sql AS 'SELECT ROW(newer.id, tidy(older.v || newer.v))::merged'""")
    sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', 'merged', 'custom', conflict_function => 'merge')")
    sites.cut()
    for node, value in (("node1", "A"), ("node2", "B")):
        sites.at(node, f"INSERT INTO merged VALUES (1, '{value}')")
    sites.heal()
    sites.settle("merged")
    assert sites.at("node1", "TABLE merged") == [(1, "ab")]


def a_schema_that_others_can_write_needs_approval(_test, sites):
    sites.at("node2", "GRANT CREATE ON SCHEMA public TO other")
    sites.at("node1", "INSERT INTO checked VALUES (3, 'c@example.org')")
    sites.settle()
    (message, detail), = sites.at("node2", LETTERS)
    assert "tidy" in message and 'Schema "public"' in detail and "pgquorum.replication_search_path" in detail, detail
    sites.at("node2", "ALTER SYSTEM SET pgquorum.replication_search_path = public")
    sites.at("node2", "SELECT pg_reload_conf()")
    retry = "SELECT system.retry_dead_letter(id) FROM system.replication_dead_letters;"
    # An earlier retry may remove the letter while this one is asked for.
    wait_for(lambda: sites.value(f"{retry} SELECT count(*) FROM checked", node="node2") == 3, "the letter is applied",
             errors=UndefinedObject)
    sites.at("node2", "ALTER SYSTEM RESET pgquorum.replication_search_path")


def the_databases_owner_cannot_redirect_a_superusers_code(_test, sites):
    sites.replicate("CREATE FUNCTION path() RETURNS trigger LANGUAGE plpgsql AS"
                    " $$BEGIN NEW.seen := current_setting('search_path'); RETURN NEW; END$$;"
                    " CREATE TABLE trusted (id int PRIMARY KEY, seen text);"
                    " CREATE TRIGGER path BEFORE INSERT ON trusted FOR EACH ROW EXECUTE FUNCTION path();"
                    " ALTER TABLE trusted ENABLE REPLICA TRIGGER path", "trusted")
    sites.at("node2", "SELECT pg_reload_conf(); ALTER DATABASE postgres OWNER TO app;"
                      " REVOKE CREATE ON SCHEMA public FROM app, other")
    sites.at("node2", f"{APP} ALTER DATABASE postgres SET search_path = shop, pg_catalog, public")
    sites.at("node1", "INSERT INTO trusted VALUES (1)")
    sites.await_value("node2", "SELECT seen FROM public.trusted", "pg_catalog, pg_temp")
    sites.at("node2", "ALTER DATABASE postgres RESET search_path")


def the_servers_and_the_writers_settings_change_no_row(_test, sites):
    columns = "id int PRIMARY KEY, day date, at timestamptz, span interval, f float8, b bytea, list text[], x xml, r regclass"
    for node in sites.names():
        sites.at(node, f"CREATE TABLE kinds ({columns}); CREATE TABLE by_column ({columns})")
    sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', 'kinds')")
    sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', 'by_column', column_level => true)")
    settings = {"node1": {"datestyle": "SQL, DMY", "timezone": "Asia/Kolkata", "intervalstyle": "sql_standard",
                          "extra_float_digits": "-5", "bytea_output": "escape", "client_encoding": "LATIN1"},
                "node2": {"datestyle": "Postgres, MDY", "timezone": "America/Chicago", "array_nulls": "off",
                          "xmloption": "document", "default_transaction_read_only": "on"}}
    for node, values in settings.items():
        for name, value in values.items():
            sites.at(node, f"ALTER SYSTEM SET {name} = '{value}'")
        sites.stop(node)
        sites.start(node)
    row = ("1, '2025-02-01'::date, '2025-02-01 10:00+00'::timestamptz, make_interval(days => -1, hours => -2), 0.1::float8 + 0.2,"
           " '\\x00ff'::bytea, ARRAY[NULL, chr(8364)], XMLPARSE(CONTENT 'a<b/>'), 'shop.stock'::regclass")
    for table in ("kinds", "by_column"):
        sites.at("node1", f"SET search_path = shop, public; INSERT INTO {table} VALUES ({row})")
        sites.await_value("node2", f"SELECT t::text = ROW({row})::text FROM {table} t", True)


main(rows_are_copied_applied_and_compared, the_path_has_the_owners_default_and_the_tables_schema,
     a_conflict_function_finds_its_helpers, a_schema_that_others_can_write_needs_approval,
     the_databases_owner_cannot_redirect_a_superusers_code, the_servers_and_the_writers_settings_change_no_row,
     shared=one_site_and_a_server)
