#!/usr/bin/python3
"""Fusion tables under what handles a database or a server as a whole: templates, tablespaces, DROP EXTENSION, pg_upgrade and
`node init`. Also their size for their owner, and DDL that has to wait for its lock."""
import concurrent.futures
import contextlib
import os
import subprocess

import psycopg2

from pgquorum_tap import main
from pgquorum_tap.cluster import bindir, pgquorum
from pgquorum_tap.fusion import FusionServer, connect_to
from pgquorum_tap.ports import free_ports
from pgquorum_tap.waiting import wait_for

LONG = "(SELECT string_agg(md5(id || ' ' || j), '') FROM generate_series(1, 900) j)"
TABLE = f"""
CREATE TABLE t (id int PRIMARY KEY, v text) USING fusion;
INSERT INTO t SELECT id, CASE WHEN id % 100 = 0 THEN {LONG} ELSE 'short' END FROM generate_series(1, 3000) id;
"""
CONTENT = "SET enable_seqscan = off; SELECT count(*), md5(string_agg(id || v, '' ORDER BY id)) FROM t WHERE id > 0"
CHECK = "SELECT * FROM system.fusion_check()"


def sql(server, database, *queries, user=None):
    """The rows of the last query."""
    with contextlib.closing(connect_to(server, database, user)) as connection, connection.cursor() as cursor:
        for query in queries:
            cursor.execute(query)
        return cursor.fetchall() if cursor.description else None


def error_of(server, database, query):
    try:
        sql(server, database, query)
    except psycopg2.Error as error:
        return error
    raise AssertionError(f"no error: {query}")


def make_database(server, name):
    server.sql(f"CREATE DATABASE {name}")
    sql(server, name, "CREATE EXTENSION pgquorum", TABLE)


def restart(server):
    server.stop("node1")
    server.start("node1")


def one_server(test):
    server = test.cluster(FusionServer, settings={"allow_in_place_tablespaces": "on", "pgquorum.fusion_cache": "8MB"})
    server.sql("CREATE TABLESPACE other LOCATION ''")
    server.sql("CREATE ROLE alice LOGIN CREATEDB")
    return server


def a_template_is_copied_with_its_rows(_, server):
    make_database(server, "model")
    sql(server, "model", "DELETE FROM t WHERE id % 200 = 0", "BEGIN; UPDATE t SET v = 'aborted'; ROLLBACK",
        "CREATE MATERIALIZED VIEW m USING fusion AS TABLE t", "ALTER DATABASE model IS_TEMPLATE true")
    content = sql(server, "model", CONTENT)
    sql(server, "postgres", "CREATE DATABASE logged TEMPLATE model", user="alice")
    server.sql("CREATE DATABASE files TEMPLATE model STRATEGY file_copy TABLESPACE other")
    server.kill_all()
    for copy in ("logged", "files"):
        assert sql(server, copy, CONTENT) == content
        assert sql(server, copy, "SELECT count(*) FROM m") == [content[0][:1]]
        assert error_of(server, copy, "INSERT INTO t VALUES (1)").pgcode == "23505"
        sql(server, copy, "VACUUM t", f"UPDATE t SET v = {LONG} || 'more' WHERE id % 50 = 0", "VACUUM t")
        assert sql(server, copy, CHECK) == []
    assert sql(server, "logged", CONTENT) == sql(server, "files", CONTENT) != content
    assert sql(server, "model", CONTENT) == content


def no_segment_outlives_its_database(_, server):
    """Not even one that was only in the cache, or one of a copy that failed."""
    make_database(server, "source")
    server.sql("CREATE DATABASE brief TEMPLATE source OID 70000")
    server.sql("DROP DATABASE brief")
    # PostgreSQL copies its own files after the segments, and misses this one.
    directory = server.nodes["node1"].data / "base" / str(server.value("SELECT oid FROM pg_database WHERE datname = 'source'"))
    (directory / "pg_filenode.map").rename(directory / "map")
    error_of(server, "postgres", "CREATE DATABASE failed TEMPLATE source OID 70001")
    (directory / "map").rename(directory / "pg_filenode.map")
    server.stop("node1")
    names = os.listdir(server.storage)
    server.start("node1")
    assert any(name.startswith(f"segment-{int(directory.name):08x}") for name in names), names
    assert not [name for name in names if name.startswith((f"segment-{70000:08x}", f"segment-{70001:08x}"))]


