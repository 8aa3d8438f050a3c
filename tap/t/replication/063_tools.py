#!/usr/bin/python3
"""What loaders, dumps and newer subscribers do to a site, and what its errors show."""
import contextlib
import io
import subprocess

import psycopg2
from pgquorum_tap import main
from pgquorum_tap.cluster import bindir
from pgquorum_tap.sites import GROUP, Sites

APP = "SET ROLE app;"
VERIFY = f"SELECT * FROM system.verify_convergence('{GROUP}')"
TABLES = f"""{APP}
CREATE TABLE item (id int PRIMARY KEY, v text, n crdt.pn_counter DEFAULT 0);
CREATE TABLE parts (id int PRIMARY KEY) PARTITION BY RANGE (id); CREATE TABLE rest PARTITION OF parts DEFAULT;
CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'fired'; END$$"""


def two_sites(test):
    sites = test.cluster(Sites, own_roles=True, settings={"max_prepared_transactions": 10}).group(doors=False)
    for node in sites.names():
        sites.at(node, "CREATE ROLE app; GRANT CREATE ON SCHEMA public TO app")
        sites.at(node, TABLES)
    for table in ("item", "parts"):
        sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', '{table}')")
    return sites


def alerts(sites, node):
    return sites.at(node, "SET ROLE pgquorum_monitor; SELECT severity, alert, table_name FROM system.replication_alerts"
                          " WHERE alert !~ '^nothing'")


def error_of(work):
    try:
        work()
    except psycopg2.Error as error:
        return error
    raise AssertionError("it did not fail")


def rows_loaded_with_triggers_disabled_arrive(_test, sites):
    sites.at("node1", f"{APP} CREATE TRIGGER fail BEFORE INSERT ON item FOR EACH ROW EXECUTE FUNCTION fail()")
    for role, which in ((APP, "USER"), ("", "ALL")):
        for table, written in (("item", "item"), ("parts", "parts"), ("rest", "parts")):
            sites.at("node1", f"{role} ALTER TABLE {table} DISABLE TRIGGER {which}; TRUNCATE {written};"
                              f" INSERT INTO {written} SELECT (random() * 1e9)::int; ALTER TABLE {table} ENABLE TRIGGER {which}")
    sites.settle("item", "parts")
    assert sites.value("SELECT (SELECT count(*) FROM item) + (SELECT count(*) FROM parts)", node="node2") == 2
    sites.refused("node1", "INSERT INTO item VALUES (1)", "P0001", "fired")
    sites.at("node1", "DROP TRIGGER fail ON item")
    assert alerts(sites, "node1") == []


def the_replica_role_cannot_write(_test, sites):
    replica = "SET session_replication_role = replica;"
    for statement in ("INSERT INTO item VALUES (1)", "UPDATE item SET v = ''", "DELETE FROM rest", "TRUNCATE parts",
                      "WITH d AS (DELETE FROM parts) SELECT"):
        sites.refused("node1", replica + statement, "55000", "session_replication_role")
    with contextlib.closing(sites.connect("node1")) as connection:
        cursor = connection.cursor()
        cursor.execute(f"{replica} SELECT FROM item FOR UPDATE; CREATE TEMP TABLE mine AS SELECT 1; DELETE FROM mine")
        assert error_of(lambda: cursor.copy_expert("COPY parts FROM STDIN", io.StringIO("1\n"))).pgcode == "55000"


def disabling_the_capture_trigger_leaves_an_alert(_test, sites):
    sites.at("node1", f"{APP} ALTER TABLE rest DISABLE TRIGGER zz_pgquorum_guard; INSERT INTO parts VALUES (-1)")
    sites.at("node1", f"{APP} ALTER TABLE rest ENABLE TRIGGER zz_pgquorum_guard")
    assert alerts(sites, "node1") == [("critical", "not captured", "parts")]
    assert sites.at("node1", VERIFY)
    assert ("critical", "not captured", "parts") in alerts(sites, "node1")
    sites.at("node1", f"""SELECT system.repair_row('{GROUP}', 'parts', '{{"id": -1}}', 1)""")
    sites.settle("parts")
    assert sites.at("node1", VERIFY) == [] and alerts(sites, "node1") == []


