#!/usr/bin/python3
"""A cluster of release 0.1.0 records its members' keys once all are upgraded, and can then use its own certificates."""
import shutil

from pgquorum_tap import main, pki, wait_for
from pgquorum_tap.cluster import NOT_YET
from pgquorum_tap.upgrade import UpgradableCluster


def keys_are_learned_after_the_last_upgrade(test):
    company = pki.company(test.directory())
    cluster = test.cluster(UpgradableCluster)
    shutil.chown(company / "server.key", cluster.account)

    def use_own_certificate(node):
        cluster.sql(f"ALTER SYSTEM SET ssl_cert_file = '{company}/server.crt'", node=node)
        cluster.sql(f"ALTER SYSTEM SET ssl_key_file = '{company}/server.key'", node=node)
        cluster.sql("SELECT pg_reload_conf()", node=node)
    last, standbys = cluster.await_primary(), cluster.standbys()
    for node in standbys:
        cluster.upgrade(node)
        cluster.await_healthy()
    assert not any((node.state / "member_keys").exists() for node in cluster.nodes.values())
    use_own_certificate(standbys[0])
    wait_for(lambda: "its own ssl_cert_file" in str(cluster.sql("SELECT reason FROM system.cluster_health", node=standbys[0])),
             "the obstacle is shown", 30, NOT_YET)

    cluster.upgrade(last)
    cluster.await_healthy()
    cluster.update_extension()
    wait_for(lambda: cluster.value("SELECT count(fingerprint) FROM system.member_keys") == 3, "all keys are recorded")
    primary = cluster.await_primary()
    for node in cluster.standbys():
        wait_for(lambda n=node: f"member-{primary}.crt" in cluster.value("SHOW primary_conninfo", node=n), f"{node} pins the key")
    use_own_certificate(primary)
    cluster.sql("SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_replication")
    cluster.sql("CREATE TABLE acknowledged ()")
    cluster.await_healthy()


main(keys_are_learned_after_the_last_upgrade)