def no_copy_is_made_without_the_storage(_, server):
    make_database(server, "away")
    server.stop("node1")
    server.storage.rename(server.directory / "unmounted")
    server.start("node1")
    wait_for(lambda: server.value("SELECT state FROM system.fusion_storage") == "failed", "the storage is missed")
    error = error_of(server, "postgres", "CREATE DATABASE hollow TEMPLATE away")
    assert error.pgcode == "55000" and "template0" in error.diag.message_hint, error
    server.sql("CREATE DATABASE hollow TEMPLATE template0")
    (server.directory / "unmounted").rename(server.storage)
    restart(server)


def nothing_is_copied_or_moved_while_the_storage_is_unset(_, server):
    make_database(server, "unset")
    content = sql(server, "unset", CONTENT)
    server.sql("ALTER SYSTEM SET pgquorum.fusion_storage = ''")
    restart(server)
    try:
        error = error_of(server, "postgres", "CREATE DATABASE rowless TEMPLATE unset")
        assert error.pgcode == "55000" and "template0" in error.diag.message_hint, error
        server.sql("CREATE DATABASE rowless TEMPLATE template0")
        for move in ("t_pkey", "ALL IN TABLESPACE pg_default"):
            assert error_of(server, "unset", f"ALTER INDEX {move} SET TABLESPACE other").pgcode == "0A000"
        assert sql(server, "unset", "SELECT pg_table_size('t'), pg_table_size('pg_class') > 0") == [(None, True)]
        marker = server.nodes["node1"].data / "pgquorum_fusion"
        marker.rename(server.directory / "marker")
        server.sql("CREATE DATABASE plain")
        (server.directory / "marker").rename(marker)
    finally:
        server.sql("ALTER SYSTEM RESET pgquorum.fusion_storage")
        restart(server)
    assert sql(server, "unset", CONTENT) == content and sql(server, "unset", CHECK) == []


def a_server_that_never_had_storage_keeps_its_guards(_, server):
    """As a standby that has learnt of the tables by WAL, and was promoted."""
    make_database(server, "inherited")
    marker = server.nodes["node1"].data / "pgquorum_fusion"
    server.sql("ALTER SYSTEM SET pgquorum.fusion_storage = ''")
    server.stop("node1")
    marker.rename(server.directory / "marker")
    server.start("node1")
    try:
        for statement in ("CREATE PUBLICATION p FOR TABLE t", "CREATE PUBLICATION p FOR TABLES IN SCHEMA public"):
            assert error_of(server, "inherited", statement).pgcode == "0A000", statement
    finally:
        (server.directory / "marker").rename(marker)
        server.sql("ALTER SYSTEM RESET pgquorum.fusion_storage")
        restart(server)


def a_database_moves_to_another_tablespace(_, server):
    make_database(server, "moving")
    content = sql(server, "moving", CONTENT)
    server.sql("ALTER DATABASE moving SET TABLESPACE other")
    server.sql("ALTER DATABASE moving RENAME TO moved")
    sql(server, "moved", "CREATE INDEX ON t (id DESC) TABLESPACE other", "REINDEX DATABASE moved")
    restart(server)
    assert sql(server, "moved", CHECK) == [] and sql(server, "moved", CONTENT) == content


def the_extension_is_dropped(_, server):
    make_database(server, "dropping")
    sql(server, "dropping", "CREATE TABLE kept (LIKE t INCLUDING ALL) USING fusion", "INSERT INTO kept TABLE t",
        "ALTER TABLE kept SET ACCESS METHOD heap", "CREATE TABLE p (id int PRIMARY KEY) PARTITION BY HASH (id)",
        "CREATE TABLE p1 PARTITION OF p FOR VALUES WITH (MODULUS 1, REMAINDER 0) USING fusion",
        "CREATE TABLE converted (id int UNIQUE)", "ALTER TABLE converted SET ACCESS METHOD fusion",
        "REINDEX TABLE CONCURRENTLY t")
    error = error_of(server, "dropping", "DROP EXTENSION pgquorum")
    assert error.pgcode == "2BP01" and "table t " in error.diag.message_detail, error
    left = "SELECT relname FROM pg_class WHERE relnamespace = 'public'::regnamespace ORDER BY 1"
    assert sql(server, "dropping", "DROP EXTENSION pgquorum CASCADE", left) == [("kept",), ("kept_pkey",), ("p",), ("p_pkey",)]
    assert sql(server, "dropping", "CREATE EXTENSION pgquorum", CHECK) == []
    assert sql(server, "dropping", "DROP EXTENSION pgquorum", "SELECT count(*) FROM kept") == [(3000,)]


def an_owner_asks_for_sizes(_, server):
    server.sql("CREATE SCHEMA AUTHORIZATION alice")
    (table, indexes), = sql(server, "postgres", TABLE, "SELECT system.fusion_table_size('t'), system.fusion_indexes_size('t')",
                            user="alice")
    assert table > 30 * 28800 and indexes > 3000 * 8


