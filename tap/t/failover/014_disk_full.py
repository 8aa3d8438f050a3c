#!/usr/bin/python3
"""A full disk: the primary's WAL, a standby's state directory. Small file systems in memory stand in for the disks. And a
lost one: every access to it is an error. And one that cannot hold a new copy beside the old content."""
import contextlib
import os
import re
import shutil
import subprocess

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.by_hand import ByHand
from pgquorum_tap.cluster import pgquorum, run
from pgquorum_tap.disks import Disk
from pgquorum_tap.scenarios import write_through
from pgquorum_tap.operating import await_promotable


STATE_MB = 24


def three_nodes(test):
    """The state directory of the third lies on a small disk from the start: it does not let itself be moved."""
    if os.geteuid() != 0:
        test.skip("a small file system needs root")
    # The WAL of this test fits into the small disk, as long as nobody else fills it.
    cluster = test.cluster(kind=ByHand, settings={"max_wal_size": "64MB", "min_wal_size": "32MB"})
    cluster.join("node2")
    mount(test, cluster, cluster.nodes["node3"].state, STATE_MB)
    cluster.join("node3")
    cluster.await_healthy()
    return cluster


def mount(test, cluster, directory, megabytes):
    directory.mkdir(mode=0o700)
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={megabytes}m,mode=0700", "tmpfs", directory], check=True)
    # Whoever still uses it: the name goes now, the memory with its last user.
    cluster.on_down(subprocess.run, ["umount", "-l", directory])
    shutil.chown(directory, cluster.account, cluster.account)


def wal_on_a_disk_of_its_own(test, cluster, node, megabytes):
    """Stops the node, moves its WAL to a small disk, leaves a link behind, starts the node."""
    cluster.stop(node)
    wal = cluster.nodes[node].data / "pg_wal"
    disk = cluster.directory / node / "wal"
    mount(test, cluster, disk, megabytes)
    subprocess.run(["cp", "-a", f"{wal}/.", disk], check=True)
    shutil.rmtree(wal)
    wal.symlink_to(disk)
    cluster.start(node)
    cluster.await_healthy()
    return disk


def onto_a_small_disk(test, cluster, node, spare_mb):
    """Moves the data directory of a stopped node."""
    data, kept = cluster.nodes[node].data, cluster.directory / f"{node}.kept"
    used_mb = int(run("du", "-sm", data).stdout.split()[0])
    data.rename(kept)
    mount(test, cluster, data, used_mb + spare_mb)
    run("cp", "-a", f"{kept}/.", data)
    shutil.rmtree(kept)


def fill(disk, leave_kb=0):
    """Takes the room of the disk but for `leave_kb`; returns the file that takes it."""
    filler = disk / "somebody's data"
    room = shutil.disk_usage(disk).free - leave_kb * 1024
    with open(filler, "wb") as out:
        os.posix_fallocate(out.fileno(), 0, room)
    return filler


def the_primarys_wal_disk_is_full(test, cluster):
    """25: the role moves before a commit fails for it, since room for two segments is asked for; the node becomes a
    standby by itself."""
    node = cluster.standbys()[0]
    disk = wal_on_a_disk_of_its_own(test, cluster, node, 200)
    cluster.sql("SELECT system.failover(%s)", (node,), node=node)
    cluster.await_healthy()
    taken = []

    def fault(_):
        taken.append(fill(disk, 1024))
        wait_for(lambda: cluster.primary() not in (None, node), "another primary", 30)
    result = write_through(cluster, fault, recover=lambda _: taken[0].unlink())
    # The cluster is shared: the timelines of the next tests would fill this disk, and cost the node its role once more.
    run("mount", "-o", "remount,size=4g", disk)
    assert result.old == node and result.new != node, (result.old, result.new)
    assert not result.problems, result.problems
    reason = cluster.value("SELECT reason FROM system.failover_history LIMIT 1")
    assert reason == "WAL not writable", reason
    test.note(f"write outage {result.outage_ms:.0f} ms")


def temporary_files_cause_no_failover(test, _):
    cluster = three_nodes(test)
    node, disk = "node2", cluster.nodes["node2"].data
    cluster.stop(node)
    onto_a_small_disk(test, cluster, node, spare_mb=150)
    cluster.start(node)
    await_promotable(cluster)
    cluster.sql("SELECT system.failover(%s)", (node,), node=node)
    cluster.await_healthy()
    rows = (shutil.disk_usage(disk).free - 20_000_000) // 100_020
    with contextlib.closing(cluster.admin(node)) as session:
        cursor = session.cursor()
        cursor.execute("DECLARE report CURSOR WITH HOLD FOR SELECT repeat('x', 100000) || g FROM generate_series(1, %s) g",
                       (rows,))
        assert shutil.disk_usage(disk).free < 32 << 20
        uptime = "SELECT extract(epoch FROM uptime) FROM system.cluster_health WHERE is_self"
        since = cluster.value(uptime, node=node)
        wait_for(lambda: cluster.value(uptime, node=node) >= since + 4, "the node has looked at its disk")
        cursor.execute("CREATE TABLE written_meanwhile (); CLOSE report")
    assert cluster.primary() == node