def large_objects_raise_an_alert(_test, sites):
    sites.at("node1", "SELECT lo_from_bytea(0, 'text')")
    assert alerts(sites, "node1") == [("warning", "large objects", None)]
    for node in sites.names():
        sites.at(node, "CREATE EXTENSION lo; CREATE TABLE document (id int PRIMARY KEY, body lo, scan oid)")
    assert "large objects" in sites.notices("node1", f"SELECT system.add_replicated_table('{GROUP}', 'document')")
    alert = ("critical", "large objects", "document")
    assert (alerts(sites, "node1"), alerts(sites, "node2")) == ([alert, alert], [alert])
    sites.at("node1", "SELECT lo_unlink(oid) FROM pg_largeobject_metadata")
    sites.at("node1", f"SELECT system.remove_replicated_table('{GROUP}', 'document')")
    assert alerts(sites, "node1") == []


def a_restored_dump_is_an_ordinary_database(_test, sites):
    sites.at("node1", "ALTER TABLE item DISABLE TRIGGER zz_pgquorum_guard")  # as at a site that is joining
    dump = subprocess.run([bindir() / "pg_dump", sites.node_url("node1")], check=True, capture_output=True).stdout
    sites.at("node1", "ALTER TABLE item ENABLE TRIGGER zz_pgquorum_guard")
    sites.at("node1", "CREATE DATABASE staging")
    staging = psycopg2.extensions.make_dsn(sites.node_url("node1"), dbname="staging")
    subprocess.run([bindir() / "psql", "-Xq", "-v", "ON_ERROR_STOP=1", staging], input=dump, check=True, capture_output=True)
    with contextlib.closing(psycopg2.connect(staging)) as connection:
        cursor = connection.cursor()
        cursor.execute(f"{APP} UPDATE item SET id = 0; ALTER TABLE item RENAME TO article; TRUNCATE parts;"
                       " SELECT tgname FROM pg_trigger WHERE tgname ~ 'pgquorum'")
        assert cursor.fetchall() == []


def errors_show_only_the_users_context(_test, sites):
    def context(statement):
        return error_of(lambda: sites.at("node1", statement)).diag.context
    sites.at("node1", "INSERT INTO item VALUES (-1)")
    add = f"system.add_replicated_table('{GROUP}', 'item')"
    for statement in (f"SELECT {add}", "SELECT system.leave_replication_group('none')", f"{APP} DROP TABLE item",
                      f"{APP} ALTER TABLE item ADD CHECK (\nfalse)"):
        assert context(statement) is None, (statement, context(statement))
    assert context(f"DO $$BEGIN PERFORM {add}; END$$") == \
        f'SQL statement "SELECT {add}"\nPL/pgSQL function inline_code_block line 1 at PERFORM'
    assert context("DO $$BEGIN ALTER TABLE item ADD CHECK (false); END$$") == \
        'SQL statement "ALTER TABLE item ADD CHECK (false)"\nPL/pgSQL function inline_code_block line 1 at SQL statement'
    assign = ("BEGIN; CREATE FUNCTION pgquorum_internal.assign() RETURNS int LANGUAGE plpgsql AS"
              " $$DECLARE n int; BEGIN n := 1 / 0; END$$; SELECT pgquorum_internal.assign()")
    assert context(assign) is None
    assert "system.add_replicated_table" in context(f"SET log_error_verbosity = verbose; SELECT {add}")


def a_publication_takes_the_default_options_of_newer_subscribers(_test, sites):
    """They choose the protocol by the publisher's version. PostgreSQL 18 turns streaming on."""
    sites.at("node1", "CREATE TABLE users (id int PRIMARY KEY, email text)")
    sites.at("node1", """SELECT system.create_publication('p', '[{"table": "users", "transformations": {"email": "hash"}}]')""")
    sites.at("node1", "SELECT system.create_publication_slot('p', 'p')")
    sites.at("node1", "INSERT INTO users SELECT i, repeat('x', 500) FROM generate_series(1, 300) i")
    peek = (sites.allow_plugin() + "; SET logical_decoding_work_mem = 64;"
            " SELECT string_agg(chr(get_byte(data, 0)), '') FROM pg_logical_slot_peek_binary_changes('p', NULL, NULL,"
            " 'publication_names', 'p', 'proto_version', {})")
    for options in ("'3'", "'3', 'streaming', 'on'", "'4', 'origin', 'any'", "'4', 'streaming', 'parallel', 'origin', 'any'"):
        assert sites.value(peek.format(options), node="node1") == "BR" + 300 * "I" + "C", options
    sites.refused("node1", peek.format("'4', 'streaming', 'sometimes'"), "22023", "streaming")


main(rows_loaded_with_triggers_disabled_arrive, the_replica_role_cannot_write, disabling_the_capture_trigger_leaves_an_alert,
     large_objects_raise_an_alert, a_restored_dump_is_an_ordinary_database, errors_show_only_the_users_context,
     a_publication_takes_the_default_options_of_newer_subscribers, shared=two_sites)
