#!/usr/bin/python3
"""WAL archiving while a cluster of release 0.1.0 is upgraded, and afterwards."""
from pgquorum_tap import main, wait_for
from pgquorum_tap.archive import Archive, await_progress, write_segment
from pgquorum_tap.cluster import pgquorum
from pgquorum_tap.upgrade import UpgradableCluster


def switch_over(cluster, target):
    cluster.await_caught_up()
    pgquorum("cluster", "failover", "--to", target, "--url", cluster.url("any"))
    cluster.await_healthy()


def either_version_archives_and_the_upgraded_cluster_hands_over(test):
    archive = Archive(test)
    cluster = test.cluster(UpgradableCluster, settings=archive.settings())
    last, (first, second) = cluster.await_primary(), cluster.standbys()
    cluster.upgrade(first)
    cluster.await_healthy()
    archive.await_files(write_segment(cluster))
    by_release = archive.order()

    switch_over(cluster, first)
    segment = write_segment(cluster)
    archive.await_files(f"{segment[:8]}.history", segment)
    cluster.update_extension()
    assert cluster.sql("SELECT * FROM system.wal_archive") == []

    for node in (second, last):
        cluster.upgrade(node)
        cluster.await_healthy()
    # The standbys reconnect once the keys are recorded, which would call a switchover off.
    for node in (second, last):
        wait_for(lambda n=node: cluster.sql("SELECT 1 FROM pg_stat_wal_receiver WHERE status = 'streaming' "
                                            "AND sender_host LIKE '%.member.pgquorum'", node=n), "the primary's key is pinned")
    await_progress(cluster, "status = 'archiving'")
    archive.hang()
    backlog = [write_segment(cluster) for _ in range(2)]
    switch_over(cluster, last)
    archive.mend()
    archive.await_files(*backlog, write_segment(cluster))
    archive.assert_one_history(by_release=by_release)
    assert archive.attempts().count(segment) == 1


main(either_version_archives_and_the_upgraded_cluster_hands_over)
