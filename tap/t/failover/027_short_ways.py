#!/usr/bin/python3
"""The work that a takeover and a rejoin leave out, counted and not timed."""
import concurrent.futures
import contextlib
import fcntl
import os
import re
import shutil
import signal
import time

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.operating import await_promotable
from pgquorum_tap.scenarios import whole_replays

CONTENT = "SELECT count(*), sum(hashtext(t::text)) FROM t"
ZERO_FILL_OFF = 'parameter "wal_init_zero" changed to "off"'


def three_nodes(test):
    cluster = test.cluster(settings={"checkpoint_timeout": "1h", "hot_standby_feedback": "off", "log_checkpoints": "on"})
    cluster.sql("CREATE TABLE t (i int PRIMARY KEY, n int) WITH (autovacuum_enabled = off);"
                "INSERT INTO t SELECT i, 0 FROM generate_series(1, 20000) i")
    return cluster


@contextlib.contextmanager
def leased(path):
    """Whoever opens the file waits meanwhile."""
    signal.signal(signal.SIGIO, signal.SIG_IGN)
    with open(path, "r+b") as file:
        wait_for(lambda: fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK) == 0, "nobody has the file open", errors=(OSError,))
        yield


def a_switchover_needs_one_checkpoint_and_its_caller_holds_no_replay_back(_test, cluster):
    await_promotable(cluster)
    old, target = cluster.await_primary(), cluster.standbys()[0]
    cluster.sql("CHECKPOINT")
    cluster.sql("CREATE TABLE slow WITH (autovacuum_enabled = off) AS SELECT 1 AS i")
    path = cluster.nodes[old].data / cluster.value("SELECT pg_relation_filepath('slow')")
    since, began = cluster.log_size(old), time.monotonic()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        with leased(path):
            call = pool.submit(cluster.value, "SELECT system.failover(%s)", (target,), target)
            cluster.await_log(old, "checkpoint starting: immediate", since)
            cluster.sql("UPDATE t SET n = n + 1")
            cluster.sql("VACUUM (TRUNCATE off) t")
            cluster.await_caught_up()
            cluster.sql("SELECT pg_sleep(1.5)")  # the agent repeats its request each second
        assert call.result() == target
    before_restart = cluster.log_since(old, since).split("restarting in place")[0]
    assert before_restart.count("checkpoint starting: immediate") == 1 or time.monotonic() - began > 20, before_restart
    cluster.await_healthy()


def the_caller_of_a_drain_holds_no_replay_back(_test, cluster):
    asked, drained = cluster.standbys()
    waits = "SELECT 1 FROM pg_stat_activity WHERE query ~ '^SELECT system.drain' AND state = 'active' AND backend_xmin IS NULL"
    cluster.sql("CREATE ROLE reader LOGIN")
    cluster.await_caught_up()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        with contextlib.closing(cluster.connect(drained, user="reader")) as client:
            client.cursor().execute("BEGIN; SELECT 1")
            call = pool.submit(cluster.value, "SELECT system.drain_node(%s)", (drained,), asked)
            wait_for(lambda: cluster.sql("TABLE system.drains", node=asked), "the drain has begun")
            wait_for(lambda: cluster.sql(waits, node=asked), "its caller has no snapshot")
        call.result()
    cluster.sql("SELECT system.undrain_node(%s)", (drained,))
    cluster.await_healthy()


def a_promotion_keeps_every_spare_segment(_test, cluster):
    await_promotable(cluster)
    target = cluster.standbys()[0]
    wal = cluster.nodes[target].data / "pg_wal"
    size, lsn = cluster.sql("SELECT pg_size_bytes(current_setting('wal_segment_size')), pg_current_wal_lsn()")[0]

    def spares():
        return [wal / name for name, in cluster.sql(
            "SELECT pg_walfile_name(%s::pg_lsn + i * %s::numeric) FROM generate_series(20, 39) i", (lsn, size))]
    for spare in spares():
        spare.touch(mode=0o600)
        os.truncate(spare, size)
        shutil.chown(spare, cluster.account)
    assert cluster.value("SELECT system.failover(%s)", (target,), target) == target
    cluster.await_healthy()
    assert all(spare.exists() for spare in spares()), sorted(os.listdir(wal))


