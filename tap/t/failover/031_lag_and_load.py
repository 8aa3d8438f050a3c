#!/usr/bin/python3
"""What must not move the primary: a target that has not replayed its WAL, load, a lost socket file, and in asynchronous
mode a restart that forgets how far the standbys lag."""
import contextlib

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.operating import await_promotable


def three_nodes(test):
    cluster = test.cluster()
    cluster.sql("CREATE TABLE t AS SELECT 1 AS i")
    return cluster


def write_wal(cluster, megabytes):
    cluster.sql(f"SELECT count(pg_logical_emit_message(true, 'x', repeat('y', 1048576))) FROM generate_series(1, {megabytes})")


def await_any_log(cluster, nodes, text, since):
    wait_for(lambda: any(text in cluster.log_since(node, since[node]) for node in nodes), f"a log says: {text}", 60)


def a_switchover_judges_replayed_wal(_, cluster):
    await_promotable(cluster)
    primary, slow, good = cluster.await_primary(), *cluster.standbys()
    cluster.sql("ALTER SYSTEM SET max_standby_streaming_delay = '1h'", node=slow)
    cluster.sql("SELECT pg_reload_conf()", node=slow)
    cluster.await_caught_up()
    with contextlib.closing(cluster.connect(slow)) as report:
        report.cursor().execute("BEGIN; TABLE t")
        cluster.sql("ALTER TABLE t ADD j int")
        write_wal(cluster, 24)
        for asked in cluster.members():
            wait_for(lambda n=asked: "two seconds behind" in (cluster.value(
                "SELECT reason FROM system.cluster_health WHERE node_id = %s", (slow,), n) or ""), "its lag shows", 60)
        wait_for(lambda: good in cluster.value("SELECT system.failover(dry_run => true)"), "the other is chosen", 60,
                 (psycopg2.Error,))
        try:
            cluster.sql("SELECT system.failover(%s, '90 s')", (slow,), good)
        except psycopg2.Error as error:
            assert error.pgcode == "RX100" and f"node {slow} lags by" in str(error), error
        else:
            raise AssertionError("the switchover was not refused")
    assert cluster.await_primary() == primary


def locked_catalogs_and_a_lost_socket_file_replace_nobody(_, cluster):
    """Every login hangs for longer than the server's own check of its socket takes to fail."""
    await_promotable(cluster)
    primary = cluster.await_primary()
    directory = cluster.value("SHOW unix_socket_directories").split(",")[0]
    (cluster.directory / directory / f".s.PGSQL.{cluster.nodes[primary].port}").unlink()
    with contextlib.closing(cluster.admin(primary)) as session:
        session.cursor().execute("BEGIN; LOCK pg_db_role_setting; SELECT pg_sleep(18); COMMIT")
    assert cluster.await_primary() == primary


def the_lag_limit_survives_a_power_loss(_, cluster):
    primary, standbys = cluster.await_primary(), cluster.standbys()
    cluster.sql("ALTER SYSTEM SET replication_mode = async")
    cluster.sql("ALTER SYSTEM SET max_failover_lag = '1MB'")
    wait_for(lambda: cluster.value("SHOW synchronous_standby_names") == "", "commits wait for nobody")
    since = {node: cluster.log_size(node) for node in cluster.members()}
    cluster.freeze_walsenders(primary)
    write_wal(cluster, 24)
    cluster.sql("INSERT INTO t VALUES (2)")
    await_any_log(cluster, cluster.members(), "proposing put failover primary_end", since)
    cluster.kill(primary)
    await_any_log(cluster, standbys, "lags too far", since)
    cluster.sql("SELECT system.set_priority(%s, 90)", (standbys[0],), standbys[1])  # committed after the record
    for node in standbys:
        cluster.kill(node)
    since = {node: cluster.log_size(node) for node in standbys}
    for node in standbys:
        cluster.start(node)
    await_any_log(cluster, standbys, "lags too far", since)
    cluster.start(primary)
    cluster.await_primary()
    assert cluster.value("SELECT max(i) FROM t") == 2


main(a_switchover_judges_replayed_wal, locked_catalogs_and_a_lost_socket_file_replace_nobody,
     the_lag_limit_survives_a_power_loss, shared=three_nodes)
