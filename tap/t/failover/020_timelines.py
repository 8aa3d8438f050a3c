#!/usr/bin/python3
"""What a node's last life has left in pg_wal: a timeline that nobody ordered, and one that had only begun to arrive."""
import shutil
import signal
import subprocess

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import bindir

SEGMENT = 16 << 20


def three_nodes(test):
    cluster = test.cluster()
    cluster.sql("CREATE TABLE t (what text)")
    return cluster


def timeline(cluster, node):
    return int(cluster.value("SELECT pg_walfile_name(pg_current_wal_lsn())", node=node)[:8], 16)


def everybody_has(cluster, what):
    cluster.await_healthy()
    # A copy that begins while a commit waits for its standby shows that commit only after a later one, also in plain PostgreSQL.
    cluster.sql("SELECT pg_logical_emit_message(true, 'test', '')")
    cluster.await_caught_up()
    for node in cluster.nodes:
        assert cluster.value("SELECT count(*) FROM t WHERE what = %s", (what,), node) == 1, f"{node} lacks the row"


def promote_unnoticed(cluster, node):
    """Returns the timeline that it has begun."""
    cluster.await_caught_up()
    cluster.signal_processes(node, "pgquorum consensus", signal.SIGSTOP)
    assert cluster.value("SELECT pg_promote()", node=node)
    return timeline(cluster, node)


def switch_over(cluster, target):
    wait_for(lambda: cluster.value("SELECT leader FROM system.raft_status", node=target) in
             [n for n in cluster.nodes if cluster.runs(n)], "a living node leads")
    cluster.sql("SELECT system.failover(%s)", (target,), node=target)


def a_timeline_begun_by_hand_is_not_the_clusters(_test, cluster):
    """22: it has the same number as the cluster's and is longer, and its node is one of two that are left."""
    old = cluster.await_primary()
    twin, heir = cluster.standbys()
    own = promote_unnoticed(cluster, twin)
    for _ in range(3):
        cluster.sql("SELECT pg_switch_wal()", node=twin)
        cluster.sql("CHECKPOINT", node=twin)
    cluster.kill(twin)
    switch_over(cluster, heir)
    assert timeline(cluster, heir) == own, "the number was to be used twice"
    cluster.sql("INSERT INTO t VALUES ('beside the twin')")
    cluster.kill(heir)
    cluster.kill(old)
    since = cluster.log_size(twin)
    cluster.start(twin)
    cluster.start(old)
    cluster.await_log(twin, "-> pledged", since)
    cluster.await_log(twin, "pledged -> ", since)
    cluster.start(heir)
    everybody_has(cluster, "beside the twin")
    assert f"ignoring timeline {own}, which was created by a manual promotion" in cluster.log_since(twin, since)


def a_timeline_begun_by_hand_does_not_leave_its_node(test, cluster):
    """A recruit that fetches WAL from a standby would follow that one's promotion."""
    twin, fetcher = cluster.standbys()
    source, keys = cluster.nodes[twin], cluster.nodes[fetcher].state / "pki"
    received = cluster.directory / "received"
    received.mkdir()
    shutil.chown(received, cluster.account)
    receiver = subprocess.Popen(
        [bindir() / "pg_receivewal", "--no-loop", "-D", received, "-d",
         f"host={source.id}.member.pgquorum hostaddr={source.host} port={source.port} user=pgquorum_replicator"
         f" application_name={fetcher}.t0 sslmode=verify-ca sslrootcert={keys}/member-{source.id}.crt"
         f" sslcert={keys}/node.crt sslkey={keys}/node.key"],
        stderr=subprocess.PIPE, text=True, user=cluster.account, cwd="/")
    test.on_end(receiver.kill)
    wait_for(lambda: cluster.sql("SELECT 1 FROM pg_stat_replication WHERE state = 'streaming'", node=twin), "it streams")
    own = promote_unnoticed(cluster, twin)
    assert "cannot send data to other members" in receiver.communicate(timeout=30)[1]
    assert not list(received.glob(f"{own:08X}*"))
    since = cluster.log_size(twin)
    cluster.signal_processes(twin, "pgquorum consensus", signal.SIGCONT)
    cluster.await_log(twin, "rewinding", since)
    cluster.sql("INSERT INTO t VALUES ('beside the fetch')")
    everybody_has(cluster, "beside the fetch")
    assert not list((source.data / "pg_wal").glob(f"{own:08X}*")), "it would be replayed when the cluster takes that number"


def a_promotion_that_did_not_end_costs_a_new_copy(_test, cluster):
    """The signal file is gone and the history is written; the control file is still a standby's."""
    node = cluster.standbys()[0]
    data = cluster.nodes[node].data
    cluster.kill(node)
    parent = timeline(cluster, cluster.await_primary())
    begun, fork = parent + 1, cluster.value("SELECT pg_current_wal_lsn()::text")
    history = data / "pg_wal" / f"{begun:08X}.history"
    history.write_text(history.with_stem(f"{parent:08X}").read_text() + f"\n{parent}\t{fork}\tno recovery target specified\n")
    shutil.chown(history, cluster.account)
    (data / "standby.signal").unlink()
    since = cluster.log_size(node)
    cluster.start(node)
    cluster.await_log(node, f"it is not known who began timeline {begun}", since)
    cluster.await_log(node, "taking a new base backup", since)
    cluster.sql("INSERT INTO t VALUES ('after the doubt')")
    everybody_has(cluster, "after the doubt")


def a_half_received_segment_hides_nothing(_test, cluster):
    """35: a new timeline is sent from the beginning of its first segment. What the standby had of that segment before still
    counts when it dies after the first page."""
    node, heir = cluster.standbys()
    cluster.sql("SELECT pg_switch_wal()")
    cluster.sql("INSERT INTO t SELECT 'in the first segment' FROM generate_series(1, 1000)")
    cluster.await_caught_up()
    had = cluster.value("SELECT pg_last_wal_replay_lsn()::text", node=node)
    cluster.freeze(node, "checkpointer")  # no restart point behind the fork
    cluster.freeze(node, "background writer")
    switch_over(cluster, heir)
    cluster.await_healthy()
    cluster.await_caught_up()
    first = cluster.nodes[node].data / "pg_wal" / cluster.value("SELECT pg_walfile_name(%s)", (had,), heir)
    for each in cluster.nodes:
        cluster.kill(each)
    with open(first, "r+b") as segment:
        segment.seek(8192)
        segment.write(bytes(SEGMENT - 8192))
    since = cluster.log_size(node)
    cluster.start(node)
    cluster.await_log(node, "starting -> ", since)
    wait_for(lambda: cluster.value("SELECT pg_last_wal_replay_lsn() >= %s", (had,), node), "it is where it was", 20)
    for each in cluster.nodes:
        if each != node:
            cluster.start(each)
    cluster.sql("INSERT INTO t VALUES ('after the segment')", node=cluster.await_primary())
    everybody_has(cluster, "after the segment")


main(a_timeline_begun_by_hand_is_not_the_clusters, a_timeline_begun_by_hand_does_not_leave_its_node,
     a_promotion_that_did_not_end_costs_a_new_copy, a_half_received_segment_hides_nothing, shared=three_nodes)
