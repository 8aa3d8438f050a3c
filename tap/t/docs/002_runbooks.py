#!/usr/bin/python3
"""The runbooks, carried out: their SQL word by word, their steps in their order."""
import os
import pathlib
import re
import shutil

import psycopg2

from pgquorum_tap import Checker, WriteLoad, main, wait_for
from pgquorum_tap.by_hand import ByHand
from pgquorum_tap.cluster import bindir, pgquorum, run
from pgquorum_tap.isolation import without_examples
from pgquorum_tap.pki import expired

RUNBOOKS = pathlib.Path(__file__).resolve().parents[3] / "docs" / "runbooks"


def three_of_four(test):
    cluster = test.cluster(kind=ByHand, nodes=4)
    for node in ("node2", "node3"):
        cluster.join(node)
    cluster.await_healthy()
    return cluster


def sql_of(page):
    """The statements in its SQL blocks and in its running text."""
    text = (RUNBOOKS / page).read_text()
    blocks = re.findall(r"^ *```sql\n(.*?)^ *```$", text, re.MULTILINE | re.DOTALL)
    inline = re.findall(r"`(SELECT [^`]*)`", text)
    return [without_examples(s.strip()) for block in blocks + inline for s in block.split(";") if s.strip()]


def go_on(load, count=50):
    load.await_acknowledged(len(load.acknowledged()) + count)


def planned_switchover(test, cluster):
    statements = sql_of("planned-switchover.md")
    wanted = {"SELECT system.failover('node2')", "SELECT system.pause_failover()", "SELECT system.resume_failover()"}
    assert wanted <= set(statements), statements
    if cluster.await_primary() == "node2":
        cluster.sql("SELECT system.failover('node1')", node="node1")
        cluster.await_healthy()
    with WriteLoad(cluster) as load:
        go_on(load)
        cluster.sql("SELECT system.pause_failover()")
        assert cluster.value("SELECT failover_paused FROM system.node_status")
        # Nobody takes over while it is paused; the planned one works all the same.
        cluster.sql("SELECT system.failover('node2')", node="node2")
        cluster.sql("SELECT system.resume_failover()")
        go_on(load)
        assert load.last_node() == "node2"
        cluster.await_healthy()
    Checker(cluster, load).check()
    try:
        cluster.sql("SELECT system.failover('node2')")
    except psycopg2.Error as error:
        assert error.pgcode == "RX100", error
    else:
        raise AssertionError("a switchover to the primary was not refused")


def rolling_restart(test, cluster):
    """The commands of the same page, with a real directory; then the single standby."""
    text = (RUNBOOKS / "planned-switchover.md").read_text()
    commands = re.findall(r"^(pgquorum cluster restart --data DIR)$", text, re.MULTILINE)
    commands += re.findall(r"`(pgquorum cluster restart node3 node1 --data DIR)`", text)
    assert len(commands) == 2, commands
    with WriteLoad(cluster) as load:
        go_on(load)
        for command in commands:
            boots = dict(cluster.sql("SELECT node_id, boot_id FROM system.cluster_members"))
            pgquorum(*command.replace("DIR", str(cluster.nodes["node1"].data)).split()[1:])
            after = dict(cluster.sql("SELECT node_id, boot_id FROM system.cluster_members"))
            named = set(command.split()) & set(boots) or set(boots)
            assert {node for node in after if after[node] != boots[node]} == named, (command, boots, after)
        go_on(load)
        statement = next(s for s in sql_of("planned-switchover.md") if "restart_node" in s)
        standby = cluster.standbys()[0]
        cluster.sql(statement.replace("node3", standby))
        cluster.await_healthy()
    Checker(cluster, load).check()


