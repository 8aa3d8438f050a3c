#!/usr/bin/python3
"""The migration from Patroni of docs/setup/adoption.md under load, with Debian's package, its scripts and its layout.
Patroni uses its built-in Raft on the loopback interface."""
import os
import shutil
import time

from pgquorum_tap import Checker, WriteLoad, main
from pgquorum_tap.cluster import pgquorum, run
from pgquorum_tap.machine import ACCOUNT, ROOT, Machine, enter_private_mounts, require_debians_server
from pgquorum_tap.patroni import as_cluster, await_leader, patronictl, start_patroni


def a_patroni_cluster_is_migrated(test):
    if not shutil.which("patroni") or not ROOT:
        test.skip("needs Debian's patroni and python3-pysyncobj, and root for a private /etc/postgresql")
    require_debians_server()
    run("mount", "-t", "tmpfs", "tmpfs", "/var/log/postgresql")
    run("chown", ACCOUNT, "/etc/postgresql")
    nodes = [Machine(test, f"db{i}") for i in (1, 2, 3)]
    patronis = start_patroni(test, nodes, debian=True, ttl=60, loop_wait=1, retry_timeout=20)
    leader = await_leader(nodes)
    replicas = [node for node in nodes if node is not leader]
    file = leader.sql("CREATE TABLE t AS SELECT 1 AS i", "SELECT pg_relation_filepath('t')")

    assert "data_directory" in (leader.config / "postgresql.base.conf").read_text()
    cluster = as_cluster(nodes)
    load = WriteLoad(cluster).start()
    test.on_end(load.stop)
    load.await_acknowledged(100)

    leader.init("--dry-run")
    patronictl(leader, "pause", "--wait")
    for process in patronis:
        process.terminate()
    for process in patronis:
        process.wait(120)
    stopped = time.monotonic()
    for node in [leader, *replicas]:
        node.pg_ctl("stop", "-m", "fast")
    said = leader.init().stderr
    assert "synchronous_standby_names is overridden" in said and all(node.name in said for node in replicas), said
    leader.start()
    load.await_acknowledged(100, time.monotonic())
    test.note(f"writes paused for {load.outage(stopped).milliseconds / 1000:.1f} s")
    for count, node in enumerate(replicas, 2):
        os.link(node.data / file, node.home / "table")
        node.join(leader, "--adopt")
        node.start(healthy=count)
    dropped = leader.sql("SELECT count(pg_drop_replication_slot(slot_name)) FROM pg_replication_slots "
                         "WHERE slot_name IN ('db1', 'db2', 'db3')")
    assert dropped == "2", dropped

    leader.await_healthy(3)
    leader.await_value("SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'", 2)
    leader.sql("INSERT INTO t VALUES (2)")
    pgquorum("cluster", "failover", "--to", replicas[0].name, "--data", leader.data)
    replicas[0].sql("INSERT INTO t VALUES (3)")
    for node in nodes:
        node.await_value("SELECT sum(i) FROM t", 6)
        assert node.sql("SHOW max_connections") == "120"
    assert all((node.data / file).samefile(node.home / "table") for node in replicas), "a replica was copied anew"

    replicas[0].pg_ctl("stop", "-m", "immediate")
    load.await_acknowledged(100, time.monotonic())
    replicas[0].start(healthy=3)
    Checker(cluster, load.stop()).check()


enter_private_mounts()
main(a_patroni_cluster_is_migrated)
