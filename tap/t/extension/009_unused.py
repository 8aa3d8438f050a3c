#!/usr/bin/python3
"""A capability that is not in use changes nothing: a plain server gives the same answers, errors and log lines."""
import contextlib
import re

import psycopg2

from pgquorum_tap import main, processes
from pgquorum_tap.fusion import FusionServer
from pgquorum_tap.stock import StockCluster

FAILING = "CREATE FUNCTION {}.share(n int) RETURNS int LANGUAGE plpgsql IMMUTABLE AS 'BEGIN RETURN 100 / n; END'"
OWN_SCHEMAS = [statement for schema in ("system", "crdt", "pgquorum_internal") for statement in (
    f"CREATE SCHEMA {schema}", FAILING.format(schema), f"SELECT {schema}.share(0)",
    f"DO $$ BEGIN EXECUTE 'SELECT {schema}.share(0)'; END $$",
    f"CREATE VIEW {schema}.node_stats AS SELECT 'leader' AS node_id",
    f"SELECT * FROM {schema}.node_stats WHERE node_id = 'leader'")]
HINTS = ["PARALLEL(o, 4)", "Parallel(o 4 hard)", "PARALLEL(0)", "PARALLEL(AUTO)", "PARALLEL(", "SeqScan(o) NO_PARALLEL(o)"]
ORDINARY = [
    "CREATE TABLE orders (id serial PRIMARY KEY, note text)", "INSERT INTO orders (note) VALUES ('a'), ('b')",
    *(f"SELECT /*+ {hint} */ count(*) FROM orders o" for hint in HINTS),
    "ALTER TABLE orders ALTER id TYPE bigint", "ALTER TABLE orders ALTER note TYPE int USING note::int",
    "ALTER SEQUENCE orders_id_seq INCREMENT 5", "SELECT setval('orders_id_seq', 7), nextval('orders_id_seq')",
    "CREATE TEMP TABLE parts (i int) PARTITION BY LIST (i)", "CREATE TEMP TABLE part PARTITION OF parts FOR VALUES IN (1)",
    "INSERT INTO parts VALUES (2)", "SELECT pg_relation_size('orders'), pg_try_advisory_lock(1)", "SELEKT 1",
    "BEGIN; SAVEPOINT a; TRUNCATE orders; ROLLBACK TO a; COMMIT", "DROP TABLE parts, missing", "DROP TABLE orders, parts"]
FOREIGN_KEYS = ["CREATE TABLE a (id serial PRIMARY KEY)", "CREATE TABLE b (a int REFERENCES a ON DELETE CASCADE)",
                "INSERT INTO a DEFAULT VALUES; INSERT INTO b VALUES (currval('a_id_seq')); DELETE FROM a"]
# The extension's event triggers are written in it.
PLPGSQL = {"plpgsql"}
# A standby's postmaster loads the last two, which WAL receivers and subscriptions inherit.
CORE_LIBRARIES = {"pgquorum", "libpqwalreceiver", "libpq"}
CORE_HOOKS = {"ClientAuthentication_hook", "ExecutorCheckPerms_hook", "ExecutorRun_hook", "ExecutorStart_hook",
              "ProcessUtility_hook", "emit_log_hook", "object_access_hook", "openssl_tls_init_hook", "planner_hook",
              "post_parse_analyze_hook", "shmem_request_hook", "shmem_startup_hook"}

# With the extension, these mean something to us.
OURS = ["CREATE TABLE items AS SELECT generate_series(1, 1000) i",
        "EXPLAIN (COSTS OFF) SELECT /*+ PARALLEL(4) */ count(*) FROM items", "ALTER SYSTEM ADD NODE 'n' AT 'localhost:1'"]


def servers(test):
    plain = test.cluster(StockCluster, nodes=1)
    member = test.cluster(nodes=2)
    with_storage = test.cluster(FusionServer)
    for cluster in (plain, member, with_storage):
        cluster.sql("CREATE ROLE app LOGIN", user=cluster.account)
    return plain, member, with_storage


@contextlib.contextmanager
def session(cluster, database, user="app", node="node1"):
    with contextlib.closing(psycopg2.connect(cluster.node_url(node), dbname=database, user=user)) as connection:
        connection.autocommit = True
        yield connection.cursor()


def outcome(cursor, statement):
    del cursor.connection.notices[:]
    try:
        cursor.execute(statement)
    except psycopg2.Error as error:
        return statement, error.pgcode, error.pgerror
    return statement, cursor.statusmessage, cursor.description and cursor.fetchall(), list(cursor.connection.notices)


