#!/usr/bin/python3
"""Vacuum on the primary, node1, and routed reads on node2, whose replay would cancel a query at once."""
import itertools

from pgquorum_tap import main, wait_for
from pgquorum_tap.protocol import SYNC, bind, execute, parse
from pgquorum_tap.routing import Routed

SNAPSHOT = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY"
WHERE = "SELECT current_setting('port')"
numbers = itertools.count()


def impatient_replay(test):
    cluster = test.cluster(Routed, own_roles=True, settings={"max_standby_streaming_delay": 0, "max_wal_size": "64MB"})
    cluster.sql("CREATE USER app IN ROLE pg_read_all_data")
    cluster.sql("SELECT system.set_node_weight('node3', 0)")
    cluster.configure(query_routing="read_write_split")
    return cluster


def table_without(cluster, condition):
    """Its deleted rows are dead to everybody."""
    table = f"stock{next(numbers)}"
    cluster.sql(f"CREATE TABLE {table} (n int PRIMARY KEY) WITH (autovacuum_enabled = off);"
                f"INSERT INTO {table} SELECT generate_series(1, 2000)")
    xid = cluster.value(f"DELETE FROM {table} WHERE {condition}; SELECT pg_current_xact_id()::xid")
    cluster.await_caught_up()
    wait_for(lambda: not cluster.sql("SELECT 1 FROM pg_stat_activity WHERE age(backend_xmin) >= age(%s::xid)", (xid,)),
             "the hold moves on")
    return table


def on_standby(cluster, sql, **options):
    client = cluster.client("node2", user="app", **options)
    wait_for(lambda: cluster.node_of_port(client.value(f"{sql}; {WHERE}")) == "node2" or client.value("END"), "node2 reads")
    return client


def replay_waits(cluster):
    return cluster.value("SELECT wait_event_type IN ('Lock', 'BufferPin') FROM pg_stat_activity WHERE backend_type = 'startup'",
                         node="node2")


def await_held_replay(cluster):
    wait_for(lambda: replay_waits(cluster), "replay waits")


def vacuum_until(cluster, table, condition):
    """One vacuum may skip a page that is being written."""
    wait_for(lambda: cluster.sql(f"VACUUM (INDEX_CLEANUP ON) {table}") or condition(), "vacuum has its effect")


def in_the_way_of_truncation(cluster, begin=SNAPSHOT, **options):
    table = table_without(cluster, "n > 1")
    report = on_standby(cluster, f"{begin}; TABLE {table}", **options)
    vacuum_until(cluster, table, lambda: cluster.value("SELECT pg_relation_size(%s)", (table,)) == 8192)
    return report, table


def vacuum_keeps_what_a_routed_read_needs(_, cluster):
    table = table_without(cluster, "false")
    report = on_standby(cluster, SNAPSHOT, read=True)
    cluster.sql(f"DELETE FROM {table}")
    cluster.sql(f"VACUUM {table}")
    cluster.await_caught_up()
    assert report.value(f"SELECT count(*) FROM {table}; COMMIT") == "2000"


def replay_waits_for_a_lock(_, cluster):
    careless = on_standby(cluster, "SELECT 1", options="-c pgquorum.read_your_writes=off")
    report, table = in_the_way_of_truncation(cluster)
    await_held_replay(cluster)
    wait_for(lambda: cluster.node_of_port(careless.value(WHERE)) == "node1", "new reads go elsewhere")
    wait_for(lambda: f"transaction of routed client {report.pid}" in cluster.log_since("node2"), "the log names the read")
    assert cluster.value(f"TABLE {table}", node="node2") == 1
    assert report.value(f"TABLE {table}; COMMIT") == "1"


def replay_waits_for_a_pin(_, cluster):
    for deleted, order in ((2, ""), (300, "ORDER BY n")):  # on the cursor's page of the table, or only of the index
        table = table_without(cluster, f"n = {deleted}")
        report = on_standby(cluster, f"BEGIN; SET enable_sort = off; DECLARE c CURSOR FOR TABLE {table} {order}; FETCH c",
                            read=True)
        vacuum_until(cluster, table, lambda: replay_waits(cluster))
        assert report.value("FETCH ALL c; COMMIT") == "2000"


