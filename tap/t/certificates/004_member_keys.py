#!/usr/bin/python3
"""Members are known by their keys: the authority's key alone makes nobody a member, and keys can be replaced."""
import base64
import hashlib
import pathlib
import re
import shutil

import psycopg2
import psycopg2.extras
from pgquorum_tap import main, pki, wait_for
from pgquorum_tap.by_hand import ByHand
from pgquorum_tap.cluster import NOT_YET, pgquorum, run
from pgquorum_tap.machine import as_account
from pgquorum_tap.scenarios import write_through

RUNBOOK = pathlib.Path(__file__).resolve().parents[3] / "docs" / "runbooks" / "expired-certificate.md"
KEYS = "SELECT node_id, fingerprint FROM system.member_keys WHERE next_fingerprint IS NULL"
NOT_RECORDED = "its key is not recorded"


def three_of_five_nodes(test):
    # Fresh servers check every client against the cluster's authority, so login() need not ask for the members' TLS.
    cluster = test.cluster(ByHand, fresh=True, nodes=5, settings={"shared_buffers": "16MB"})
    cluster.join("node2")
    cluster.join("node3")
    cluster.await_healthy()
    return cluster


def files(cluster, node):
    return cluster.nodes[node].state / "pki"


def fingerprint(directory):
    pem = run("openssl", "x509", "-in", directory / "node.crt", "-noout", "-pubkey").stdout
    return hashlib.sha256(base64.b64decode("".join(pem.splitlines()[1:-1]))).hexdigest()


def await_keys(cluster, seen_from):
    expected = {node: fingerprint(files(cluster, node)) for node in cluster.members()}
    wait_for(lambda: dict(cluster.sql(KEYS, node=seen_from)) == expected, f"{seen_from} knows every key", 60, NOT_YET)


def copy_of_files(cluster, node, name):
    return shutil.copytree(files(cluster, node), cluster.directory / name)


def login(cluster, server, keys, **options):
    node = cluster.nodes[server]
    return psycopg2.connect(**{"host": node.host, "port": node.port, "dbname": "postgres", "user": "pgquorum_replicator",
                               "sslmode": "require", "sslcert": str(keys / "node.crt"), "sslkey": str(keys / "node.key"),
                               **options})


def error_of(function, *arguments, **options):
    try:
        function(*arguments, **options)
    except psycopg2.Error as error:
        return f"{error.pgcode} {error}"
    return ""


