#!/usr/bin/python3
"""Instances die, freeze and leave under load: no commit is lost, no read is stale, and they come back by themselves."""
import concurrent.futures
import contextlib
import os
import random
import signal
import time

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import pgquorum
from pgquorum_tap.history import History, Read, Write, anomalies
from pgquorum_tap.instances import Instances
from pgquorum_tap.metrics import await_metrics

KILLS = int(os.environ.get("FUSION_KILLS", "50"))
SEED = int(os.environ.get("FUSION_SEED", "1"))
# Small caches and frequent checkpoints, so that pages are evicted, written and frozen all the time.
SETTINGS = {"pgquorum.fusion_cache": "8MB", "pgquorum.fusion_checkpoint_timeout": 2, "pgquorum.fusion_freeze_age": 1000}
MIGRATIONS = ("CREATE INDEX CONCURRENTLY extra ON lists ((key + 1))", "ALTER TABLE lists ADD spare int DEFAULT 1", "VACUUM lists",
              "REINDEX TABLE lists", "DROP INDEX CONCURRENTLY extra", "ALTER TABLE lists DROP spare", "VACUUM ANALYZE lists",
              "REINDEX INDEX CONCURRENTLY lists_pkey")


def assert_right(test, history):
    found = history.anomalies()
    test.note(f"{dict(history.commits)} commits, {len(history.reads)} reads, errors {dict(history.errors)}")
    assert not found, "\n".join(found[:10])
    assert not history.errors["rows"] and not history.errors["40P01"], history.errors
    assert not any(str(code).startswith("XX") for code in history.errors), history.errors
    history.cluster.assert_intact()


def the_checker_names_each_anomaly(test):
    writes = [Write(1, [0, 1], "committed", 10), Write(2, [0, 1], "committed", 20), Write(3, [0, 1], "aborted", 30)]
    final = {0: [1, 2], 1: [1, 2]}

    def kinds(lists=None, began=0, ending=None):
        reads = [Read("node1", began, began + 1, dict(enumerate(lists)))] if lists else []
        return {sentence.split(":")[0] for sentence in anomalies(writes, reads, ending or final)}
    assert kinds([(1, 1), (1, 1)], 15) == set()
    assert kinds([(1, 1), (1, 1)], 25) == {"stale read"}
    assert kinds([(2, 2), (1, 1)]) == {"fractured read"}
    assert "dirty read" in kinds([(2, 3), (2, 3)])
    assert kinds(ending={0: [1, 2], 1: [2, 1]}) == {"write cycle"}
    for ending in ({0: [2], 1: [1, 2]}, {0: [1, 2, 3], 1: [1, 2, 3]}, {0: [1, 2, 2], 1: [1, 2]}):
        assert "lost, repeated or partial write" in kinds(ending=ending)


def a_standby_and_the_primary_die_under_load(test):
    cluster = test.cluster(Instances, supervise=True, settings=SETTINGS)
    history = History(cluster)
    for victim in ("node2", "node1"):
        history.await_commits(cluster.data_nodes())
        before = cluster.incarnation(victim)
        cluster.kill_postmaster(victim)
        history.await_commits(cluster.data_nodes())
        cluster.await_instances()
        assert cluster.incarnation(victim) > before
    for statement in MIGRATIONS:
        cluster.sql(statement)
    assert_right(test, history)


def the_checker_catches_a_real_fault(test):
    """Ordinary tables on standbys that do not replay give stale reads."""
    cluster = test.cluster(nodes=2)
    cluster.sql("ALTER SYSTEM SET synchronous_commit = local")
    history = History(cluster, using="heap")
    cluster.await_caught_up()
    cluster.sql("SELECT pg_wal_replay_pause()", node="node2")
    history.await_commits(["node1"])
    reads = sum(read.node == "node2" for read in history.reads)
    wait_for(lambda: sum(read.node == "node2" for read in history.reads) > reads + 4, "node2 is read")
    assert any(sentence.startswith("stale read") for sentence in history.anomalies())


