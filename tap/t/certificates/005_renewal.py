#!/usr/bin/python3
"""Certificates of the cluster's authority renew themselves."""
import datetime
import ssl

from pgquorum_tap import main, pki, wait_for
from pgquorum_tap.cluster import CommandFailed, run
from pgquorum_tap.scenarios import write_through


def two_nodes_and_a_witness(test):
    cluster = test.cluster(witness=True, fresh=True)  # an established server has a certificate of its own
    cluster.await_healthy()
    return cluster


def files(cluster, node):
    return cluster.nodes[node].state / "pki"


def in_days(days):
    return (datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(days=days)).strftime("%Y%m%d%H%M%SZ")


def days_left(pem):
    ends = run("openssl", "x509", "-noout", "-enddate", input=pem).stdout.strip().removeprefix("notAfter=")
    return (ssl.cert_time_to_seconds(ends) - datetime.datetime.now().timestamp()) / 86400


def served(cluster, node):
    """What a client gets; the authority's certificate, which never changes, must vouch for it."""
    address = f"{cluster.nodes[node].host}:{cluster.nodes[node].port}"
    return run("openssl", "s_client", "-starttls", "postgres", "-connect", address, "-verify_return_error",
               "-CAfile", files(cluster, node) / "ca.crt").stdout


def all_are_renewed_under_load(test, cluster):
    """The witness lacks the authority's key, and asks a data node."""
    assert not (files(cluster, "node3") / "ca.key").exists()
    keys = cluster.sql("SELECT * FROM system.member_keys ORDER BY 1")

    def grow_old(_):
        since = {node: cluster.log_size(node) for node in cluster.members()}
        for node in cluster.members():
            pki.renew(files(cluster, node), in_days(-3000), in_days(650), authority=files(cluster, "node1"))
        for node in cluster.members():
            cluster.await_log(node, "certificate was renewed", since[node])
            wait_for(lambda n=node: "files are in use" in cluster.log_since(n, since[n]).split("was renewed")[-1],
                     f"{node} uses the renewed certificate")
            wait_for(lambda n=node: days_left(served(cluster, n)) > 3600, f"{node} serves it")
    result = write_through(cluster, grow_old)
    assert result.new == result.old
    assert not result.problems, result.problems
    assert cluster.sql("SELECT * FROM system.member_keys ORDER BY 1") == keys


def a_node_that_was_down_past_its_expiry_comes_back(test, cluster):
    """It streams again, so its certificate also works for the replication role."""
    node = cluster.standbys()[0]
    cluster.stop(node)
    pki.expired(files(cluster, node))
    cluster.start(node)
    cluster.await_healthy()
    wait_for(lambda: days_left(served(cluster, node)) > 3600, f"{node} serves a new certificate", errors=(CommandFailed,))


main(all_are_renewed_under_load, a_node_that_was_down_past_its_expiry_comes_back, shared=two_nodes_and_a_witness)