def another_key_is_refused_until_it_is_recorded(test, cluster):
    await_keys(cluster, "node1")
    primary, (victim, other) = cluster.await_primary(), cluster.standbys()
    genuine = copy_of_files(cluster, victim, "genuine")
    cluster.stop(victim)
    pki.new_key(files(cluster, victim))
    forged = copy_of_files(cluster, victim, "forged")
    marks = {node: cluster.log_size(node) for node in cluster.members()}
    cluster.start(victim)

    # The transport, in both directions.
    cluster.await_log(victim, f"refused this node: {NOT_RECORDED}", marks[victim])
    cluster.await_log(primary, f"node {victim}: not reachable: {NOT_RECORDED}", marks[primary])
    assert cluster.health(primary)[victim][1] != "healthy"
    # PostgreSQL's login.
    replication = {"connection_factory": psycopg2.extras.PhysicalReplicationConnection}
    assert error_of(login, cluster, primary, genuine, **replication) == ""
    assert f'not recorded for node "{victim}"' in error_of(login, cluster, primary, forged, **replication)
    # A standby's check of its upstream.
    upstream = psycopg2.extensions.parse_dsn(cluster.value("SHOW primary_conninfo", node=other))
    assert upstream["sslrootcert"] == str(files(cluster, other) / f"member-{primary}.crt"), upstream
    as_standby = {name: upstream[name] for name in ("host", "hostaddr", "sslmode", "sslrootcert")}
    keys = copy_of_files(cluster, other, "other")
    assert error_of(login, cluster, primary, keys, **as_standby) == ""
    for expected in (primary, victim):
        as_standby["sslrootcert"] = str(keys / f"member-{expected}.crt")
        assert "certificate verify failed" in error_of(login, cluster, victim, keys, **as_standby)
    # A joining node keeps its token from it.
    token = pgquorum("cluster", "token", "--data", cluster.nodes[primary].data).stdout.strip()
    joiner = cluster.nodes["node4"]
    done = pgquorum("cluster", "join", "--token", token, "--node-id", joiner.id, "--data", joiner.data,
                    "--cluster-address", cluster.raft_address(cluster.nodes[victim]),
                    "--listen", f"{joiner.host}:{joiner.port}", "--raft", cluster.raft_address(joiner), check=False)
    assert done.returncode != 0 and "does not know the key" in done.stderr, done.stderr

    def set_key(role, node, text):
        return error_of(cluster.sql, f"SET ROLE {role}; SELECT system.set_member_key(%s, %s)", (node, text))[:5]
    certificate = (forged / "node.crt").read_text()
    assert set_key("pgquorum_monitor", victim, certificate) == "42501"
    assert set_key("pgquorum_admin", "nobody", certificate) == "22023"
    assert set_key("pgquorum_admin", victim, (forged / "ca.crt").read_text()[:200]) == "22023"
    assert set_key("pgquorum_admin", victim, (keys / "node.crt").read_text()) == "42710"
    assert set_key("pgquorum_admin", primary, certificate) == "55006"
    assert set_key("pgquorum_admin", victim, certificate) == ""
    cluster.await_healthy()
    await_keys(cluster, victim)


def all_other_keys_change_while_a_node_is_down(test, cluster):
    """By the runbook's commands, under load."""
    commands = re.search(r"^ *```\n( *mkdir fresh.*?)^ *```$", RUNBOOK.read_text(), re.MULTILINE | re.DOTALL).group(1)
    primary, (down, running) = cluster.await_primary(), cluster.standbys()
    old = copy_of_files(cluster, running, "old")
    session = login(cluster, primary, old)
    pid = session.info.backend_pid

    def rotate(_):
        cluster.stop(down)
        for node in (running, primary):
            as_account("bash", "-euc", f"cd {files(cluster, node)}\n{commands}")
            await_keys(cluster, primary)
    result = write_through(cluster, rotate, recover=lambda _: cluster.start(down))
    assert result.new == result.old
    assert not result.problems, result.problems
    await_keys(cluster, down)
    wait_for(lambda: not cluster.sql("SELECT FROM pg_stat_activity WHERE pid = %s", (pid,)), "the old key's session has ended")
    assert "not recorded" in error_of(login, cluster, primary, old)


def renewal_needs_no_majority(test, cluster):
    for node in cluster.members():
        cluster.stop(node, "immediate")
    for node in cluster.members():
        pki.expired(files(cluster, node))
        since = cluster.log_size(node)
        cluster.start(node)
        cluster.await_log(node, "certificate was renewed", since)
    cluster.await_healthy()


def a_node_forms_a_majority_with_members_that_it_never_saw(test, cluster):
    primary, (down, running) = cluster.await_primary(), cluster.standbys()
    cluster.stop(down)
    cluster.join("node4", contact=primary)
    cluster.join("node5", contact=running)
    wait_for(lambda: cluster.value("SELECT count(*) FROM system.cluster_members WHERE raft_voter", node="node5") == 5,
             "five nodes vote", 90, NOT_YET)
    cluster.kill(primary)
    cluster.kill(running)
    cluster.start(down)
    await_keys(cluster, down)


main(another_key_is_refused_until_it_is_recorded, all_other_keys_change_while_a_node_is_down, renewal_needs_no_majority,
     a_node_forms_a_majority_with_members_that_it_never_saw, shared=three_of_five_nodes)