def many_kills_beside_migrations(test):
    cluster = test.cluster(Instances, supervise=True, settings=SETTINGS)
    history, dice, pauses = History(cluster), random.Random(SEED), []
    for kill in range(KILLS):
        history.await_commits(cluster.data_nodes())
        try:
            cluster.sql(MIGRATIONS[kill % len(MIGRATIONS)])
        except psycopg2.Error as error:
            test.note(f"migration: {error}")
        victims = dice.sample(cluster.data_nodes(), dice.choice((1, 1, 1, 1, 2, 3)))
        began = time.monotonic()
        for victim in victims:
            if title := dice.choice((None, None, "fusion service", "checkpointer")):
                cluster.signal_processes(victim, title, signal.SIGKILL)
            else:
                cluster.kill_postmaster(victim)
        if len(victims) == 1:
            history.await_commits(set(cluster.data_nodes()) - set(victims))
            pauses.append(time.monotonic() - began)
        history.await_commits(cluster.data_nodes())
        cluster.await_healthy()
    test.note(f"commits resumed after at most {max(pauses, default=0):.2f} s; "
              f"{len(list(cluster.storage.glob('truncated-??')))} transaction tables were truncated")
    cluster.await_instances()
    assert_right(test, history)


def the_books_balance_after_kills_with_small_caches(test):
    cluster = test.cluster(Instances, supervise=True, settings=SETTINGS)
    cluster.init_pgbench(scale=2)
    count = "SELECT count(*) FROM pgbench_history"
    for victim in ("node3", "node1", "node2"):
        before = cluster.value(count)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            load = pool.submit(cluster.pgbench, cluster.data_nodes(), "-c", 2, "-t", 300, check=False)
            wait_for(lambda: cluster.value(count) > before + 300, "the load runs")
            cluster.kill_postmaster(victim)
            runs = load.result()
        cluster.await_healthy()
        cluster.await_instances()
        assert cluster.value(count) >= before + sum(run[0] for run in runs if run) and any(runs), runs
        assert all(cluster.books_balance(node) for node in cluster.data_nodes())
        cluster.sql("VACUUM")
    cluster.assert_intact()


def a_switchover_leaves_the_other_instances_running(test):
    cluster = test.cluster(Instances, supervise=True, settings=SETTINGS)
    history = History(cluster)
    history.await_commits(cluster.data_nodes())
    before = [cluster.incarnation(node) for node in ("node2", "node3")]
    open_across = cluster.connect("node2").cursor()
    cluster.sql("CREATE TABLE across (id serial) USING fusion")
    open_across.execute("BEGIN; INSERT INTO across DEFAULT VALUES")
    pgquorum("cluster", "switchover", "node2", "--url", cluster.node_url("node3"))
    open_across.execute("INSERT INTO across SELECT FROM generate_series(1, 20); COMMIT")
    cluster.sql("ALTER TABLE across ADD PRIMARY KEY (id); INSERT INTO across DEFAULT VALUES")
    history.await_commits(cluster.data_nodes())
    assert [cluster.incarnation(node) for node in ("node2", "node3")] == before
    assert cluster.value("SELECT count(*) FROM across", node="node1") == 22
    assert_right(test, history)


def a_frozen_instance_counts_until_it_is_fenced(test):
    cluster = test.cluster(Instances, supervise=True, settings=SETTINGS | {"pgquorum.fusion_heartbeat_timeout": "3s"})
    cluster.sql("CREATE TABLE held (n int) USING fusion")
    cluster.sql("INSERT INTO held VALUES (1)", node="node3")  # only its cache has the page
    history = History(cluster)
    history.await_commits(cluster.data_nodes())
    cluster.pause("node3")
    wait_for(lambda: ("node3", "evicted") in cluster.roster("node1"), "node3 is evicted")
    committed = sum(history.commits.values())
    assert cluster.error("SET pgquorum.fusion_transfer_timeout = 200; TABLE held", "node1").pgcode == "RX303"
    assert sum(history.commits.values()) == committed, "a commit was acknowledged that node3 may not see"
    # It wakes up, finds that it is evicted, and restarts.
    cluster.resume("node3")
    history.await_commits(cluster.data_nodes())
    cluster.await_healthy()
    # This time it stays frozen, and the command ends it.
    command = f"{os.environ['PGQUORUM_BINDIR']}/pgquorum sandbox kill --dir {cluster.directory} $PGQUORUM_NODE"
    cluster.sql("ALTER SYSTEM SET pgquorum.fusion_fence_command = %s", (command,))
    cluster.pause("node3")
    wait_for(lambda: [row[0] for row in cluster.roster("node1")] == ["node1", "node2"], "node3 is fenced and recovered")
    history.await_commits(["node1", "node2"])
    assert_right(test, history)


def a_cut_interconnect_evicts_the_standby(test):
    cluster = test.cluster(Instances, supervise=True, settings=SETTINGS | {"pgquorum.fusion_heartbeat_timeout": "3s"})
    history = History(cluster)
    history.await_commits(cluster.data_nodes())
    before = [cluster.incarnation(node) for node in cluster.data_nodes()]
    [service] = cluster.signal_processes("node2", "fusion service", signal.SIGSTOP)
    wait_for(lambda: ("node2", "evicted") in cluster.roster("node1"), "node2 is evicted")
    os.kill(service, signal.SIGCONT)
    history.await_commits(cluster.data_nodes())
    assert [cluster.incarnation(node) == life for node, life in zip(cluster.data_nodes(), before)] == [True, False, True]
    assert_right(test, history)


