#!/usr/bin/python3
"""A capability that is not in use changes nothing: a plain server gives the same answers, errors and log lines."""
import contextlib
import re

import psycopg2

from pgquorum_tap import main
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

# With the extension, these mean something to us.
OURS = ["CREATE TABLE items AS SELECT generate_series(1, 1000) i",
        "EXPLAIN (COSTS OFF) SELECT /*+ PARALLEL(4) */ count(*) FROM items", "ALTER SYSTEM ADD NODE 'n' AT 'localhost:1'"]


def servers(test):
    plain = test.cluster(StockCluster, nodes=1)
    ours = test.cluster(FusionServer)
    for cluster in (plain, ours):
        cluster.sql("CREATE ROLE app LOGIN", user=cluster.account)
    return plain, ours


@contextlib.contextmanager
def session(cluster, database, user="app"):
    with contextlib.closing(psycopg2.connect(cluster.node_url("node1"), dbname=database, user=user)) as connection:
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


def assert_alike(pair, database, statements, extension=False):
    plain, ours = pair
    create_database(plain, database)
    create_database(ours, database, extension)
    expected, got = (observed(cluster, database, statements) for cluster in pair)
    assert len(expected) > len(statements), "the log has the errors"
    assert got == expected, [both for both in zip(got, expected) if both[0] != both[1]]


def a_database_without_the_extension_is_plain(_, pair):
    assert_alike(pair, "without", OWN_SCHEMAS + ORDINARY + OURS)


def ordinary_tables_beside_the_extension_are_plain(_, pair):
    assert_alike(pair, "beside", ORDINARY, extension=True)


def the_extension_refuses_a_schema_of_the_user(_, pair):
    ours = pair[1]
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


def an_exception_that_skips_a_cleanup_ends_only_its_session(_, pair):
    ours = pair[1]
    with session(ours, "postgres", ours.account) as failing, session(ours, "postgres") as other:
        failing.execute("CREATE FUNCTION pg_temp.wall(text) RETURNS int LANGUAGE c AS '$libdir/pgquorum', 'pgquorum_wall_test'")
        start = ours.log_size("node1")
        outcome(failing, "SELECT pg_temp.wall('across')")
        assert failing.connection.closed
        assert "FATAL:  unexpected C++ exception: thrown across PG_TRY" in ours.log_since("node1", start)
        assert outcome(other, "SELECT 1")[2] == [(1,)]


main(a_database_without_the_extension_is_plain, ordinary_tables_beside_the_extension_are_plain,
     the_extension_refuses_a_schema_of_the_user, an_exception_that_skips_a_cleanup_ends_only_its_session, shared=servers)
