#!/usr/bin/python3
"""A new primary dies after the standbys have fetched its timeline's history, and before they have any WAL of that timeline."""
import shutil
import signal

from pgquorum_tap import main, wait_for
from pgquorum_tap.operating import await_promotable

SEGMENT, PAGE = 16 << 20, 8192


def three_nodes(test):
    cluster = test.cluster()
    cluster.sql("CREATE TABLE t (n int)")
    return cluster


def replayed(cluster, node):
    return wait_for(lambda: cluster.value("SELECT (pg_last_wal_replay_lsn() - '0/0')::bigint FROM pg_stat_activity "
                                          "WHERE wait_event = 'RecoveryRetrieveRetryInterval'", node=node),
                    f"{node} has replayed its WAL", errors=(IndexError,))


def announce_timeline(cluster, node, parent, fork, first_page):
    """Leaves in pg_wal what a walreceiver would have. The id is not the next one, which the cluster takes to be unused."""
    wal = cluster.nodes[node].data / "pg_wal"
    history = (wal / f"{parent:08X}.history").read_bytes() + f"\n{parent}\t{fork >> 32:X}/{fork % 2**32:X}\tpromoted\n".encode()
    files = {f"{parent + 2:08X}.history": history, f"{parent + 1:08X}.history": b""}
    if first_page:
        segment = f"{fork >> 32:08X}{fork % 2**32 // SEGMENT:08X}"
        files[f"{parent + 2:08X}{segment}"] = (wal / f"{parent:08X}{segment}").read_bytes()[:PAGE].ljust(SEGMENT, b"\0")
    for name, content in files.items():
        (wal / "staged").write_bytes(content)
        shutil.chown(wal / "staged", cluster.account)
        (wal / "staged").rename(wal / name)


def fail_over(cluster, informed, beyond, lagging=False):
    """`informed`: which standbys hear of the timeline. It forks `beyond` bytes after the end of their WAL."""
    await_promotable(cluster)
    primary, standbys = cluster.await_primary(), cluster.standbys()
    cluster.sql("SELECT system.pause_failover()")
    parent = int(cluster.value("SELECT pg_walfile_name(pg_switch_wal())")[:8], 16)
    cluster.sql("TRUNCATE t; INSERT INTO t SELECT generate_series(1, 1000)")
    cluster.await_caught_up()
    if lagging:
        port = cluster.value("SELECT client_port FROM pg_stat_replication WHERE application_name ^@ %s", (standbys[1],))
        cluster.freeze_walsenders(primary, f"({port})")
    cluster.sql("INSERT INTO t SELECT generate_series(1001, 2000)")
    if not lagging:
        cluster.await_caught_up()
    cluster.kill(primary)
    since = {node: cluster.log_size(node) for node in standbys}
    fork = max(replayed(cluster, node) for node in standbys) + beyond
    for node in standbys[informed]:
        cluster.freeze(node, "startup")  # it must not ask the old primary for that timeline
        announce_timeline(cluster, node, parent, fork, first_page=not beyond)
    wait_for(lambda: cluster.value("SELECT leader FROM system.raft_status", node=standbys[0]) in standbys, "a standby leads")
    cluster.sql("SELECT system.resume_failover()", node=standbys[0])
    for node in standbys[informed]:
        cluster.await_log(node, "following -> recruit_stop", since[node])
        cluster.signal_processes(node, "startup", signal.SIGCONT)
    cluster.await_primary(other_than=primary)
    cluster.start(primary)
    cluster.await_healthy()
    cluster.await_caught_up()
    for node in cluster.nodes:
        assert cluster.value("SELECT count(*) FROM t", node=node) == 2000
    for node in standbys:
        log = cluster.log_since(node, since[node])
        assert "PANIC" not in log and "base backup" not in log, log


def the_first_segment_is_incomplete(_, cluster):
    fail_over(cluster, slice(2), beyond=0)


def no_standby_has_reached_the_fork(_, cluster):
    fail_over(cluster, slice(2), beyond=800, lagging=True)


def only_the_follower_knows_the_timeline(_, cluster):
    fail_over(cluster, slice(1, 2), beyond=800, lagging=True)


main(the_first_segment_is_incomplete, no_standby_has_reached_the_fork, only_the_follower_knows_the_timeline, shared=three_nodes)
