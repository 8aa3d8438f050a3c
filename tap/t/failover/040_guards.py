#!/usr/bin/python3
"""One mistake does not take all nodes: what would lock the members out or stop the standbys is refused. A granted role commits
without the quorum, and monitoring gets in without one."""
import contextlib
import shutil

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import NOT_YET

MEMBER = "pgquorum_replicator"
FORCE_PARALLEL = """SELECT set_config(name, 'on', true) FROM pg_settings
                    WHERE name IN ('force_parallel_mode', 'debug_parallel_query')"""
LOCKOUTS = {
    f"ALTER ROLE {MEMBER} NOLOGIN": "needs LOGIN",
    "DO $$ DECLARE r name; BEGIN FOR r IN SELECT rolname FROM pg_authid WHERE rolreplication AND NOT rolsuper LOOP"
    " EXECUTE format('ALTER USER %I NOLOGIN', r); END LOOP; END $$": "needs LOGIN",
    f"ALTER ROLE {MEMBER} NOREPLICATION": "needs REPLICATION",
    f"ALTER ROLE {MEMBER} CONNECTION LIMIT 1": "no connection limit",
    f"ALTER ROLE {MEMBER} RENAME TO other": "as role",
    f"DROP OWNED BY {MEMBER}": "To rewind",
    f"REVOKE CONNECT ON DATABASE postgres FROM PUBLIC, {MEMBER}": "needs CONNECT",
    f"REVOKE ALL ON ALL FUNCTIONS IN SCHEMA pg_catalog FROM {MEMBER}": "To rewind",
    "REVOKE ALL ON SCHEMA pg_catalog FROM PUBLIC": "To rewind",
    "REVOKE SELECT ON pg_tablespace FROM PUBLIC": "To rewind",
    "ALTER DATABASE postgres CONNECTION LIMIT 0": "must accept connections",
    "ALTER ROLE pgquorum_monitor RENAME TO other": "by their names",
    "ALTER SYSTEM SET wal_sender_timeout = 60": "again and again",
}


def three_nodes(test):
    cluster = test.cluster()
    cluster.sql("""CREATE ROLE nagios LOGIN IN ROLE pgquorum_monitor; CREATE ROLE oncall LOGIN IN ROLE pgquorum_operator;
                   CREATE ROLE app LOGIN; CREATE TABLE t AS SELECT 1 AS i; GRANT ALL ON t TO PUBLIC""")
    return cluster


def error_of(connection, statement):
    try:
        connection.cursor().execute(statement)
    except psycopg2.Error as error:
        return error
    raise AssertionError(f"accepted: {statement}")


def assert_refused(connection, statements):
    for statement, reason in statements.items():
        error = error_of(connection, statement)
        assert error.pgcode == "55000" and reason in error.diag.message_detail and error.diag.message_hint, (statement, error)


def what_locks_the_members_out_is_refused(_, cluster):
    with contextlib.closing(cluster.admin()) as admin:
        assert_refused(admin, LOCKOUTS)
        assert error_of(admin, "SELECT system.set_parameter('wal_receiver_timeout', '60')").pgcode == "22023"
    with contextlib.closing(cluster.admin(cluster.await_primary(), dbname="template1")) as admin:
        assert_refused(admin, {"DROP DATABASE postgres WITH (FORCE)": "to database",
                               "ALTER DATABASE postgres ALLOW_CONNECTIONS false": "must accept connections"})
        admin.cursor().execute("SET ROLE app")
        assert error_of(admin, "DROP DATABASE postgres").pgcode == "42501"


def a_privilege_that_comes_through_a_role_is_kept_too(_, cluster):
    with contextlib.closing(cluster.admin()) as admin:
        admin.cursor().execute(f"""BEGIN; CREATE ROLE connects ROLE {MEMBER}; GRANT CONNECT ON DATABASE postgres TO connects;
                                   REVOKE CONNECT ON DATABASE postgres FROM PUBLIC, {MEMBER}""")
        assert_refused(admin, {f"REVOKE connects FROM {MEMBER}": "needs CONNECT"})


def what_members_do_not_depend_on_is_allowed(_, cluster):
    """A rewind and new streams work with all of it in force."""
    cluster.sql(f"""ALTER ROLE {MEMBER} VALID UNTIL '2001-01-01' PASSWORD 'unused' NOINHERIT;
                    ALTER ROLE {MEMBER} SET session_preload_libraries = missing; ALTER DATABASE postgres CONNECTION LIMIT 90""")
    cluster.await_healthy()
    old = cluster.await_primary()
    cluster.write_without_standbys(old, "INSERT INTO t VALUES (666); SELECT pg_switch_wal()")
    cluster.kill(old)
    cluster.await_primary(other_than=old)
    since = cluster.log_size(old)
    cluster.start(old)
    cluster.await_healthy()
    said = cluster.log_since(old, since)
    assert "rebuilt from the primary" in said and "taking a new base backup" not in said, said


