#!/usr/bin/python3
"""The views of load, latency, memory and the cluster's state show real measurements, on every node."""
import contextlib
import itertools
import os
import signal

import psycopg2
import psycopg2.extras

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import NOT_YET

VIEWS = ("node_stats", "network_latency", "memory_usage", "cluster_status", "replication_stats")
WEIGHTS = {"cpu": 30, "memory": 20, "disk": 20, "network": 15, "replication": 15}


def three_nodes(test):
    cluster = test.cluster()
    cluster.sql("CREATE ROLE watcher LOGIN IN ROLE pgquorum_monitor; CREATE ROLE outsider; CREATE TABLE t (i integer)")
    cluster.await_caught_up()
    return cluster


def rows(cluster, query, node=None):
    """Dictionaries, as a role that may only monitor sees them."""
    with contextlib.closing(cluster.admin(node)) as connection:
        cursor = connection.cursor(cursor_factory=psycopg2.extras.RealDictCursor)
        cursor.execute(f"SET ROLE watcher; {query}")
        return cursor.fetchall()


def await_rows(cluster, query, count=1, node=None):
    def found():
        result = rows(cluster, query, node)
        return result if len(result) == count else None
    return wait_for(found, f"{count} rows of {query}", 60, NOT_YET)


def every_node_shows_the_load_of_all(test, cluster):
    cluster.await_healthy()
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGESIZE")
    for node in cluster.members():
        for row in await_rows(cluster, "SELECT * FROM system.node_stats s WHERE s IS NOT NULL", 3, node):
            space = os.statvfs(cluster.nodes[row["node_id"]].data)
            assert 0 < row["disk_used_bytes"] <= row["disk_total_bytes"] <= space.f_blocks * space.f_frsize, row
            assert 0 < row["memory_used_bytes"] <= row["memory_limit_bytes"] <= memory, row
            assert 0 <= row["cpu_percent"] <= 100 and row["is_self"] == (row["node_id"] == node), row
            hundredths = sum(row[f"{part}_health"] * weight for part, weight in WEIGHTS.items())
            assert row["health_score"] == (0 if row["status"] == "fenced" else (hundredths + 50) // 100), row
    await_rows(cluster, "SELECT node_id FROM system.cluster_health JOIN system.node_stats USING (node_id, health_score)", 3)


def statements_and_connections_are_counted(test, cluster):
    standby = cluster.standbys()[0]
    with contextlib.ExitStack() as stack:
        sessions = [stack.enter_context(contextlib.closing(cluster.connect(standby))) for _ in range(5)]

        def shown():
            sessions[0].cursor().execute("SELECT pg_sleep(0.1)")
            return rows(cluster, f"SELECT FROM system.node_stats WHERE node_id = '{standby}' AND connections >= 5 "
                                 "AND queries_per_second > 0 AND query_p99_ms > 90 "
                                 "AND query_p95_ms BETWEEN query_p50_ms AND query_p99_ms")
        wait_for(shown, "the primary shows the standby's sessions and slow statements")


def leader_is_a_name_for_the_leader(test, cluster):
    standby = cluster.standbys()[0]
    leader = await_rows(cluster, "SELECT leader FROM system.raft_status WHERE leader IS NOT NULL", node=standby)[0]["leader"]
    for query in ("SELECT * FROM system.node_stats WHERE node_id = 'leader'",
                  "SELECT node_id FROM system.node_stats s WHERE 'leader' = s.node_id",
                  "SELECT node_id FROM system.node_stats WHERE node_id IN ('leader', 'nobody')",
                  "PREPARE p (varchar) AS SELECT node_id FROM system.node_stats WHERE node_id = $1; EXECUTE p ('leader')",
                  "SELECT node_id FROM system.node_stats WHERE node_id = ANY ('{leader,NULL}')",
                  "SELECT node_id FROM system.node_stats WHERE node_id = ANY (ARRAY[['leader'], ['nobody']]::varchar[])",
                  "SELECT node_id FROM system.node_stats WHERE node_id = ANY (string_to_array('leader nobody', ' '))",
                  "SELECT node_id FROM system.node_stats WHERE NOT node_id <> ALL ('{leader}')",
                  "SELECT node_id FROM system.node_stats WHERE node_id IS NOT DISTINCT FROM 'leader'",
                  "SET plan_cache_mode = force_generic_plan; PREPARE a (varchar[]) AS "
                  "SELECT node_id FROM system.node_stats WHERE node_id = ANY ($1); EXECUTE a ('{leader}')",
                  "SELECT node_id FROM system.node_stats EXCEPT SELECT node_id FROM system.node_stats WHERE node_id <> 'leader'",
                  "SELECT (SELECT n FROM (SELECT node_id AS n FROM system.node_stats) s WHERE n = 'leader') AS node_id",
                  "SELECT DISTINCT node_id FROM system.network_latency WHERE node_id = 'leader'",
                  "SELECT DISTINCT node_id FROM system.memory_usage WHERE node_id = 'leader'"):
        assert [row["node_id"] for row in await_rows(cluster, query, node=standby)] == [leader], query
    assert len(rows(cluster, "SELECT * FROM system.node_stats")) == 3
    assert rows(cluster, "SELECT node_id FROM (SELECT 'leader' AS node_id) node_stats WHERE node_id = 'leader'")


def latency_is_known_for_all_pairs(test, cluster):
    for node in cluster.members():
        links = await_rows(cluster, "SELECT * FROM system.network_latency WHERE connected AND latency_ms > 0", 6, node)
        assert {(link["node_id"], link["peer_id"]) for link in links} == set(itertools.permutations(cluster.members(), 2))
        assert all(max(link["latency_ms"], link["avg_latency_ms"]) <= link["max_latency_ms"] for link in links), links


def memory_is_shown_with_its_bounds(test, cluster):
    def usage(component):
        return await_rows(cluster, f"SELECT * FROM system.memory_usage WHERE component = '{component}'", 3)
    assert {row["limit_entries"] for row in usage("raft_uncommitted")} == {100_000}
    assert all(row["used_bytes"] > 100_000 and row["limit_bytes"] is None for row in usage("consensus_worker"))
    assert all(row["used_entries"] > 0 and row["on_disk"] and row["may_be_full"] for row in usage("raft_log"))
    cluster.sql("SELECT system.create_join_token() FROM generate_series(1, 52)")
    wait_for(lambda: all(row["used_percent"] >= 80 and not row["may_be_full"] for row in usage("join_tokens")), "tokens count")


def lag_counts_wal_that_does_not_arrive(test, cluster):
    cluster.await_healthy()
    standby = cluster.standbys()[0]
    stats = f"SELECT * FROM system.replication_stats WHERE node_id = '{standby}' AND "
    cluster.signal_processes(standby, "walreceiver", signal.SIGSTOP)
    try:
        cluster.sql("INSERT INTO t SELECT generate_series(1, 10000)")
        row, = await_rows(cluster, stats + "replication_lag_seconds > 1.5")
        assert row["replay_lag_bytes"] > 100_000, row
        assert abs(row["lag_percentage"] - row["replication_lag_seconds"] * 100 / 60) < 0.1, row
        await_rows(cluster, f"SELECT FROM system.node_stats WHERE node_id = '{standby}' AND replication_health < 100")
    finally:
        cluster.signal_processes(standby, "walreceiver", signal.SIGCONT)

    def flows():
        cluster.sql("INSERT INTO t SELECT generate_series(1, 1000)")
        return rows(cluster, stats + "is_healthy AND replication_lag_seconds < 1 "
                                     "AND bytes_per_second > 0 AND apply_rate_mbps > 0")
    wait_for(flows, "the standby has caught up")


def others_may_not_look(test, cluster):
    for view in VIEWS:
        with contextlib.suppress(psycopg2.errors.InsufficientPrivilege):
            cluster.sql(f"SET ROLE outsider; SELECT * FROM system.{view}")
            raise AssertionError(f"{view} is open to everybody")


def the_views_answer_without_a_quorum(test, cluster):
    primary = cluster.await_primary()
    survivor, other = cluster.standbys()
    status = ("SELECT * FROM system.cluster_status "
              "WHERE (state, has_quorum, total_nodes, healthy_nodes, failed_nodes, quorum_members) = ")
    row, = await_rows(cluster, status + "('healthy', true, 3, 3, 0, 3) AND leader IS NOT NULL", node=survivor)
    assert (row["primary_node"], row["active_recoveries"], row["quorum_required"]) == (primary, 0, 2), row
    assert row["elections"] > 0, row
    cluster.kill(other)
    await_rows(cluster, status + "('degraded', true, 3, 2, 1, 2)", node=survivor)
    cluster.kill(primary)
    await_rows(cluster, status + "('down', false, 3, 0, 2, 1)", node=survivor)
    nodes = "SELECT FROM system.node_stats WHERE "
    await_rows(cluster, nodes + "status = 'failed' AND health_score = 0 AND cpu_percent IS NULL", 2, survivor)
    await_rows(cluster, nodes + "is_self AND network_health = 0 AND cpu_percent IS NOT NULL", 1, survivor)
    links = rows(cluster, "SELECT * FROM system.network_latency", survivor)
    assert len(links) == 6 and all(link["connected"] is (False if link["node_id"] == survivor else None) for link in links), links
    assert {row["node_id"] for row in rows(cluster, "SELECT node_id FROM system.memory_usage", survivor)} == {survivor}
    await_rows(cluster, f"SELECT FROM system.replication_stats WHERE node_id = '{survivor}' AND NOT is_healthy "
                        "AND replication_lag_seconds > 1", node=survivor)


main(every_node_shows_the_load_of_all, statements_and_connections_are_counted, leader_is_a_name_for_the_leader,
     latency_is_known_for_all_pairs, memory_is_shown_with_its_bounds, lag_counts_wal_that_does_not_arrive, others_may_not_look,
     the_views_answer_without_a_quorum, shared=three_nodes)
