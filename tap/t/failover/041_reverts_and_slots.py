#!/usr/bin/python3
"""A machine that is reverted to a snapshot catches up. Physical slots named in pgquorum.failover_slots follow the primary."""
import subprocess
import tempfile
from pathlib import Path

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import NOT_YET, pgquorum
from pgquorum_tap.operating import await_promotable
from pgquorum_tap.way_out import follow_way_out

POSITIONS = "SELECT restart_lsn FROM pg_replication_slots WHERE slot_name = ANY(%s) ORDER BY slot_name"
NAMED = ["barman", "unused"]


def three_nodes(test):
    return test.cluster(settings={"wal_keep_size": "16MB", "min_wal_size": "32MB", "max_wal_size": "32MB"})


def await_rows(cluster, node, query, parameters, rows):
    wait_for(lambda: cluster.sql(query, parameters, node) == rows, f"{node} has {rows} for {query}", 60, NOT_YET)


def leadership(cluster):
    query = "SELECT leader, term FROM system.raft_status WHERE leader IS NOT NULL"
    return wait_for(lambda: cluster.sql(query), "Raft has a leader")[0]


def confirmed_by(cluster, node):
    """The leadership, once the node has confirmed the whole log to it."""
    leader, term = leadership(cluster)
    confirmed = cluster.sql("""SELECT 1 FROM system.raft_peers peer, system.raft_status own
                               WHERE peer.node_id = %s AND match_index = last_index AND term = %s""", (node, term), leader)
    return (leader, term) if confirmed or leader == node else None


def take_snapshot(cluster, node):
    snapshot = Path(tempfile.mkdtemp(dir=cluster.directory))
    cluster.stop(node)
    subprocess.run(["cp", "-a", cluster.nodes[node].data, cluster.nodes[node].state, snapshot], check=True)
    cluster.start(node)
    return snapshot


def revert(cluster, node, snapshot):
    """Returns where the log of the new start begins."""
    cluster.stop(node)
    for directory in (cluster.nodes[node].data, cluster.nodes[node].state):  # a reverted disk keeps its directories' inodes
        subprocess.run(["find", directory, "-type", "f", "-delete"], check=True)
        subprocess.run(["cp", "-a", snapshot / directory.name, directory.parent], check=True)
    since = cluster.log_size(node)
    cluster.start(node)
    return since


def a_reverted_machine_catches_up(_, cluster):
    cluster.await_healthy()
    node = next(node for node in cluster.standbys() if node != leadership(cluster)[0])
    snapshot = take_snapshot(cluster, node)
    cluster.await_healthy()
    cluster.sql("SELECT system.set_parameter('work_mem', '9MB')")
    await_rows(cluster, node, "SHOW work_mem", None, [("9MB",)])
    before = wait_for(lambda: confirmed_by(cluster, node), "the leader knows how far the node is")
    since = revert(cluster, node, snapshot)
    await_rows(cluster, node, "SHOW work_mem", None, [("9MB",)])
    # A new leader has no confirmation to compare with.
    wait_for(lambda: "restored data directory accepted" in cluster.log_since(node, since) or leadership(cluster) != before,
             "the node has left the voters")
    cluster.await_healthy()


def a_reverted_primary_does_not_resume(test, _):
    cluster = test.cluster(settings={"wal_keep_size": "64MB"})
    primary = cluster.await_primary()
    cluster.await_healthy()
    cluster.sql("ALTER SYSTEM SET minimum_acks = 2")  # so that no failover hides the question
    snapshot = take_snapshot(cluster, primary)
    assert cluster.await_primary() == primary
    cluster.sql("CREATE TABLE kept AS SELECT 1 AS i")
    cluster.await_healthy()
    cluster.await_log(primary, "went back in time", revert(cluster, primary, snapshot))
    follow_way_out(cluster, next(node for node in cluster.nodes if node != primary), "pgquorum config set minimum_acks 1")
    assert cluster.sql("TABLE kept", node=cluster.await_primary(other_than=primary)) == [(1,)]
    cluster.await_healthy()


def await_recorded(cluster):
    wait_for(lambda: cluster.sql("""SELECT 1 FROM system.failover_slots recorded
                                    JOIN pg_replication_slots actual USING (slot_name)
                                    WHERE actual.restart_lsn - recorded.restart_lsn BETWEEN 0 AND 16 * 2 ^ 20 - 1"""),
             "the slot's segment is recorded")
    restart = cluster.sql("SELECT restart_lsn FROM system.failover_slots WHERE slot_name = 'barman'")
    for node in cluster.nodes:
        await_rows(cluster, node, POSITIONS, [["pgquorum__physical"]], restart)
    return restart


def next_segment(cluster):
    cluster.sql("SELECT pg_logical_emit_message(true, 'x', ''), pg_switch_wal()")
    cluster.sql("SELECT pg_logical_emit_message(true, 'x', '')")


def physical_slots_follow_the_primary(_, cluster):
    cluster.await_healthy()
    cluster.sql("SELECT pg_create_physical_replication_slot('barman', true), pg_create_physical_replication_slot('unused')")
    cluster.sql("SELECT pg_replication_slot_advance('barman', pg_current_wal_flush_lsn())")
    cluster.sql("ALTER SYSTEM SET pgquorum.failover_slots = 'barman, unused, pgquorum_node2, pgquorum_node3'")
    restart = await_recorded(cluster)
    await_rows(cluster, None, "SELECT slot_name FROM system.failover_slots WHERE synchronized", None, [("barman",), ("unused",)])
    next_segment(cluster)
    await_promotable(cluster)

    old = cluster.await_primary()
    pgquorum("cluster", "switchover", cluster.standbys()[0], "--data", cluster.nodes[old].data)
    new = cluster.await_primary(other_than=old)
    assert cluster.sql(POSITIONS, [NAMED], new) == restart + [(None,)]
    await_rows(cluster, old, POSITIONS, [NAMED], [])

    for _ in range(2):
        next_segment(cluster)
    await_rows(cluster, None, "SELECT count(*) FROM system.cluster_health WHERE reason LIKE %s",
               ['%"pgquorum__physical" holds back % system.failover_slots%'], [(2,)])
    cluster.sql("SELECT pg_replication_slot_advance('barman', pg_current_wal_flush_lsn())")
    cluster.await_healthy()
    assert (later := await_recorded(cluster)) != restart
    cluster.kill(new)
    assert cluster.sql(POSITIONS, [NAMED], cluster.await_primary(other_than=new)) == later + [(None,)]
    cluster.start(new)
    cluster.await_healthy()
    await_rows(cluster, new, POSITIONS, [NAMED], [])  # it drops only the slots that are still recorded

    cluster.sql("SELECT pg_drop_replication_slot('barman')")
    for node in cluster.nodes:
        await_rows(cluster, node, POSITIONS, [["barman", "pgquorum__physical"]], [])


def a_forgotten_physical_slot_is_reported(_, cluster):
    standby = cluster.standbys()[0]
    cluster.sql("SELECT pg_create_physical_replication_slot('forgotten', true)", node=standby)
    for _ in range(3):
        next_segment(cluster)
    await_rows(cluster, None, "SELECT node_id FROM system.cluster_health WHERE reason LIKE %s",
               ['%physical replication slot "forgotten"%'], [(standby,)])
    cluster.sql("SELECT pg_drop_replication_slot('forgotten')", node=standby)


main(a_reverted_machine_catches_up, physical_slots_follow_the_primary, a_forgotten_physical_slot_is_reported,
     a_reverted_primary_does_not_resume, shared=three_nodes)
