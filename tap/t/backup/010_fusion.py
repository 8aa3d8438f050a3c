#!/usr/bin/python3
"""Fusion tables in the repository: every restore is one moment of all instances and of the ordinary tables."""
import contextlib
import random
import shutil
import signal
import threading

import psycopg2
from pgquorum_tap import main, wait_for
from pgquorum_tap.backup import BackedUp, query_copy
from pgquorum_tap.cluster import NOT_YET, pgquorum
from pgquorum_tap.fusion import closed_to_older_releases
from pgquorum_tap.index_methods import SCHEMA, changes, compare_searches, create_indexes
from pgquorum_tap.instances import Instances
from pgquorum_tap.operating import await_rows
from pgquorum_tap.ports import free_ports

SETTINGS = {"pgquorum.fusion_cache": "8MB", "pgquorum.fusion_checkpoint_timeout": "1s",
            "pgquorum.fusion_mixed_transactions": "on"}
ORDERS = "SELECT array_agg(id ORDER BY id) FROM orders"


class BackedUpInstances(BackedUp, Instances):
    def up(self):
        super().up()
        self.sql("CREATE TABLE orders (id int PRIMARY KEY) USING fusion; INSERT INTO orders VALUES (1)")
        return self.configure()

    def mark(self, name):
        self.sql("SELECT system.create_restore_point(%s)", (name,))
        self.archive_all()
        return f"name:{name}"


def a_restore_point_is_exact_and_becomes_a_cluster(test):
    cluster = test.cluster(BackedUpInstances, nodes=2, settings=SETTINGS)
    # Half of the indexes' entries come from the backup, and half from archived redo.
    cluster.sql(SCHEMA + changes("plain", 1, 600))
    create_indexes(cluster)
    cluster.sql(changes("item", 1, 300))
    cluster.backup("incremental")
    cluster.sql(changes("item", 301, 600), node="node2")
    with contextlib.closing(cluster.connect("node2")) as unfinished:
        unfinished.cursor().execute("BEGIN; INSERT INTO orders VALUES (9)")
        cluster.sql("INSERT INTO orders VALUES (2)", node="node2")
        wait_for(lambda: cluster.sql("VACUUM orders") or closed_to_older_releases(cluster.storage), "pages are marked")
        cluster.sql("SELECT system.create_restore_point('before')")
    cluster.sql("INSERT INTO orders VALUES (3); DROP TABLE orders")
    cluster.mark("after")
    assert "is not empty" in cluster.refusal("latest", "--fusion-storage", cluster.directory / "fusion-storage")
    port = free_ports(2)
    data, done = cluster.restore("name:before", "--cluster", "again", "--node-id", "n1", "--listen", f"127.0.0.1:{port}",
                                 "--raft", f"127.0.0.1:{port + 1}", "--set", "pgquorum.http_port=0")
    assert "the consistent cut at LSN" in done.stdout
    (restored,) = {path.parent for path in cluster.directory.rglob("control-*")} - {cluster.storage}
    assert closed_to_older_releases(restored)
    pgquorum("node", "start", "--data", data)
    test.on_end(pgquorum, "node", "stop", "--data", data, "--mode", "immediate")
    cluster.nodes["again"] = cluster.nodes["node1"]._replace(port=port)
    cluster.await_open("again")
    assert cluster.value(f"INSERT INTO orders VALUES (9); {ORDERS}", node="again") == [1, 2, 9]
    compare_searches(cluster, 1, "again")
    assert cluster.sql("SELECT * FROM system.fusion_check() WHERE relation IS NOT NULL", node="again") == []
    assert not list(cluster.nodes["node1"].data.glob("pgquorum_fusion_backup*"))


def flashback_verification_and_an_old_backup_have_the_rows(test):
    cluster = test.cluster(BackedUpInstances, nodes=2, settings=SETTINGS)
    cluster.sql("CREATE ROLE auditor LOGIN IN ROLE pgquorum_backup; INSERT INTO orders VALUES (2)")
    with contextlib.closing(cluster.connect(user="auditor")) as auditor, auditor.cursor() as cursor:
        cursor.execute("SELECT id FROM system.flashback_query(NULL::orders, 'latest') ORDER BY id")
        assert cursor.fetchall() == [(1,), (2,)] and "consistent cut" in "".join(auditor.notices)
    label = cluster.backup("incremental")
    moment = cluster.value("SELECT clock_timestamp() + '2 s'")
    wait_for(lambda: cluster.value("SELECT now() > %s", (moment,)), "the moment has passed")
    cluster.sql("INSERT INTO orders VALUES (3)", node="node2")
    cluster.mark("later")
    assert cluster.restored(f"time:{moment}", ORDERS) == [([1, 2],)]
    cluster.sql("SELECT system.wait_job(system.verify_backup())")
    cluster.backup("full")
    stored = len(cluster.stored_segments())
    cluster.pgbackrest("expire", "--repo1-retention-archive-type=incr", "--repo1-retention-archive=1")
    assert len(cluster.stored_segments()) < stored and cluster.restored(f"backup:{label}", ORDERS) == [([1, 2],)]
    cluster.sql("SELECT system.disable_backup()")
    wait_for(lambda: not (cluster.directory / "fusion-storage" / "shipped").exists(), "no redo is held any more")


