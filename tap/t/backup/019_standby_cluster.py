#!/usr/bin/python3
"""A standby cluster archives and takes backups, into a repository of its own."""
from pgquorum_tap import main, wait_for
from pgquorum_tap.archive import Archive, await_progress, write_segment
from pgquorum_tap.backup import BackedUp, StandbyBackedUp, error_of
from pgquorum_tap.operating import await_rows
from pgquorum_tap.pair import Pair, dr
from pgquorum_tap.ports import free_ports

ROWS = "SELECT array_agg(n ORDER BY n) FROM t"


def backed_up_pair(test, nodes=1, **arguments):
    west = test.cluster(BackedUp, nodes=1, **arguments).configure()
    west.sql("CREATE TABLE t AS SELECT 1 AS n")
    east = test.cluster(StandbyBackedUp, nodes=nodes, standby_of=west)
    return Pair(west, east).await_roles("sandbox"), west, east


def insert(primary, standby, n):
    """Until the standby cluster has archived it."""
    primary.sql("INSERT INTO t VALUES (%s)", (n,))
    await_progress(standby, f"archived_lsn >= '{primary.value('SELECT pg_switch_wal()')}'", "node1")


def backups_go_on_without_their_node_and_outlast_the_primary_cluster(test):
    _, west, east = backed_up_pair(test, nodes=3)
    west.set(backup_port=free_ports(1))
    east.configure()
    leader = east.value("SELECT node_id FROM system.wal_archive")
    east.asked = next(node for node in east.nodes if node != leader)
    east.kill(leader)
    west.sql("INSERT INTO t VALUES (2)")
    jobs = [(side, side.value("SELECT system.backup()")) for side in (east, west)]
    for side, job in jobs:
        side.sql("SELECT system.wait_job(%s)", (job,))
    east.start(leader)
    east.sql("SELECT system.wait_job(system.verify_backup())")
    insert(west, east, 3)
    east.await_status("ok")
    assert east.sql("SELECT kind FROM system.backups") == [("full",), ("incremental",)]
    assert east.sql("SELECT is_open FROM system.recovery_windows") == [(True,)]
    west.kill("node1")
    east.await_status("failing", "no node follows")
    assert east.restored("latest", ROWS) == [([1, 2, 3],)]


def the_primary_cluster_must_allow_it(test):
    _, west, east = backed_up_pair(test)
    east.sql("SELECT system.configure_backup(%s)", (str(east.repository),))
    east.await_status("failing", "pgquorum.backup_port")
    west.set(backup_port=free_ports(1))
    east.backup()
    east.await_status("ok")
    east.sql("SELECT system.disable_backup()")
    assert error_of(east.backup).pgcode == "55000"


def an_archive_command_misses_nothing_at_a_promotion(test):
    archive = Archive(test)
    pair, west, east = backed_up_pair(test, settings=archive.settings())
    west.set(backup_port=free_ports(1))
    east.configure()
    archive.fail()
    backlog = [write_segment(west) for _ in range(2)]
    east.await_status("failing", "waits for that of the primary cluster")
    pair.switch_over("standby")
    archive.mend()
    archive.await_files(*backlog)
    east.await_status("ok")


def a_reinstated_cluster_leaves_its_lost_history(test):
    pair, west, east = backed_up_pair(test)
    east.stop("node1")
    for _ in range(2):  # its timeline gets a higher id than the other cluster's will have
        west.kill("node1")
        west.start("node1")
        wait_for(lambda: dr(west, "node1", "resume", "--confirm", check=False).returncode == 0, "it may resume")
        west.await_primary()
    west.sql("INSERT INTO t VALUES (-1)")
    lost = west.backup()
    west.kill("node1")
    east.start("node1")
    wait_for(lambda: dr(east, "node1", "promote", "--force", check=False).returncode == 0, "the promotion")
    west.start("node1")
    await_rows(west, "SELECT role, status FROM system.dr_status, system.backup_status", [("deposed", "failing")], "node1")
    dr(west, "node1", "reinstate")
    pair.await_roles("standby")
    insert(east, west, 2)
    await_rows(west, "SELECT s.status, b.label, b.timeline > a.timeline "
                     "FROM system.backup_status s, system.backups b, system.wal_archive a WHERE NOT restorable",
               [("ok", lost, True)], "node1")
    wait_for(lambda: [one["restorable"] for one in west.from_repository("list")] == [True, False], "the repository knows it")
    west.kill("node1")
    assert west.restored("latest", ROWS) == [([1, 2],)]


main(backups_go_on_without_their_node_and_outlast_the_primary_cluster, the_primary_cluster_must_allow_it,
     an_archive_command_misses_nothing_at_a_promotion, a_reinstated_cluster_leaves_its_lost_history)