def a_commit_in_doubt_is_decided_by_the_next_primary(test):
    """The primary dies while the commit record of a change of catalogs and rows is on its way."""
    cluster = test.cluster(Instances, supervise=True, settings=SETTINGS)
    cluster.sql("CREATE TABLE doubt USING fusion AS SELECT 0 n")
    for turn in range(6):
        primary, done = cluster.await_primary(), [cluster.value("SELECT n FROM doubt")]
        first = done[0]

        def rewrite(node=primary, done=done):
            with contextlib.suppress(psycopg2.Error), cluster.connect(node).cursor() as session:
                while True:
                    session.execute(f"TRUNCATE doubt; INSERT INTO doubt VALUES ({done[-1] + 1});"
                                    f"COMMENT ON TABLE doubt IS '{done[-1] + 1}'")
                    done.append(done[-1] + 1)

        def read(node):
            with contextlib.suppress(psycopg2.OperationalError), cluster.connect(node).cursor() as session:
                while not writer.done():
                    session.execute("SELECT count(*) FROM doubt")
                    assert session.fetchall() == [(1,)], "a standby saw the new table without its row"
        with concurrent.futures.ThreadPoolExecutor() as pool:
            writer = pool.submit(rewrite)
            reader = pool.submit(read, cluster.standbys()[0])
            wait_for(lambda: done[-1] > first + 10 + turn, "tables are rewritten")
            cluster.signal_processes(primary, "fusion service", signal.SIGKILL)
            reader.result()
        cluster.await_healthy()
        cluster.await_instances()
        for node in cluster.data_nodes():
            [(number, comment)] = cluster.sql("SELECT n, obj_description('doubt'::regclass)::int FROM doubt", node=node)
            assert number == comment and number - done[-1] in (0, 1), (node, number, comment, done[-1])
    wait_for(lambda: cluster.sql("SELECT * FROM system.fusion_check()") == [], "the orphaned segments are removed")


def a_recovery_that_fails_is_overdue_and_goes_on(test):
    cluster = test.cluster(Instances, settings={"pgquorum.fusion_recovery_timeout": 1})
    cluster.sql("CREATE TABLE saved (n int) USING fusion")
    cluster.sql("INSERT INTO saved VALUES (1)", node="node3")
    instance = cluster.value("SELECT instance FROM system.fusion_members WHERE node_name = 'node3'")
    control = cluster.storage / f"control-{instance:02}"
    control.chmod(0)
    cluster.kill_postmaster("node3")
    overdue = "SELECT recovery_overdue FROM system.fusion_service"
    wait_for(lambda: cluster.value(overdue), "the recovery is overdue")
    await_metrics(cluster.nodes["node2"], lambda m: m.value("cache_fusion_recovery_overdue") == 1, "the metric says so")
    assert any("could not recover a fusion instance" in node.log.read_text() for node in cluster.nodes.values())
    control.chmod(0o600)
    assert cluster.sql("TABLE saved") == [(1,)]
    wait_for(lambda: not cluster.value(overdue), "the recovery has ended")


def nine_instances_go_on_without_their_primary(test):
    cluster = test.cluster(Instances, nodes=9, supervise=True, timeout=300, settings={"pgquorum.fusion_cache": "8MB"})
    cluster.await_instances()
    history = History(cluster)
    history.await_commits(cluster.data_nodes())
    primary, began = cluster.await_primary(), time.monotonic()
    cluster.kill_postmaster(primary)
    history.await_commits(set(cluster.data_nodes()) - {primary})
    test.note(f"the others committed again after {time.monotonic() - began:.1f} s")
    history.await_commits(cluster.data_nodes())
    cluster.await_instances()
    assert_right(test, history)


main(the_checker_names_each_anomaly, a_standby_and_the_primary_die_under_load, the_checker_catches_a_real_fault,
     many_kills_beside_migrations, the_books_balance_after_kills_with_small_caches,
     a_switchover_leaves_the_other_instances_running, a_frozen_instance_counts_until_it_is_fenced,
     a_cut_interconnect_evicts_the_standby, a_commit_in_doubt_is_decided_by_the_next_primary,
     a_recovery_that_fails_is_overdue_and_goes_on, nine_instances_go_on_without_their_primary)