def nodes_cannot_share_a_tablespace(_, cluster):
    cluster.await_healthy()
    location = cluster.directory / "space"
    location.mkdir()
    shutil.chown(location, cluster.account)
    with contextlib.closing(cluster.admin()) as admin:
        assert_refused(admin, {f"CREATE TABLESPACE space LOCATION '{location}/'": "the primary's own directory"})
        assert not list(location.iterdir())
        assert error_of(admin, f"CREATE TABLESPACE space LOCATION '{location}/missing'").pgcode == "58P01"
        for statement in ("SET allow_in_place_tablespaces = on", "CREATE TABLESPACE space LOCATION ''", "CREATE DATABASE moved",
                          "ALTER DATABASE moved SET TABLESPACE space", "DROP DATABASE moved", "DROP TABLESPACE space"):
            admin.cursor().execute(statement)


def a_grant_lets_a_role_commit_without_the_quorum(_, cluster):
    def is_raised():
        counter = "SELECT synchronous_commit_raised FROM system.write_gate"
        before = cluster.value(counter)
        cluster.sql("SET synchronous_commit = off; INSERT INTO t VALUES (2)", user="app")
        return cluster.value(counter) > before
    assert is_raised()
    cluster.sql("CREATE ROLE loaders ROLE app; GRANT SET ON PARAMETER synchronous_commit TO loaders")
    assert not is_raised()
    cluster.sql("REVOKE SET ON PARAMETER synchronous_commit FROM loaders")
    assert is_raised()


def monitoring_gets_in_without_a_quorum_and_reads_no_rows(_, cluster):
    cluster.sql("""CREATE VIEW through_a_view AS TABLE t; GRANT SELECT ON through_a_view TO PUBLIC; ANALYZE t;
                   SELECT lo_from_bytea(4242, 'secret'); GRANT SELECT ON LARGE OBJECT 4242 TO PUBLIC;
                   CREATE SEQUENCE s; SELECT nextval('s'); GRANT SELECT ON s TO PUBLIC;
                   CREATE FUNCTION in_a_worker() RETURNS int LANGUAGE plpgsql PARALLEL SAFE
                     AS 'BEGIN RETURN (SELECT min(i) FROM t); END';
                   CREATE FUNCTION as_superuser() RETURNS bigint LANGUAGE sql SECURITY DEFINER RETURN (SELECT count(*) FROM t)""",
                user=cluster.account)
    cluster.await_caught_up()
    survivor, other = cluster.standbys()
    for node in (survivor, other, cluster.await_primary()):
        cluster.kill(node)
    cluster.start(survivor)
    replayed = "SELECT 1 FROM system.cluster_status WHERE to_regproc('as_superuser') IS NOT NULL"
    wait_for(lambda: cluster.sql(replayed, node=survivor), "the survivor has replayed its WAL", errors=NOT_YET)
    try:
        cluster.connect(survivor, user="app")
        raise AssertionError("a plain role got in")
    except psycopg2.OperationalError as error:
        assert "does not serve clients" in str(error), error
    for role in ("nagios", "oncall"):
        with contextlib.closing(cluster.connect(survivor, user=role)) as session, session.cursor() as cursor:
            cursor.execute("SET statement_timeout = '1min'; SHOW work_mem; SELECT has_quorum FROM system.cluster_status")
            assert cursor.fetchall() == [(False,)]
            for view in ("system.cluster_health", "system.node_status", "system.failover_slots", "system.raft_metrics",
                         "pg_stat_activity", "pg_stat_user_tables", "pg_replication_slots"):
                cursor.execute(f"TABLE {view}")
            for statement in ("TABLE t", "TABLE through_a_view", "COPY t TO STDOUT", "SELECT as_superuser()", "TABLE pg_stats",
                              "SELECT lo_get(4242)", "SELECT query_to_xml('TABLE t', true, true, '')",
                              "SELECT last_value FROM pg_sequences", f"{FORCE_PARALLEL}; SELECT in_a_worker()",
                              "DO 'BEGIN PERFORM FROM t; END'", "BEGIN; DECLARE c CURSOR FOR TABLE t"):
                assert error_of(session, statement).pgcode == "57P03", statement
    for node in set(cluster.nodes) - {survivor}:
        cluster.start(node)
    cluster.await_healthy()
    assert cluster.sql("SELECT 1 FROM t LIMIT 1", node=survivor, user="nagios") == [(1,)]


main(what_locks_the_members_out_is_refused, a_privilege_that_comes_through_a_role_is_kept_too, nodes_cannot_share_a_tablespace,
     a_grant_lets_a_role_commit_without_the_quorum, what_members_do_not_depend_on_is_allowed,
     monitoring_gets_in_without_a_quorum_and_reads_no_rows, shared=three_nodes)