def redo_waits_for_the_shipper_and_its_loss_causes_a_backup(test):
    cluster = test.cluster(BackedUpInstances, nodes=1, settings=SETTINGS)
    storage = cluster.directory / "fusion-storage"
    cluster.sql("CREATE TABLE wide (filler text) USING fusion")
    for turn, lost in enumerate((False, True), 1):
        cluster.mark(f"calm{turn}")
        (shipper,) = cluster.signal_processes("node1", "fusion shipper", signal.SIGSTOP)
        cluster.sql("INSERT INTO wide SELECT repeat('x', 1000) FROM generate_series(1, 50000)")
        if lost:
            sorted(storage.glob("redo-*"))[-3].unlink()
        else:
            cluster.await_status("failing", "does not reach the WAL")
            assert cluster.value("SELECT measured >= '25 s' FROM system.dr_objectives WHERE scenario = 'archive'")
        assert cluster.signal_processes("node1", "fusion shipper", signal.SIGCONT) == [shipper]
        await_rows(cluster, "SELECT count(*) FROM system.backup_jobs WHERE state = 'succeeded'", [(turn,)])
        cluster.await_status("ok")
        assert cluster.restored(cluster.mark(f"loaded{turn}"), "SELECT count(*) FROM wide") == [(turn * 50000,)]
    assert cluster.value("SELECT count(*) FROM system.recovery_windows") == 2
    gap = cluster.value("SELECT max(start_lsn) FROM system.backups")
    assert "redo of fusion tables has a gap" in cluster.refusal(f"lsn:{gap}")


def relay(cluster, stop):
    """Each order needs the one before it. Those of the primary have a heap row and a new table too."""
    following = "INSERT INTO orders SELECT max(id) + 1 FROM orders"
    mixed = (f"{following}; INSERT INTO ledger SELECT max(id) FROM orders; DROP TABLE passing;"
             "CREATE TABLE passing USING fusion AS SELECT max(id) FROM orders")
    while not stop.is_set():
        node = random.choice([None, *cluster.nodes])
        with contextlib.suppress(psycopg2.Error):
            cluster.sql(following if node else mixed, node=node)


def random_targets_across_kills_are_consistent(test):
    cluster = test.cluster(BackedUpInstances, settings=SETTINGS)
    cluster.sql("CREATE TABLE ledger AS TABLE orders; CREATE TABLE passing USING fusion AS TABLE orders")
    last, stop, points = "SELECT max(id) FROM orders", threading.Event(), []
    load = threading.Thread(target=relay, args=(cluster, stop))
    load.start()
    try:
        cluster.backup()
        for turn in range(4):
            victim = cluster.await_primary() if turn % 2 else random.choice(cluster.standbys())
            cluster.kill(victim)
            cluster.await_primary(other_than=victim)
            cluster.start(victim)
            cluster.await_instances()
            cluster.await_healthy()
            cluster.await_status("ok")
            before = wait_for(lambda: cluster.value(last), "a row", errors=NOT_YET)
            points.append((before, cluster.mark(f"p{turn}"), cluster.value(last)))
    finally:
        stop.set()
        load.join()
    first, end = cluster.sql("SELECT max(stop_lsn) - '0/0', (SELECT archived_lsn - '0/0' FROM system.backup_status) "
                             "FROM system.backups")[0]
    test.note(f"{cluster.value(last)} orders, {cluster.value('SELECT count(*) FROM system.backups')} backups")
    for _ in range(3):
        high, low = divmod(random.randrange(int(first), int(end)), 2**32)
        points.append((1, f"lsn:{high:X}/{low:X}", cluster.value(last)))
    for least, target, most in points:
        data, _ = cluster.restore(target)
        ((count, newest, heap, table, problems),) = query_copy(data, cluster.account, (
            "SELECT count(*), max(id), (SELECT max(id) FROM ledger), (TABLE passing), "
            "(SELECT count(relation) FROM system.fusion_check()) FROM orders"))
        shutil.rmtree(f"{data}.fusion")
        assert least <= count == newest <= most and problems == 0, (target, count, newest)
        assert heap == table <= newest, (target, heap, table)


main(a_restore_point_is_exact_and_becomes_a_cluster, flashback_verification_and_an_old_backup_have_the_rows,
     redo_waits_for_the_shipper_and_its_loss_causes_a_backup, random_targets_across_kills_are_consistent)
