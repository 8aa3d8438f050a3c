#!/usr/bin/python3
"""A standby whose WAL is gone at the primary catches up from the archive, and takes a new copy only if that fails."""
from pgquorum_tap import main, wait_for
from pgquorum_tap.backup import BackedUp
from pgquorum_tap.operating import await_promotable

OLDEST = "SELECT min(substr(name, 9)) FROM pg_ls_waldir() WHERE name ~ '^[0-9A-F]{24}$'"


def with_repository(test):
    cluster = test.cluster(BackedUp, settings={"max_slot_wal_keep_size": "48MB", "min_wal_size": "32MB", "wal_keep_size": "1MB"})
    cluster.sql("CREATE TABLE orders (id int)")
    return cluster.configure()


def fall_behind(cluster, node, meanwhile=lambda: None):
    """Returns the segment that the node needs first, without its timeline."""
    await_promotable(cluster)
    cluster.archive_all()
    cluster.await_caught_up()
    needed = cluster.value("SELECT substr(pg_walfile_name(pg_current_wal_lsn() + 1), 9)")
    cluster.stop(node)
    meanwhile()

    def recycled():
        cluster.sql("INSERT INTO orders VALUES (1)")
        cluster.archive_all()
        cluster.sql("CHECKPOINT")
        return int(cluster.value(OLDEST), 16) > int(needed, 16) + 1
    wait_for(recycled, "the primary has removed the WAL")
    return needed


def comes_back(cluster, node):
    """Returns what it logs."""
    since = cluster.log_size(node)
    cluster.start(node)
    await_promotable(cluster)
    cluster.await_caught_up()
    assert cluster.value("SELECT count(*) FROM orders", node=node) == cluster.value("SELECT count(*) FROM orders")
    assert cluster.sql("SHOW restore_command", node=node, user=cluster.account) == [("",)]
    return cluster.log_since(node, since)


def it_catches_up_across_a_switchover(_, cluster):
    node, other = cluster.standbys()

    def switch_over():
        cluster.sql("SELECT system.failover(%s)", (other,), node=other)
        cluster.await_primary()
    fall_behind(cluster, node, switch_over)
    log = comes_back(cluster, node)
    assert "restored log file" in log and "base backup" not in log, log
    cluster.sql("SELECT system.failover(%s)", (node,), node=node)


def a_gap_in_the_archive_leads_to_a_new_copy(_, cluster):
    node = cluster.standbys()[0]
    needed = fall_behind(cluster, node)
    for segment in cluster.stored_segments():
        if segment.name[8:24] >= needed:
            segment.unlink()
    log = comes_back(cluster, node)
    assert log.index("catching up from the WAL archive") < log.index("taking a new base backup"), log


main(it_catches_up_across_a_switchover, a_gap_in_the_archive_leads_to_a_new_copy, shared=with_repository)
