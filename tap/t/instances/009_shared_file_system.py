#!/usr/bin/python3
"""Instances on a network file system, each with a mount and a kernel boot id of its own."""
import shutil
import uuid

from pgquorum_tap import main
from pgquorum_tap.cluster import CommandFailed, bindir, pgquorum
from pgquorum_tap.history import History
from pgquorum_tap.instances import Instances
from pgquorum_tap.shared_storage import SharedStorage

SETTINGS = {"pgquorum.fusion_direct_io": "on", "pgquorum.fusion_cache": "8MB", "pgquorum.fusion_checkpoint_timeout": 2}


class Hosts(Instances):
    mounts = {}

    def start(self, node):
        self.start_on_host(node, uuid.uuid4(), self.mounts[node])


def hosts_with(test, *mount_options, only=None):
    storage = SharedStorage(test)
    cluster = test.cluster(Hosts, fusion=False, supervise=True, settings=SETTINGS)
    cluster.mounts = {node: storage.mount(node, *(mount_options if only in (None, node) else ())) / "fusion"
                      for node in cluster.nodes}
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


def refusal(test, option, only=None):
    try:
        hosts_with(test, option, only=only)
    except CommandFailed as error:
        return str(error)
    raise AssertionError("it has joined")


def a_mount_that_keeps_old_data_does_not_join(test):
    assert "cannot be seen from this host" in (error := refusal(test, "--fopen-keep-cache=on")), error


def a_mount_that_caches_failed_lookups_does_not_join(test):
    assert "on this node caches failed look-ups" in (error := refusal(test, "--negative-timeout=5", "standby")), error


def nobody_joins_a_first_instance_that_caches_failed_lookups(test):
    assert '" caches failed look-ups' in (error := refusal(test, "--negative-timeout=5", "primary")), error


def nobody_joins_a_first_instance_that_keeps_old_data(test):
    assert "does not see what this host writes" in (error := refusal(test, "--fopen-keep-cache=on", "primary")), error


main(the_books_balance_although_sizes_are_cached, each_host_dies_under_load, a_mount_that_keeps_old_data_does_not_join,
     a_mount_that_caches_failed_lookups_does_not_join, nobody_joins_a_first_instance_that_caches_failed_lookups,
     nobody_joins_a_first_instance_that_keeps_old_data)