def replace_a_dead_node(test, cluster):
    """node3 is gone for good; node4 takes its place. Then node3's name is used again by a new node."""
    if cluster.await_primary() == "node3":
        cluster.sql("SELECT system.failover('node1')", node="node1")
        cluster.await_healthy()
    statement = next(s for s in sql_of("replace-a-dead-node.md") if "remove_member" in s)
    with WriteLoad(cluster) as load:
        go_on(load)
        cluster.kill("node3")
        cluster.sql(statement)
        cluster.forget("node3")
        go_on(load)
        cluster.join("node4")
        cluster.await_healthy()
        synchronous = "SELECT count(*) FROM system.replication_stats WHERE state = 'streaming' AND synchronous"
        wait_for(lambda: cluster.value(synchronous) == 2, "both standbys are synchronous")
        go_on(load)
        cluster.join("node3")
        cluster.await_healthy()
        cluster.kill("node4")
        cluster.sql("SELECT system.remove_member('node4')")
        cluster.forget("node4")
        cluster.await_healthy()
    Checker(cluster, load).check()


def the_data_directory_is_lost(test, cluster):
    """The server does not start, and says so; the node is replaced under its own name."""
    node = cluster.standbys()[0]
    cluster.stop(node)
    shutil.rmtree(cluster.nodes[node].data)
    done = pgquorum("node", "start", "--data", cluster.nodes[node].data, check=False)
    assert done.returncode != 0, done
    cluster.sql("SELECT system.remove_member(%s)", (node,))
    cluster.nodes[node].data.mkdir()
    cluster.forget(node)
    cluster.join(node)
    cluster.await_healthy()


def lost_majority(test, cluster):
    """Two of three die; one of them comes back, and that is all that is needed."""
    with WriteLoad(cluster) as load:
        go_on(load)
        first, second = cluster.members()[:2]
        cluster.kill(first)
        cluster.kill(second)
        left = cluster.members()[2]
        wait_for(lambda: pgquorum("cluster", "status", "--data", cluster.nodes[left].data, check=False).returncode == 3,
                 "the status is not healthy", 30)
        cluster.start(first)
        go_on(load)
        cluster.start(second)
        cluster.await_healthy()
    Checker(cluster, load).check()


def expired_certificate(test, cluster):
    """A node without the authority's key, whose certificate has expired, gets a new one for its own key."""
    node = cluster.standbys()[0]
    pki = cluster.nodes[node].state / "pki"
    cluster.stop(node)
    expired(pki)
    (pki / "ca.key").unlink()
    since = cluster.log_size(node)
    cluster.start(node)
    cluster.await_log(node, "has expired", since)
    seen = run("openssl", "x509", "-in", pki / "node.crt", "-noout", "-subject", "-enddate").stdout
    assert "2021" in seen and node in seen, seen
    text = (RUNBOOKS / "expired-certificate.md").read_text()
    ask, sign = re.findall(r"^ *(openssl .* renewal\.\w+)$", text, re.MULTILINE)
    voter = cluster.nodes[cluster.await_primary()].state / "pki"
    as_owner(cluster, "bash", "-euc", f"cd {pki}; {ask}; mv renewal.csr {voter}; cd {voter}; {sign}; "
                                      f"cat renewal.crt > {pki}/node.crt; rm renewal.*")
    as_owner(cluster, bindir() / "pg_ctl", "reload", "-D", cluster.nodes[node].data)
    cluster.await_healthy()


def as_owner(cluster, *command):
    if os.geteuid() == 0:
        command = ["setpriv", "--reuid", cluster.account, "--regid", cluster.account, "--init-groups", *command]
    return run(*command, cwd="/")


def disk_full(test, cluster):
    """What it tells to look at."""
    statements = sql_of("disk-full.md")
    assert len(statements) >= 2, statements
    for node in cluster.members():
        for statement in statements:
            if cluster.value("SELECT pg_is_in_recovery()", node=node):
                statement = statement.replace("pg_current_wal_lsn()", "pg_last_wal_replay_lsn()")
            assert cluster.sql(statement, node=node)


def what_to_watch(test, cluster):
    """The queries of docs/monitor/health.md, on every node."""
    text = (RUNBOOKS.parent / "monitor/health.md").read_text()
    queries = re.findall(r"`(SELECT [^`]*)`", text)
    assert len(queries) >= 10, queries
    for node in cluster.members():
        for query in queries:
            cluster.sql(without_examples(query), node=node)
    assert cluster.value(queries[0]) == 1


main(planned_switchover, rolling_restart, replace_a_dead_node, the_data_directory_is_lost, lost_majority,
     expired_certificate, disk_full, what_to_watch, shared=three_of_four)