def create_database(cluster, name, extension=False):
    with session(cluster, "postgres", cluster.account) as cursor:
        cursor.execute(f"CREATE DATABASE {name} OWNER app TEMPLATE template0")
    if extension:
        with session(cluster, name, cluster.account) as cursor:
            cursor.execute("CREATE EXTENSION pgquorum")


def observed(cluster, database, statements):
    start = cluster.log_size("node1")
    with session(cluster, database) as cursor:
        outcomes = [outcome(cursor, statement) for statement in statements]
    return outcomes + re.findall(f"app@{database} (.*)", cluster.log_since("node1", start))


def assert_alike(clusters, database, statements, extension=False):
    plain, *ours = clusters
    create_database(plain, database)
    expected = observed(plain, database, statements)
    assert len(expected) > len(statements), "the log has the errors"
    for cluster in ours:
        create_database(cluster, database, extension)
        got = observed(cluster, database, statements)
        assert got == expected, [both for both in zip(got, expected) if both[0] != both[1]]


def a_member_has_no_module_and_postgresqls_own_tables(_, clusters):
    plain, member, _ = clusters
    statements = [*ORDINARY, *FOREIGN_KEYS, "SELECT * FROM pg_stat_activity, pg_stats LIMIT 1", "LISTEN news", "NOTIFY news"]
    create_database(plain, "inspected")
    create_database(member, "inspected", extension=True)
    member.await_caught_up()

    def inspect(cluster, node):
        with session(cluster, "inspected", node=node) as cursor:
            for statement in statements:
                outcome(cursor, statement)
            pid = cursor.connection.info.backend_pid
            assert processes.replaced_builtins(pid) == set() and processes.changed_constants(pid) == 0
            assert not processes.diverts_replay(pid)
            return processes.libraries(pid), processes.set_hooks(pid)

    plain_libraries, _ = inspect(plain, "node1")
    for node in member.members():
        libraries, hooks = inspect(member, node)
        assert libraries - plain_libraries - PLPGSQL <= CORE_LIBRARIES, libraries - plain_libraries
        assert hooks <= CORE_HOOKS and "ExecutorStart_hook" in hooks, hooks


def a_database_without_the_extension_is_plain(_, clusters):
    assert_alike(clusters, "without", OWN_SCHEMAS + ORDINARY + OURS)


def ordinary_tables_beside_the_extension_are_plain(_, clusters):
    assert_alike(clusters, "beside", ORDINARY, extension=True)


def the_extension_refuses_a_schema_of_the_user(_, clusters):
    ours = clusters[1]
    create_database(ours, "taken")
    observed(ours, "taken", OWN_SCHEMAS)
    with session(ours, "taken") as app, session(ours, "taken", ours.account) as administrator:
        for _schema in range(3):
            _, code, text = outcome(administrator, "CREATE EXTENSION pgquorum")
            assert code == "42P06", text
            app.execute(re.search(r"ALTER SCHEMA \w+ RENAME TO \w+", text).group())
        administrator.execute("CREATE EXTENSION pgquorum")
        assert "app_system.share(integer) line 1" in outcome(app, "SELECT app_system.share(0)")[2]
        # The same session notices that the name is the user's again.
        administrator.execute("DROP EXTENSION pgquorum")
        app.execute("ALTER SCHEMA app_system RENAME TO system")
        app.execute(FAILING.format("system").replace("CREATE", "CREATE OR REPLACE"))  # PL/pgSQL caches the name
        assert "function system.share(integer) line 1" in outcome(app, "SELECT system.share(0)")[2]


def an_exception_that_skips_a_cleanup_ends_only_its_session(_, clusters):
    ours = clusters[1]
    with session(ours, "postgres", ours.account) as failing, session(ours, "postgres") as other:
        failing.execute("CREATE FUNCTION pg_temp.wall(text) RETURNS int LANGUAGE c AS '$libdir/pgquorum', 'pgquorum_wall_test'")
        start = ours.log_size("node1")
        outcome(failing, "SELECT pg_temp.wall('across')")
        assert failing.connection.closed
        assert "FATAL:  unexpected C++ exception: thrown across PG_TRY" in ours.log_since("node1", start)
        assert outcome(other, "SELECT 1")[2] == [(1,)]


main(a_database_without_the_extension_is_plain, ordinary_tables_beside_the_extension_are_plain,
     a_member_has_no_module_and_postgresqls_own_tables, the_extension_refuses_a_schema_of_the_user,
     an_exception_that_skips_a_cleanup_ends_only_its_session, shared=servers)
