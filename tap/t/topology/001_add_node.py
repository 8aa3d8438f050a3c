#!/usr/bin/python3
"""system.add_node(): a cluster grows by the commands that it returns."""
import os

from pgquorum_tap import main, wait_for
from pgquorum_tap.by_hand import ByHand
from pgquorum_tap.cluster import NOT_YET, bindir, pgquorum, run
from pgquorum_tap.topology import await_row, refused, set_tag

ADD = "SELECT system.add_node(%s, %s, %s)"
TRUST = " --hba 'local all all trust' --hba 'host all all samenet trust'"


def one_node(test):
    return test.cluster(ByHand, nodes=4)


def address(cluster, node):
    return f"{cluster.nodes[node].host}:{cluster.nodes[node].port}"


def expect(cluster, node, role="follower"):
    return cluster.value(ADD, (node, address(cluster, node), role))


def expected(cluster):
    return cluster.sql("SELECT node_id, address, role, expired FROM system.expected_nodes")


def shell(cluster, node, command, check=True):
    environment = {**os.environ, "PGDATA": str(cluster.nodes[node].data), "PATH": f"{bindir()}:{os.environ['PATH']}"}
    return run("bash", "-c", f"{command} --socket-directory {cluster.nodes[node].data.parent}", env=environment, check=check)


def join(cluster, node, command):
    done = shell(cluster, node, command)
    cluster.now_members([*cluster.members(), node])
    cluster.start(node)
    cluster.await_healthy()
    return done.stdout + done.stderr


def bad_input_reserves_nothing(test, cluster):
    free = address(cluster, "node2")
    for sqlstate, arguments in (("42710", ("node1", free, "follower")), ("42710", ("NODE1", free, "follower")),
                                ("42710", ("node2", address(cluster, "node1"), "follower")),
                                ("22023", ("2nd", free, "follower")), ("22023", ("", free, "follower")),
                                ("22023", ("n" * 200, free, "follower")), ("22023", ("node2", "no-port", "follower")),
                                ("22023", ("node2", "$(true):5432", "follower")), ("22023", ("node2", free, "leader")),
                                ("22004", ("node2", None, "follower"))):
        refused(cluster, sqlstate, ADD, arguments)
    refused(cluster, "22023", "SELECT system.add_node('node2', %s, ttl => '8 days')", (free,))
    refused(cluster, "42704", "SELECT system.cancel_add_node('node2')")
    assert cluster.value("SELECT system.add_node('node2', %s, dry_run => true)", (free,)) == \
        f"node node2 would be expected as follower at {free}"
    assert expected(cluster) == []


def the_seventeenth_member_is_refused(test, cluster):
    cluster.sql("SELECT system.add_node('n' || i, 'n' || i || '.invalid:5432') FROM generate_series(2, 16) i")
    refused(cluster, "53400", ADD, ("n17", "n17.invalid:5432", "observer"))
    cluster.sql("SELECT system.cancel_add_node(node_id) FROM system.expected_nodes")


def a_reservation_is_cancelled_or_expires(test, cluster):
    command = expect(cluster, "node2")
    assert expected(cluster) == [("node2", address(cluster, "node2"), "follower", False)]
    assert "cancel_add_node" in refused(cluster, "42710", ADD, ("node2", address(cluster, "node3"), "follower"))
    refused(cluster, "42710", ADD, ("node3", address(cluster, "node2"), "follower"))
    cluster.sql("SELECT system.cancel_add_node('node2')")
    assert expected(cluster) == []
    assert "token is not valid" in shell(cluster, "node2", command, check=False).stderr

    command = cluster.value("SELECT system.add_node('node2', %s, ttl => '1 second')", (address(cluster, "node2"),))
    wait_for(lambda: expected(cluster)[0][3], "the reservation expires")
    assert "token is not valid" in shell(cluster, "node2", command, check=False).stderr


def a_follower_joins_with_the_returned_command(test, cluster):
    command = expect(cluster, "node2")
    token = command.split()[-1]
    for wrong in (command.replace("--node-id node2", "--node-id other"), command + " --observer",
                  command.replace(address(cluster, "node2"), address(cluster, "node3"))):
        assert "token is for another node" in shell(cluster, "node2", wrong, check=False).stderr
    ordinary = pgquorum("cluster", "token", "--data", cluster.nodes["node1"].data).stdout.strip()
    assert "is reserved" in shell(cluster, "node2", command.replace(token, ordinary), check=False).stderr
    for (view,) in cluster.sql("SELECT viewname FROM pg_views WHERE schemaname = 'system' "
                               "AND viewname IN ('expected_nodes', 'audit_log')"):
        assert token[:40] not in str(cluster.sql(f"SELECT * FROM system.{view}"))

    join(cluster, "node2", command)
    assert cluster.health("node1")["node2"] == ("standby", "healthy")
    assert expected(cluster) == []
    other = expect(cluster, "node3")
    assert "token is not valid" in shell(cluster, "node3", other.replace(other.split()[-1], token), check=False).stderr
    cluster.sql("SELECT system.cancel_add_node('node3')")
    assert all(token not in cluster.log_since(node) for node in cluster.members())


def a_witness_joins(test, cluster):
    cluster.witnesses.add("node3")
    join(cluster, "node3", expect(cluster, "node3", "witness") + TRUST)
    assert cluster.health("node1")["node3"] == ("witness", "healthy")
    refused(cluster, "55000", "SELECT system.set_node_role('node3', 'follower')")
    refused(cluster, "22023", "SELECT system.set_node_tag('node3', 'clonefrom', 'true')")
    assert "cannot do without" in refused(cluster, "55000", "SELECT system.set_node_tag('node2', 'nosync', 'true')")


def an_observer_is_copied_from_a_standby_with_clonefrom(test, cluster):
    set_tag(cluster, "node2", "clonefrom", "true")
    command = cluster.value(ADD, ("node4", address(cluster, "node4"), "observer"), node="node2")
    assert "copying the data of node2" in join(cluster, "node4", command)
    assert cluster.health("node1")["node4"] == ("observer", "healthy")
    cluster.sql("CREATE TABLE seen (id int); INSERT INTO seen VALUES (1)")
    await_row(cluster, "node4", "seen", 1)


def only_administrators_change_the_topology(test, cluster):
    cluster.sql("CREATE ROLE watcher IN ROLE pgquorum_operator; CREATE ROLE boss IN ROLE pgquorum_admin")
    for call in ("add_node('node5', 'node5.example.com:5432')", "set_node_tag('node4', 'zone', 'b')",
                 "set_node_role('node4', 'observer')", "cancel_add_node('node5')"):
        refused(cluster, "42501", f"SET ROLE watcher; SELECT system.{call}")
        cluster.sql(f"SET ROLE boss; SELECT system.{call}")
    assert cluster.sql("SET ROLE watcher; SELECT node_id, tag, value FROM system.node_tags "
                       "JOIN system.topology USING (node_id) LEFT JOIN system.expected_nodes USING (node_id) "
                       "ORDER BY 1") == [("node2", "clonefrom", "true"), ("node4", "zone", "b")]
    wait_for(lambda: cluster.value("SELECT count(*) FROM system.node_tags", node="node4") == 2, "node4 shows the tags",
             30, NOT_YET)


main(bad_input_reserves_nothing, the_seventeenth_member_is_refused, a_reservation_is_cancelled_or_expires,
     a_follower_joins_with_the_returned_command, a_witness_joins, an_observer_is_copied_from_a_standby_with_clonefrom,
     only_administrators_change_the_topology, shared=one_node)
