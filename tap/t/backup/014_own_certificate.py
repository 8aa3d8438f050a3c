#!/usr/bin/python3
"""Backups do not depend on the server's certificate, client authority or revocation list, which are the user's."""
import psycopg2
from pgquorum_tap import main, pki, wait_for
from pgquorum_tap.backup import BackedUp, own
from pgquorum_tap.cluster import NOT_YET
from pgquorum_tap.ports import free_ports

CONTENT = "SELECT count(*), sum(n) FROM t"


def verifies(cluster, node, authority):
    psycopg2.connect(cluster.node_url(node), sslmode="verify-full", sslrootcert=str(authority)).close()
    return True


def the_primary_and_a_standby_take_backups(test):
    company = pki.company(test.directory())
    files = {"ssl_cert_file": "server.crt", "ssl_key_file": "server.key", "ssl_ca_file": "ca.crt", "ssl_crl_file": "ca.crl"}
    cluster = test.cluster(BackedUp, nodes=2)
    for node in cluster.members():
        for setting, name in files.items():
            cluster.sql(f"ALTER SYSTEM SET {setting} = %s", (str(own(company / name, cluster.account)),), node)
        cluster.sql("SELECT pg_reload_conf()", node=node)
        wait_for(lambda node=node: verifies(cluster, node, company / "ca.crt"), f"{node} has the certificate", errors=NOT_YET)
    cluster.sql("CREATE TABLE t AS SELECT generate_series(1, 1000) n")
    cluster.configure()

    cluster.await_healthy()
    cluster.set(backup_port=free_ports(1))
    cluster.sql("UPDATE t SET n = n + 1")
    label = cluster.value("SET ROLE pgquorum_admin; SELECT system.wait_job(system.backup('incremental'))")
    jobs = cluster.sql("SELECT node_id, state, attempts FROM system.backup_jobs ORDER BY job_id")
    assert jobs == [(node, "succeeded", 1) for node in (cluster.await_primary(), *cluster.standbys())], jobs
    assert cluster.restored(f"backup:{label}", CONTENT) == cluster.sql(CONTENT)


main(the_primary_and_a_standby_take_backups)