def diverge(cluster):
    """Kills the primary with changes that all have and others that nobody has. Returns the standby that is left, and what
    its log says of the failover."""
    await_promotable(cluster)
    old = cluster.await_primary()
    sizes = {node: cluster.log_size(node) for node in cluster.nodes}
    cluster.sql("CHECKPOINT")
    for _ in range(3):
        cluster.sql("UPDATE t SET n = n + 1 WHERE i % 7 = 0; SELECT pg_switch_wal()")
    cluster.sql("UPDATE t SET n = n + 1 WHERE i = 1")
    cluster.await_caught_up()
    cluster.write_without_standbys(old, "UPDATE t SET n = -1 WHERE i % 5 = 0; CREATE TABLE alone AS TABLE t")
    cluster.kill(old)
    new = cluster.await_primary(other_than=old)
    wait_for(lambda: cluster.value("UPDATE t SET n = n + 1 WHERE i = 2 RETURNING i"), "a commit", errors=(psycopg2.Error,))
    standby, = set(cluster.nodes) - {old, new}
    return standby, cluster.log_since(standby, sizes[standby])


def rewound(cluster, node, since):
    """Returns its log."""
    cluster.await_healthy()
    cluster.await_caught_up()
    assert cluster.sql(CONTENT, node=node) == cluster.sql(CONTENT)
    assert cluster.value("SELECT to_regclass('alone') IS NULL AND min(n) >= 0 FROM t", node=node)
    log = cluster.log_since(node, since)
    assert "pg_rewind: Done" in log and "new base backup" not in log, log
    return log


def a_diverged_primary_replays_its_wal_once(_test, cluster):
    path = cluster.value("SELECT pg_relation_filepath('t')")
    old = cluster.await_primary()
    standby, said = diverge(cluster)
    assert ZERO_FILL_OFF in said, said
    wait_for(lambda: cluster.value("SHOW wal_init_zero", node=standby) == "on", "segments are filled with zeros again")
    since = cluster.log_size(old)
    with leased(cluster.nodes[old].data / path):
        cluster.start(old)
        cluster.await_log(old, "restarting in place", since)
    log = rewound(cluster, old, since)
    assert whole_replays(log) == 1, log
    assert int(re.search(r"need to copy (\d+) MB", log)[1]) < 4 * 16, "the WAL that both have is not copied"


def a_checkpoint_that_the_control_file_lacks_needs_crash_recovery(_test, cluster):
    """As on a standby that is behind with its restartpoints. And the user's wal_init_zero holds."""
    for node in cluster.nodes.values():
        with open(node.data / "postgresql.conf", "a", encoding="ascii") as conf:
            conf.write("wal_init_zero = on\n")
        cluster.sql("SELECT pg_reload_conf()", node=node.id)
        wait_for(lambda n=node: cluster.value("SELECT sourcefile LIKE '%/postgresql.conf' FROM pg_settings "
                                              "WHERE name = 'wal_init_zero'", node=n.id), "the setting is in force")
    old = cluster.await_primary()
    cluster.sql("CHECKPOINT")
    control = cluster.nodes[old].data / "global" / "pg_control"
    earlier = control.read_bytes()
    cluster.sql("UPDATE t SET n = n + 1 WHERE i % 3 = 0")
    _, said = diverge(cluster)
    assert ZERO_FILL_OFF not in said, said
    control.write_bytes(earlier)
    since = cluster.log_size(old)
    cluster.start(old)
    assert "stand-alone backend" in rewound(cluster, old, since)


def the_caller_outlives_the_queries_that_hold_replay_back(_test, cluster):
    await_promotable(cluster)
    target = cluster.standbys()[0]
    cluster.await_caught_up()
    with contextlib.closing(cluster.connect(target)) as reader:
        reader.cursor().execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM t")
        cluster.sql("BEGIN; LOCK t; COMMIT")
        wait_for(lambda: cluster.sql("SELECT 1 FROM pg_locks WHERE NOT granted", node=target), "replay waits")
        assert cluster.value("SELECT system.failover(%s)", (target,), target) == target
    cluster.await_healthy()


main(a_switchover_needs_one_checkpoint_and_its_caller_holds_no_replay_back,
     the_caller_of_a_drain_holds_no_replay_back, a_promotion_keeps_every_spare_segment,
     a_diverged_primary_replays_its_wal_once, a_checkpoint_that_the_control_file_lacks_needs_crash_recovery,
     the_caller_outlives_the_queries_that_hold_replay_back, shared=three_nodes)