def ddl_that_waits_for_analyze_finds_its_index(_, server):
    """ANALYZE invalidates the index's cache entry while the statement waits for its lock."""
    cases = ("ALTER TABLE part ADD PRIMARY KEY USING INDEX part_id", "CREATE UNIQUE INDEX ON whole (id)",
             "ALTER TABLE whole DETACH PARTITION part; CREATE UNIQUE INDEX ON whole (id) => "
             "ALTER TABLE whole ATTACH PARTITION part DEFAULT")
    for case in cases:
        before, _, statement = case.rpartition(" => ")
        server.sql(f"""CREATE TABLE whole (id int) PARTITION BY LIST (id);
                       CREATE TABLE part PARTITION OF whole DEFAULT USING fusion WITH (autovacuum_enabled = off);
                       CREATE UNIQUE INDEX part_id ON part (id); INSERT INTO part SELECT generate_series(1, 2000); {before}""")
        with contextlib.closing(server.connect()) as holder, concurrent.futures.ThreadPoolExecutor() as pool:
            holder.cursor().execute("BEGIN; LOCK part IN SHARE UPDATE EXCLUSIVE MODE")
            waiting = pool.submit(server.sql, statement)
            wait_for(lambda: server.value("SELECT count(*) FROM pg_locks WHERE NOT granted"), "the statement waits")
            holder.cursor().execute("ANALYZE part; COMMIT")
            waiting.result()
        assert server.value("SELECT count(*) FROM pg_index WHERE indrelid = 'part'::regclass") == 1, statement
        server.sql("DROP TABLE whole")


def a_converted_server_is_upgraded_and_adopted(test, _):
    old, new = (test.cluster(FusionServer, fresh=True) for _ in range(2))  # pg_upgrade wants a target as initdb leaves it
    old.sql(TABLE)
    content = old.sql(CONTENT)
    new.sql("DROP EXTENSION pgquorum")
    new.sql(new.value("SELECT 'DROP ROLE ' || string_agg(rolname, ', ') FROM pg_roles WHERE rolname ~ '^pgquorum'"))
    for server in (old, new):
        server.stop("node1")
    data, port = old.nodes["node1"].data, free_ports(2)

    def upgrade(*words):
        user = {"user": old.account, "group": old.account} if os.geteuid() == 0 else {}
        return subprocess.run([bindir() / "pg_upgrade", "-b", bindir(), "-d", data, "-D", new.nodes["node1"].data, "-N",
                               "-p", str(port), "-P", str(port + 1), *words], cwd=old.directory, capture_output=True,
                              text=True, check=False, **user)

    def adopt():
        return pgquorum("node", "init", "--node-id", "n1", "--cluster", "c", "--data", data, "--dry-run",
                        "--listen", f"127.0.0.1:{port}", "--raft", f"127.0.0.1:{port + 1}", check=False)

    done = upgrade("--check")
    assert done.returncode != 0 and "fusion table public.t" in done.stdout and "SET ACCESS METHOD heap" in done.stdout, done
    with open(data / "postgresql.auto.conf", "a", encoding="utf-8") as conf:
        conf.write(f"unix_socket_directories = '{old.directory}'\n")  # pg_upgrade does not use TCP
    old.start("node1")
    live = ("--check", "-p", str(old.nodes["node1"].port))
    done = upgrade(*live)
    assert done.returncode != 0 and "Live" in done.stdout and "fusion table public.t" in done.stdout, done
    old.sql("ALTER TABLE t SET ACCESS METHOD heap")
    done = upgrade(*live)
    assert done.returncode == 0, done.stdout
    old.sql("ALTER SYSTEM SET pgquorum.fusion_storage = ''")
    old.stop("node1")
    (data / "pgquorum_fusion").unlink()
    assert adopt().returncode == 0
    done = upgrade()
    assert done.returncode == 0, done.stdout
    new.start("node1")
    new.sql("ALTER TABLE t SET ACCESS METHOD fusion")
    assert new.sql(CONTENT) == content and new.sql(CHECK) == []


main(a_template_is_copied_with_its_rows, no_segment_outlives_its_database, no_copy_is_made_without_the_storage,
     nothing_is_copied_or_moved_while_the_storage_is_unset, a_server_that_never_had_storage_keeps_its_guards,
     a_database_moves_to_another_tablespace, the_extension_is_dropped, an_owner_asks_for_sizes,
     ddl_that_waits_for_analyze_finds_its_index, a_converted_server_is_upgraded_and_adopted, shared=one_server)
