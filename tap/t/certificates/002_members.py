#!/usr/bin/python3
"""A certificate gets data only while its node is a member, and only if the cluster's authority has issued it."""
import shutil

import psycopg2
import psycopg2.extras
from pgquorum_tap import main, pki, wait_for
from pgquorum_tap.by_hand import ByHand

OBSERVER = "node2"


def a_node_and_an_observer(test):
    cluster = test.cluster(ByHand, nodes=3)
    cluster.join(OBSERVER, observer=True)
    cluster.await_healthy()
    return cluster


def as_replicator(cluster, keys, **options):
    primary = cluster.nodes["node1"]
    return psycopg2.connect(host=primary.host, port=primary.port, dbname="postgres", user="pgquorum_replicator",
                            sslmode="require", sslcert=str(keys / "node.crt"), sslkey=str(keys / "node.key"), **options)


def refusals(cluster, keys):
    """Of an SQL and of a replication connection; '' for one that is let in."""
    errors = []
    for options in ({}, {"connection_factory": psycopg2.extras.PhysicalReplicationConnection}):
        try:
            as_replicator(cluster, keys, **options).close()
            errors.append("")
        except psycopg2.OperationalError as error:
            errors.append(str(error))
    return errors


def an_observer_holds_no_authority_key_and_sends_joiners_on(test, cluster):
    assert not (cluster.nodes[OBSERVER].state / "pki" / "ca.key").exists()
    cluster.join("node3", contact=OBSERVER, observer=True)
    cluster.await_healthy()


def another_trusted_authority_grants_nothing(test, cluster):
    primary = cluster.nodes["node1"]
    company = cluster.directory / "company"
    company.mkdir()
    pki.self_made(company, OBSERVER)
    (company / "node.key").chmod(0o600)
    bundle = cluster.directory / "bundle.crt"
    bundle.write_bytes((primary.state / "pki" / "ca.crt").read_bytes() + (company / "ca.crt").read_bytes())
    bundle.chmod(0o644)
    cluster.sql(f"ALTER SYSTEM SET ssl_ca_file = '{bundle}'")
    cluster.sql("SELECT pg_reload_conf()")
    wait_for(lambda: all("not issued by the cluster's authority" in error for error in refusals(cluster, company)),
             "the handshake passes and the login does not", 20)
    assert refusals(cluster, cluster.nodes[OBSERVER].state / "pki") == ["", ""]


def a_removed_node_is_disconnected_and_refused(test, cluster):
    keys = cluster.directory / "removed"
    shutil.copytree(cluster.nodes[OBSERVER].state / "pki", keys)
    earlier = as_replicator(cluster, keys)
    session = earlier.info.backend_pid
    cluster.remove(OBSERVER)
    wait_for(lambda: not cluster.sql("SELECT pid FROM pg_stat_activity WHERE pid = %s", (session,)), "its session has ended", 20)
    for error in refusals(cluster, keys):
        assert f'node "{OBSERVER}" is not a member' in error, error
    cluster.await_healthy()


main(an_observer_holds_no_authority_key_and_sends_joiners_on, another_trusted_authority_grants_nothing,
     a_removed_node_is_disconnected_and_refused, shared=a_node_and_an_observer)
