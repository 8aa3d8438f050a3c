#!/usr/bin/python3
"""What needs the new version on every data node waits for it, and says so."""
from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import NOT_YET, pgquorum
from pgquorum_tap.fencing import refused
from pgquorum_tap.operating import await_promotable
from pgquorum_tap.upgrade import RELEASE, UpgradableCluster

SLOT = "SELECT 1 FROM pg_replication_slots WHERE slot_name = 'barman'"
SYNCHRONIZED = "SELECT 1 FROM system.failover_slots WHERE synchronized"


def switch_to(cluster, node):
    await_promotable(cluster)
    old = cluster.await_primary()
    pgquorum("cluster", "switchover", node, "--data", cluster.nodes[old].data)
    assert cluster.await_primary(other_than=old) == node
    cluster.await_healthy()


def set_hba(cluster, node):
    data = cluster.nodes[node].data
    return pgquorum("config", "set-hba", data / "pg_hba.conf", "--data", data, check=False)


def new_features_wait_for_the_last_member(test):
    cluster = test.cluster(UpgradableCluster)
    old = cluster.await_primary()
    first, second = cluster.standbys()
    cluster.upgrade_in_service(first, second)
    switch_to(cluster, first)

    refused(cluster, "ALTER SYSTEM SET pgquorum.virtual_ip = '192.0.2.1'", "55000", "every data node")
    assert f"this node runs the library of {RELEASE}" in set_hba(cluster, old).stderr

    # The former primary has the only copy of a slot that does not follow, so it keeps it.
    cluster.sql("SELECT pg_create_physical_replication_slot('barman', true)")
    cluster.sql("ALTER SYSTEM SET pgquorum.failover_slots = 'barman'")
    switch_to(cluster, second)
    assert not cluster.sql(SYNCHRONIZED) and not cluster.sql(SLOT)
    assert cluster.sql(SLOT, node=first) or "pg_rewind: Done" in cluster.log_since(first)

    cluster.upgrade_in_service(old)
    cluster.update_extension()
    cluster.sql("SELECT pg_create_physical_replication_slot('barman', true)")
    wait_for(lambda: cluster.sql(SYNCHRONIZED) and not cluster.sql(SLOT, node=first), "the slot follows", 60, NOT_YET)
    assert set_hba(cluster, second).returncode == 0


main(new_features_wait_for_the_last_member)
