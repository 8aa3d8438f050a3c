#!/usr/bin/python3
"""Autovacuum's row counts and the hot blocks follow the primary."""
import contextlib

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import NOT_YET, pgquorum
from pgquorum_tap.operating import await_promotable

COUNTS = "SELECT n_live_tup, n_dead_tup, n_mod_since_analyze, n_ins_since_vacuum FROM pg_stat_user_tables WHERE relname = 'visit'"
CACHED = """SELECT count(*) FROM pg_buffercache WHERE relfilenode = pg_relation_filenode(%s) AND relforknumber = 0
            AND reldatabase = (SELECT oid FROM pg_database WHERE datname = 'shop')"""


def three_nodes(test):
    cluster = test.cluster(settings={"shared_buffers": "32MB", "autovacuum_naptime": "1s"})
    cluster.sql("CREATE DATABASE shop")
    return cluster


def in_shop(cluster, node, *statements, parameters=None):
    """The first row of the last statement. A session reports its counts when it ends."""
    with contextlib.closing(cluster.admin(node, dbname="shop")) as connection, connection.cursor() as cursor:
        for statement in statements:
            cursor.execute(statement, parameters)
        return cursor.fetchone() if cursor.description else None


def await_shop(cluster, node, query, row, parameters=None):
    wait_for(lambda: in_shop(cluster, node, query, parameters=parameters) == row, f"{node} has {row} for {query}", 90, NOT_YET)


def await_shipped(cluster, primary, counts):
    await_shop(cluster, primary, COUNTS, counts)
    since = cluster.value("SELECT clock_timestamp()")

    def shipped():
        cluster.sql("CREATE TEMPORARY TABLE a_change AS SELECT")
        return cluster.value("SELECT bool_and(coalesce(counts_taken_at > %s, false)) FROM system.standby_caches", (since,))
    wait_for(shipped, "the standbys have the counts")
    await_promotable(cluster)


def row_counts_follow_the_primary(_, cluster):
    first = cluster.await_primary()
    in_shop(cluster, first, "CREATE TABLE visit (id int) WITH (autovacuum_enabled = off)",
            "INSERT INTO visit SELECT generate_series(1, 1000)", "DELETE FROM visit WHERE id <= 400")
    await_shipped(cluster, first, counts := (600, 400, 1400, 1000))

    second = cluster.standbys()[0]
    pgquorum("cluster", "switchover", second, "--data", cluster.nodes[first].data)
    await_shop(cluster, second, COUNTS, counts)
    in_shop(cluster, second, "INSERT INTO visit VALUES (0)")
    await_shipped(cluster, second, counts := (601, 400, 1401, 1001))

    # The primary resumes: after a crash it has lost its counts, after a clean stop it must not get them twice.
    cluster.sql("ALTER SYSTEM SET pgquorum.automatic_failover = off")
    for fault in (cluster.kill, cluster.stop):
        fault(second)
        cluster.start(second)
        await_shipped(cluster, cluster.await_primary(), counts)
    cluster.sql("ALTER SYSTEM RESET pgquorum.automatic_failover")

    old = cluster.await_primary()
    cluster.kill(old)
    new = cluster.await_primary(other_than=old)
    await_shop(cluster, new, COUNTS, counts)
    in_shop(cluster, new, "ALTER TABLE visit RESET (autovacuum_enabled)")
    visited = "SELECT autovacuum_count > 0, autoanalyze_count > 0 FROM pg_stat_user_tables WHERE relname = 'visit'"
    await_shop(cluster, new, visited, (True, True))
    cluster.start(old)
    cluster.await_healthy()


def standbys_load_the_hot_blocks(_, cluster):
    cluster.sql("ALTER SYSTEM SET pgquorum.prewarm_interval = 0")
    primary, standby = cluster.await_primary(), cluster.standbys()[0]
    in_shop(cluster, primary, "CREATE EXTENSION pg_buffercache", *(
        f"CREATE TABLE {name} WITH (fillfactor = 10, autovacuum_enabled = off) "
        "AS SELECT repeat('x', 1000) FROM generate_series(1, 300)"
        for name in ("hot", "doomed")), "CREATE UNLOGGED TABLE scratch AS TABLE hot", "VACUUM FREEZE hot, doomed")
    cluster.sql("CHECKPOINT")
    cluster.await_caught_up()
    cluster.sql("CHECKPOINT", node=standby)
    cluster.stop(standby)
    cluster.start(standby)
    await_shop(cluster, standby, CACHED, (0,), ["hot"])

    # A relation that replay has locked is skipped, and a round does not wait for it.
    with contextlib.closing(cluster.admin(primary, dbname="shop")) as holder, holder.cursor() as cursor:
        cursor.execute("BEGIN; " + "SELECT count(*) FROM hot; SELECT count(*) FROM doomed; " * 3 + "LOCK doomed")
        cluster.sql("CREATE TABLE after_the_lock ()")
        cluster.await_caught_up()
        cluster.sql("ALTER SYSTEM SET pgquorum.prewarm_interval = '200ms'")
        await_shop(cluster, standby, CACHED, (300,), ["hot"])
        wait_for(lambda: cluster.value("SELECT cached_blocks BETWEEN 300 AND hot_blocks - 300 FROM system.standby_caches "
                                       "WHERE node_id = %s", (standby,)), "the round has ended without that relation")
        cursor.execute("DROP TABLE doomed; COMMIT")
    cluster.sql("DROP DATABASE shop WITH (FORCE)")
    cluster.await_caught_up()


main(row_counts_follow_the_primary, standbys_load_the_hot_blocks, shared=three_nodes)
