#!/usr/bin/python3
"""A standby whose WAL is gone on the primary when it comes back takes a new base backup by itself, its tablespaces
included."""
import os
import pathlib
import re
import shutil
import subprocess

import psycopg2

from pgquorum_tap import main
from pgquorum_tap.cluster import bindir, run
from pgquorum_tap.waiting import wait_for


def three_nodes(test):
    # Slots keep WAL for members that are away; this bound makes them give it up.
    cluster = test.cluster(settings={"max_slot_wal_keep_size": "16MB", "min_wal_size": "32MB", "max_wal_size": "64MB"})
    for node in cluster.nodes:
        cluster.sql("ALTER SYSTEM SET wal_keep_size = 0", node=node)
        cluster.sql("SELECT pg_reload_conf()", node=node)
    return cluster


def lose_wal_of(cluster, away):
    """The standby dies, and the primary removes what it needs."""
    oldest = "SELECT min(name) FROM pg_ls_waldir() WHERE name ~ '^[0-9A-F]{24}$'"
    cluster.await_caught_up()
    cluster.kill(away)
    before = cluster.value(oldest)
    for _ in range(10):
        cluster.sql("CREATE TABLE IF NOT EXISTS filling (id int); INSERT INTO filling VALUES (2)")
        cluster.sql("SELECT pg_switch_wal()")

    def recycled():
        cluster.sql("CHECKPOINT")
        return cluster.value(oldest) > before
    wait_for(recycled, "the segments that the standby needs are gone", 60)


def was_copied_anew(cluster, node, since):
    cluster.await_healthy(180)
    log = cluster.log_since(node, since)
    assert re.search(r"the upstream has removed WAL that this standby needs", log)
    assert re.search(r"taking a new base backup", log)


def wal_recycled_while_away(test, cluster):
    cluster.sql("CREATE TABLE kept (id int); INSERT INTO kept VALUES (1)")
    away = cluster.standbys()[0]
    since = cluster.log_size(away)
    lose_wal_of(cluster, away)
    cluster.sql("INSERT INTO kept VALUES (2)")
    cluster.start(away)
    was_copied_anew(cluster, away, since)
    assert cluster.value("SELECT count(*) FROM kept", node=away) == 2


class Disks:
    """A tablespace has the same path on every node. On machines of their own that is another disk on each; here every
    node gets a mount namespace, in which its own directory is mounted at that path."""

    def __init__(self, test, cluster):
        self._cluster = cluster
        self._namespaces = {}
        self._home = cluster.directory / "disks"  # goes with the cluster
        self.path = self._home / "spaces"
        self.path.mkdir(parents=True)
        for node in cluster.nodes:
            self.of(node).mkdir()
            holder = subprocess.Popen(
                ["unshare", "--mount", "--propagation", "private", "sh", "-c",
                 f"mount --bind {self.of(node)} {self.path} && echo mounted && exec sleep infinity"],
                stdout=subprocess.PIPE, text=True)
            test.on_end(holder.wait)
            test.on_end(holder.kill)
            assert holder.stdout.readline() == "mounted\n"
            self._namespaces[node] = f"/proc/{holder.pid}/ns/mnt"

    def of(self, node):
        """The node's disk, seen from outside."""
        return self._home / node

    def start(self, node):
        run("nsenter", f"--mount={self._namespaces[node]}", bindir() / "pgquorum", "sandbox", "start",
            "--dir", self._cluster.directory, node)

    def create_space(self, name):
        """What an administrator does: a directory on every machine, then the statement."""
        for node in self._cluster.nodes:
            (self.of(node) / name).mkdir()
            shutil.chown(self.of(node) / name, self._cluster.account)
        owner = self._cluster.owner_role
        self._cluster.sql(f"CREATE TABLESPACE {name} OWNER {owner} LOCATION '{self.path / name}'")
        self._cluster.sql(f"CREATE TABLE in_{name} TABLESPACE {name} AS SELECT generate_series(1, 1000) AS id", user=owner)


def refusal_of_space(cluster, location):
    try:
        cluster.sql(f"CREATE TABLESPACE refused LOCATION '{location}'")
    except psycopg2.errors.ObjectNotInPrerequisiteState as error:
        return error.diag.message_detail
    raise AssertionError("the tablespace was created")


def check_refusals(cluster, disks):
    """A directory that standbys lack, or that is not theirs, would end them."""
    lacking, foreign = cluster.standbys()
    for node in (cluster.await_primary(), foreign):
        (disks.of(node) / "refused").mkdir()
    shutil.chown(disks.of(cluster.await_primary()) / "refused", cluster.account)
    detail = refusal_of_space(cluster, disks.path / "refused")
    assert f"On {lacking}, it does not exist" in detail and f"On {foreign}, it does not belong" in detail, detail
    for node in (cluster.await_primary(), foreign):
        (disks.of(node) / "refused").rmdir()


def tablespaces_are_copied_too(test, cluster):
    """One that the standby had, one that was made while it was away, and one that was dropped."""
    if os.geteuid() != 0:
        test.skip("mount namespaces need root")
    disks = Disks(test, cluster)
    for node in cluster.standbys() + [cluster.await_primary()]:
        cluster.stop(node)
        disks.start(node)
        cluster.await_healthy()
    check_refusals(cluster, disks)
    disks.create_space("had")
    disks.create_space("dropped")
    away = cluster.standbys()[0]
    since = cluster.log_size(away)
    lose_wal_of(cluster, away)
    cluster.sql("DROP TABLE in_dropped")
    cluster.sql("DROP TABLESPACE dropped")
    cluster.sql("INSERT INTO in_had VALUES (1001)")
    disks.create_space("made")
    disks.start(away)
    was_copied_anew(cluster, away, since)
    assert cluster.value("SELECT count(*) FROM in_had", node=away) == 1001
    assert cluster.value("SELECT count(*) FROM in_made", node=away) == 1000
    here = {path.name: sorted(entry.name[:3] for entry in path.iterdir()) for path in disks.of(away).iterdir()}
    assert here == {"had": ["PG_"], "made": ["PG_"], "dropped": []}, here
    links = {os.readlink(link) for link in pathlib.Path(cluster.nodes[away].data, "pg_tblspc").iterdir()}
    assert links == {str(disks.path / "had"), str(disks.path / "made")}, links
    # It can become the primary with them.
    cluster.sql("SELECT system.failover(%s)", (away,), node=away)
    cluster.sql("INSERT INTO in_made VALUES (1001)")
    cluster.await_healthy()


main(wal_recycled_while_away, tablespaces_are_copied_too, shared=three_nodes)
