#!/usr/bin/python3
"""The steps of docs/operate/upgrading.md on a cluster that a release wrote, while clients write."""
import time

from pgquorum_tap import Checker, WriteLoad, main, wait_for
from pgquorum_tap.cluster import NOT_YET, pgquorum
from pgquorum_tap.runbook import Runbook
from pgquorum_tap.upgrade import (DEFAULT_VERSION, EXTENSION_VERSION, RELEASE, UpgradableCluster, copy_installation, install_over,
                                  release_installation)

HISTORY = "SELECT epoch, kind, outcome, old_primary, new_primary FROM system.failover_history ORDER BY epoch"
SETTING = "SELECT value FROM system.cluster_settings WHERE name = 'pgquorum.rewind_attempts'"
AUTOMATIC = "SELECT value FROM system.cluster_settings WHERE name = 'pgquorum.automatic_failover'"
PRIORITIES = "SELECT node_id, priority FROM system.cluster_members"


def await_writes(load):
    load.await_acknowledged(50, since=time.monotonic())


def crash_primary(cluster, load):
    """Returns the new primary, once the former one is back as a standby."""
    old = cluster.await_primary()
    cluster.kill(old)
    new = cluster.await_primary(other_than=old)
    await_writes(load)
    cluster.start(old)
    cluster.await_healthy()
    return new


def prefer(cluster, favorite):
    for node in cluster.nodes:
        cluster.sql("SELECT system.set_priority(%s, %s)", (node, 100 if node == favorite else 50))


def upgrade_node(cluster, load, node):
    cluster.upgrade_in_service(node)
    await_writes(load)


def use_sql_of_the_release(cluster):
    """Until ALTER EXTENSION, the release's functions and views call the new libraries."""
    assert cluster.value(SETTING) == "7"
    assert cluster.sql(HISTORY)[-1][1:3] == ("switchover", "succeeded")
    for function, expected in (("pause_failover", "off"), ("resume_failover", "on")):
        cluster.sql(f"SELECT system.{function}()")
        wait_for(lambda value=expected: cluster.value(AUTOMATIC) == value, f"automatic failover is {expected}")


def node_by_node_with_failovers_between_versions(test):
    cluster = test.cluster(UpgradableCluster)
    with WriteLoad(cluster) as load:
        await_writes(load)
        crash_primary(cluster, load)
        history = cluster.sql(HISTORY)
        assert history and all(cluster.runs_release(node) for node in cluster.nodes)

        first, second = cluster.standbys()
        last = cluster.await_primary()
        upgrade_node(cluster, load, first)

        # Each version takes over from the other, and each rejoins under a primary of the other.
        prefer(cluster, first)
        assert crash_primary(cluster, load) == first
        prefer(cluster, last)
        assert crash_primary(cluster, load) == last and cluster.runs_release(last)

        upgrade_node(cluster, load, second)
        upgrade_node(cluster, load, last)
        assert cluster.await_primary() != last
        cluster.update_extension()
        await_writes(load)
        crash_primary(cluster, load)
    Checker(cluster, load).check()
    for node in cluster.nodes:
        assert cluster.sql(HISTORY, node=node)[:len(history)] == history


def a_crashed_primary_comes_back_upgraded(test):
    """The new version rewinds a data directory, and replays a Raft log, that the release left in a crash."""
    cluster = test.cluster(UpgradableCluster)
    cluster.sql("CREATE TABLE diverged (i integer)")
    cluster.await_caught_up()
    with WriteLoad(cluster) as load:
        await_writes(load)
        old = cluster.await_primary()
        cluster.write_without_standbys(old, "INSERT INTO diverged VALUES (1)")
        cluster.kill(old)
        cluster.await_primary(other_than=old)
        await_writes(load)
        cluster.install(old)
        cluster.start(old)
        cluster.await_healthy()
    Checker(cluster, load).check()
    assert not cluster.runs_release(old)
    assert cluster.value("SELECT count(*) FROM diverged", node=old) == 0


def install_then_rolling_restart(test):
    installation = copy_installation(release_installation(), test.directory())
    cluster = test.cluster(UpgradableCluster, release=installation)
    prefer(cluster, "node2")
    cluster.sql("ALTER SYSTEM SET pgquorum.rewind_attempts = 7")
    wait_for(lambda: cluster.value(SETTING) == "7", "the setting is applied")
    priorities = dict(cluster.sql(PRIORITIES))
    with WriteLoad(cluster) as load:
        await_writes(load)
        install_over(installation)
        assert all(cluster.runs_release(node) for node in cluster.nodes)
        pgquorum("cluster", "restart", "--url", cluster.url("any"))
        wait_for(lambda: not any(cluster.runs_release(node) for node in cluster.nodes), f"no node runs {RELEASE}", 30, NOT_YET)
        use_sql_of_the_release(cluster)
        cluster.update_extension()
        await_writes(load)
    Checker(cluster, load).check()
    assert (cluster.value(SETTING), dict(cluster.sql(PRIORITIES))) == ("7", priorities)


def the_runbook_as_written(test):
    installation = copy_installation(release_installation(), test.directory())
    cluster = test.cluster(UpgradableCluster, release=installation)
    with WriteLoad(cluster) as load, Runbook("runbooks/rolling-upgrade.md", cluster) as book:
        book.look("Before you start", "node3")
        install_over(installation)
        for section, left in (("The standbys", ["node1"]), ("The primary", [])):
            book.run(section, "node3")
            await_writes(load)
            assert [node for node in cluster.nodes if cluster.runs_release(node)] == left
        book.run("Finish", "node2")
        await_writes(load)
    Checker(cluster, load).check()
    assert cluster.value(EXTENSION_VERSION) == cluster.value(DEFAULT_VERSION) != RELEASE


main(node_by_node_with_failovers_between_versions, a_crashed_primary_comes_back_upgraded, install_then_rolling_restart,
     the_runbook_as_written)