def a_standbys_state_directory_is_full(test, cluster):
    """It cannot promise anything: a change of the primary goes on without it, its log says why, and with room it is back."""
    if cluster.await_primary() == "node3":
        cluster.sql("SELECT system.failover('node2')", node="node2")
        cluster.await_healthy()
    since = cluster.log_size("node3")
    target = next(n for n in cluster.standbys() if n != "node3")
    taken = []

    def fault(_):
        taken.append(fill(cluster.nodes["node3"].state))
        cluster.sql("SELECT system.failover(%s)", (target,), node=target)
        cluster.await_log("node3", "No space left on device", since)
    result = write_through(cluster, fault, recover=lambda _: taken[0].unlink())
    assert result.new == target
    assert not result.problems, result.problems
    said = cluster.log_since("node3", since)
    test.note(next(line for line in said.splitlines() if "No space left" in line))


def the_primarys_disk_is_lost(test, cluster):
    """The server ends by itself, another node takes over with all that was acknowledged, and a new node takes the place."""
    node = cluster.standbys()[0]
    disk = Disk(cluster, node)
    cluster.stop(node)
    disk.take_over(cluster.nodes[node].data)
    cluster.start(node)
    await_promotable(cluster)
    cluster.sql("SELECT system.failover(%s)", (node,), node=node)
    cluster.await_healthy()
    postmaster = cluster.postmaster(node)

    def fault(_):
        disk.lose()
        # A node whose WAL is on another disk goes on committing until it notices.
        wait_for(lambda: cluster.primary() not in (None, node), "another primary", 60)

    def recover(_):
        wait_for(lambda: os.waitpid(postmaster, os.WNOHANG)[0] == postmaster, "the server has ended", 60)
        run("umount", "--lazy", cluster.nodes[node].data)
        cluster.remove(node)
        cluster.join(node)
    result = write_through(cluster, fault, recover=recover)
    assert result.old == node and result.new != node, (result.old, result.new)
    assert not result.problems, result.problems
    test.note(f"write outage {result.outage_ms:.0f} ms")


def a_new_copy_takes_the_room_of_the_old_content(test, cluster):
    """A standby needs WAL that nobody has any more. Its disk cannot hold its old content and a new copy at a time: the first
    attempt notices that, and leaves everything as it was; the next gives the old content up first."""
    cluster.await_healthy()
    node = next(n for n in cluster.standbys() if n != "node3")
    for i in range(8):  # 7 MB each, and next to no WAL
        cluster.sql(f"CREATE DATABASE filler{i} STRATEGY file_copy")
    cluster.await_healthy()
    cluster.stop(node)
    onto_a_small_disk(test, cluster, node, spare_mb=70)
    primary = cluster.await_primary()
    for _ in range(2):
        cluster.sql("SELECT pg_switch_wal()")
        cluster.sql("CHECKPOINT")
    newest = cluster.value("SELECT pg_walfile_name(pg_current_wal_lsn())")
    for segment in (cluster.nodes[primary].data / "pg_wal").iterdir():
        if re.fullmatch(r"[0-9A-F]{24}", segment.name) and segment.name < newest:
            segment.unlink()
    since = cluster.log_size(node)
    cluster.start(node)
    wait_for(lambda: cluster.value("SELECT last_repair FROM system.node_status", node=node) == "recloned",
             f"{node} has a new copy", 120, (psycopg2.Error,))
    cluster.await_healthy()
    assert "No space left on device" in cluster.log_since(node, since), "there was room for both"


def a_reinitialization_without_room_says_what_to_do(test, _):
    cluster = three_nodes(test)
    cluster.stop("node2")
    onto_a_small_disk(test, cluster, "node2", spare_mb=100)
    cluster.start("node2")
    await_promotable(cluster)
    fill(cluster.nodes["node2"].data, leave_kb=15 << 10)
    refused = pgquorum("node", "reinit", "node2", "--data", cluster.nodes["node1"].data, check=False)
    assert refused.returncode == 1 and "a new copy needs about" in refused.stderr and "repeat" in refused.stderr, refused
    assert "pg_basebackup" not in cluster.log_since("node2")


main(the_primarys_wal_disk_is_full, a_standbys_state_directory_is_full, the_primarys_disk_is_lost,
     a_new_copy_takes_the_room_of_the_old_content, a_reinitialization_without_room_says_what_to_do,
     temporary_files_cause_no_failover, shared=three_nodes)