def a_transaction_without_a_snapshot_makes_way(_, cluster):
    for read in (False, True):
        report, table = in_the_way_of_truncation(cluster, "BEGIN READ ONLY", read=read)
        cluster.sql(f"UPDATE {table} SET n = 2")
        cluster.await_caught_up()
        assert report.value(f"TABLE {table}; COMMIT") == "2"
    report, _ = in_the_way_of_truncation(cluster, "BEGIN; SELECT set_config('app.tenant', '7', true)", read=True)
    wait_for(lambda: f"routed client {report.pid}" in cluster.log_since("node2"), "one with state stays")
    assert report.value("SHOW app.tenant; COMMIT") == "7"


def await_reason(cluster, client):
    wait_for(lambda: cluster.sql("SELECT 1 FROM system.cluster_health WHERE reason LIKE %s", (f"%routed client {client.pid}",)),
             "the health names the client")


def a_transaction_that_stays_starts_no_stale_read(_, cluster):
    report, table = in_the_way_of_truncation(cluster, "BEGIN; DECLARE c CURSOR FOR SELECT 7", read=True)
    cluster.sql(f"UPDATE {table} SET n = 2")
    await_reason(cluster, report)
    wait_for(lambda: report.value(f"SAVEPOINT a; TABLE {table}") == "40001", "it stops showing the old row")
    assert report.value("ROLLBACK TO a; FETCH c; COMMIT") == "7"


def making_way_loses_nothing(_, cluster):
    table = table_without(cluster, "n > 1")
    bound = on_standby(cluster, "BEGIN", read=True)
    bound.ask(parse("", "SELECT 7"), bind(""), SYNC)
    report = on_standby(cluster, f"BEGIN; TABLE {table}", read=True)
    timeout = "SET LOCAL idle_in_transaction_session_timeout = '5s'"
    ended = on_standby(cluster, f"BEGIN; {timeout}", read=True)
    move = "DO $$ BEGIN IF current_setting('in_hot_standby') THEN RAISE SQLSTATE '40001'; END IF; END $$"
    assert ended.value(f"{move}; END") is None
    report.value(timeout)
    cluster.sql(f"DROP TABLE {table}")
    assert report.read() == [("E", "25P03"), ("", b"")]
    assert ended.value("SELECT 1") == "1"
    assert ("D", ("7",)) in bound.ask(execute(), SYNC)
    bound.close()


def a_direct_session_is_cancelled(_, cluster):
    report, _ = in_the_way_of_truncation(cluster, direct=True)
    assert report.read()[0] == ("E", "40001")


def the_wait_blocks_no_other_table(_, cluster):
    first, second = (table_without(cluster, "n > 1") for _ in range(2))
    report = on_standby(cluster, f"{SNAPSHOT}; TABLE {second}")
    cluster.sql(f"ALTER TABLE {first} ADD m int; ALTER TABLE {second} ADD m int")
    await_held_replay(cluster)
    assert cluster.sql(f"TABLE {first}", node="node2") == [(1, None)]
    assert report.read()[0] == ("E", "40001")


def the_wait_ends_when_the_cluster_needs_replay(_, cluster):
    def commit_with_remote_apply():
        cluster.sql(f"SET synchronous_commit = remote_apply; INSERT INTO {table} VALUES (2)")

    def exceed_max_wal_size():
        cluster.sql("SELECT pg_logical_emit_message(true, '', repeat('x', 1 << 20)) FROM generate_series(1, 65)")

    def end_the_stream():
        cluster.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_replication WHERE application_name LIKE 'node2%'")

    def log_in_with_a_new_membership():
        cluster.sql("GRANT pg_read_all_stats TO app")
        cluster.client("node2", user="app").close()

    def fail_over():
        cluster.kill("node1")
        cluster.await_primary(other_than="node1")

    for cause in (commit_with_remote_apply, exceed_max_wal_size, end_the_stream, log_in_with_a_new_membership, fail_over):
        report, table = in_the_way_of_truncation(cluster)
        await_held_replay(cluster)
        cause()
        assert report.read()[0] == ("E", "40001"), cause


main(vacuum_keeps_what_a_routed_read_needs, replay_waits_for_a_lock, replay_waits_for_a_pin,
     a_transaction_that_stays_starts_no_stale_read, making_way_loses_nothing,
     a_transaction_without_a_snapshot_makes_way, a_direct_session_is_cancelled, the_wait_blocks_no_other_table,
     the_wait_ends_when_the_cluster_needs_replay, shared=impatient_replay)
