#!/usr/bin/python3
"""Instances on a network file system, each with a mount and a kernel boot id of its own."""
import shutil
import uuid

from pgquorum_tap import main
from pgquorum_tap.cluster import NOT_YET, CommandFailed, bindir, pgquorum
from pgquorum_tap.history import History
from pgquorum_tap.instances import Instances
from pgquorum_tap.shared_storage import SharedStorage
from pgquorum_tap.waiting import wait_for

SETTINGS = {"pgquorum.fusion_direct_io": "on", "pgquorum.fusion_cache": "8MB", "pgquorum.fusion_checkpoint_timeout": 2}


class Hosts(Instances):
    mounts = {}

    def start(self, node):
        self.start_on_host(node, uuid.uuid4(), self.mounts[node])


def hosts_with(test, *mount_options):
    storage = SharedStorage(test)
    cluster = test.cluster(Hosts, fusion=False, supervise=True, settings=SETTINGS)
    cluster.mounts = {node: storage.mount(node, *mount_options) / "fusion" for node in cluster.nodes}
    cluster.file_server = storage
    cluster.storage.mkdir()
    cluster.mounts["node1"].mkdir(0o700)
    shutil.chown(cluster.mounts["node1"], cluster.account)
    for node in cluster.nodes:
        cluster.stop(node)
        cluster.start(node)
        cluster.await_healthy()
    cluster.sql("ALTER SYSTEM SET pgquorum.fusion_fence_command = %s",
                (f"! {bindir()}/pg_ctl status -D {cluster.directory}/$PGQUORUM_NODE/data",))
    pgquorum("rac", "init", "--url", cluster.url(), "--storage", cluster.storage, "--timeout", 60)
    cluster.await_instances()
    return cluster


def the_books_balance_although_sizes_are_cached(test):
    cluster = hosts_with(test, "--attribute-timeout=600", "--entry-timeout=600")
    cluster.init_pgbench()
    cluster.pgbench(cluster.data_nodes(), "-c", 2, "-t", 100)
    for statement in ("VACUUM FULL pgbench_history", "REINDEX TABLE pgbench_accounts", "VACUUM pgbench_accounts"):
        cluster.sql(statement)
        cluster.pgbench(cluster.data_nodes(), "-t", 50)
    assert all(cluster.books_balance(node) for node in cluster.nodes)
    assert cluster.value("SELECT count(*) FROM pgbench_history") == 1050
    cluster.assert_intact()


def each_host_dies_under_load(test):
    cluster = hosts_with(test)
    history = History(cluster)
    for victim in cluster.data_nodes() * 2:
        history.await_commits(cluster.nodes)
        cluster.kill(victim)
        cluster.await_instances(cluster.nodes.keys() - {victim})
        history.await_commits(cluster.nodes.keys() - {victim})
        cluster.start(victim)
        cluster.await_instances()
        cluster.await_healthy()
    assert history.anomalies() == [] and not history.errors["rows"]
    cluster.assert_intact()


def a_mount_that_keeps_old_data_does_not_join(test):
    try:
        hosts_with(test, "--fopen-keep-cache=on")
    except CommandFailed as error:
        assert "cannot be seen from this host" in str(error), error
    else:
        raise AssertionError("it has joined")


def remount(cluster, node, option):
    cluster.stop(node)
    cluster.mounts[node] = cluster.file_server.mount(uuid.uuid4().hex, option) / "fusion"
    cluster.start(node)


def await_reason(cluster, node, text):
    wait_for(lambda: text in str(cluster.value("SELECT reason FROM system.fusion_storage", node=node)),
             f"{node} says: {text}", 90, NOT_YET)


def either_mount_can_keep_a_joiner_out(test):
    cluster = hosts_with(test)
    one, other = sorted(cluster.nodes.keys() - {good := cluster.await_primary()})
    remount(cluster, one, "--negative-timeout=5")
    await_reason(cluster, one, "on this node caches failed look-ups")
    cluster.sql("ALTER SYSTEM RESET ha_mode")
    cluster.stop(other)
    cluster.start(other)
    cluster.await_healthy()
    pgquorum("cluster", "switchover", one, "--url", cluster.url())
    cluster.await_instances([one])
    cluster.sql("ALTER SYSTEM SET ha_mode = 'rac'")
    await_reason(cluster, good, f'node "{one}" caches failed look-ups')


main(the_books_balance_although_sizes_are_cached, each_host_dies_under_load, a_mount_that_keeps_old_data_does_not_join,
     either_mount_can_keep_a_joiner_out)
