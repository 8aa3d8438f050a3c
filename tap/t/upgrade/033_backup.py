#!/usr/bin/python3
"""A cluster of release 0.1.0 gets backups, and what that release wrote is restored."""
from pgquorum_tap import main
from pgquorum_tap.backup import own, query_copy
from pgquorum_tap.cluster import pgquorum
from pgquorum_tap.upgrade import UpgradableCluster


def old_data_is_backed_up_and_restored(test):
    cluster = test.cluster(UpgradableCluster)
    cluster.sql("CREATE TABLE orders AS SELECT 1 AS n; CREATE ROLE dba IN ROLE pgquorum_admin")
    for node in (*cluster.standbys(), cluster.await_primary()):
        cluster.upgrade(node)
        cluster.await_healthy()
    cluster.update_extension()
    home = own(test.directory(), cluster.account)
    cluster.sql("SELECT system.configure_backup(%s)", (str(home / "repository"),))
    cluster.sql("INSERT INTO orders VALUES (2)")
    cluster.sql("SET SESSION AUTHORIZATION dba; SELECT system.wait_job(system.backup())")
    pgquorum("restore", "--repository", home / "repository", "--data", home / "copy")
    assert query_copy(home / "copy", cluster.account, "SELECT sum(n) FROM orders") == [(3,)]


main(old_data_is_backed_up_and_restored)
