#!/usr/bin/python3
"""The life of one cluster by its runbooks, from the set-up to the removal of a node, with their blocks as written."""
import json

import psycopg2

from pgquorum_tap import Checker, WriteLoad, main, wait_for
from pgquorum_tap.by_hand import ByHand
from pgquorum_tap.cluster import NOT_YET, pgquorum
from pgquorum_tap.runbook import Runbook, environment


class ByTheBook(ByHand):
    """node2 finds its own addresses: node1's ports at 127.0.0.1, from where 127.0.0.2 is reached."""

    def up(self):
        self.prepare()
        first = self.nodes["node1"] = self.nodes["node1"]._replace(host="127.0.0.2")
        self.nodes["node2"] = self.nodes["node2"]._replace(port=first.port)
        self.nodes = {name: node._replace(log=node.state / "server.log") for name, node in self.nodes.items()}
        words = {"10.0.0.0/24 scram-sha-256'": f"127.0.0.0/8 trust' --socket-directory {first.data.parent}",
                 "--user postgres": f"--user {self.account}"}
        for number, node in enumerate(self.nodes.values(), 11):
            words |= {f"10.0.0.{number}:5432": f"{node.host}:{node.port}", f"10.0.0.{number}:7432": self.raft_address(node)}
        words["--cluster-address 10.0.0.11:7432\n"] = (f"--cluster-address {self.raft_address(first)} "
                                                       f"--socket-directory {self.nodes['node2'].data.parent}\n")
        with Runbook("setup/create-a-cluster.md", self, replace=words) as book:
            book.run("The first node", "node1", "node1")
            self.said = book.run("Add a node", "node1", "node2", PGUSER="dba")
            book.run("Add a node with a token", "node1", PGUSER="dba")
            book.run("Add a node with a token", "node1", "node3")
            self.now_members(self.nodes)
            book.run("Choose the settings", "node2")
            self.await_healthy()
            self.said += book.look("Verify", "node3", PGUSER="dba")
        return self


def set_up(test):
    return test.cluster(ByTheBook)


def make_primary(cluster, node):
    if cluster.await_primary() != node:
        pgquorum("cluster", "failover", node, "--url", cluster.node_url(node))
    cluster.await_healthy()


def go_on(load):
    load.await_acknowledged(len(load.acknowledged()) + 10)


def set_up_a_cluster(test, cluster):
    for line in ("Connected to primary node1", "Cluster: production_cluster\nLeader: node1", "Quorum: 2/3 nodes", "failures: 0"):
        assert line in cluster.said, cluster.said
    assert "'max_slot_wal_keep_size', '20GB'" in (cluster.directory / "production_cluster.sql").read_text()
    assert not list(cluster.directory.glob("*/*prepared"))


def a_prepared_node_joins_only_its_own_cluster(test, cluster):
    variables = environment(cluster, "node1", PGDATA=str(test.directory() / "data"))
    prepared = pgquorum("node", "init", "--node-id", "node4", "--cluster", "another", "--json", env=variables)
    assert "is prepared" in json.loads(prepared.stdout)["messages"][0], prepared
    for name, said in (("node4", "prepared for cluster another"), ("node5", "prepared for node node4")):
        done = pgquorum("node", "join", "--node-id", name, "--cluster-address", cluster.raft_address(cluster.nodes["node1"]),
                        env=variables, check=False)
        assert done.returncode == 2 and said in done.stderr, done


def rolling_upgrade(test, cluster):
    make_primary(cluster, "node1")
    boots = "SELECT boot_id FROM system.cluster_members"
    before = set(cluster.sql(boots))
    with WriteLoad(cluster) as load, Runbook("runbooks/rolling-upgrade.md", cluster) as book:
        book.look("Before you start", "node3", PGUSER="dba")
        for section in ("The standbys", "The primary"):
            book.run(section, "node3", PGUSER="dba")
            go_on(load)
        book.run("Finish", "node2")
        cluster.await_healthy()
    Checker(cluster, load).check()
    assert cluster.await_primary() == "node2" and not before & set(cluster.sql(boots))


def planned_maintenance(test, cluster):
    """Of the primary, which is asked itself."""
    make_primary(cluster, "node2")
    cluster.sql("CREATE ROLE application LOGIN")

    def admits_clients():
        try:
            psycopg2.connect(cluster.node_url("node2"), user="application").close()
        except psycopg2.OperationalError:
            return False
        return True
    with WriteLoad(cluster) as load, Runbook("runbooks/planned-maintenance.md", cluster) as book:
        assert "node2 is drained" in book.look("Take the node out", "node2", "node2")
        go_on(load)
        done = pgquorum("node", "start", "node2", env=environment(cluster, "node1"), check=False)
        assert done.returncode == 1 and "only its own machine" in done.stderr, done
        assert "its drain has ended" in book.run("Bring it back", "node2", "node2")
        cluster.await_healthy()
        wait_for(admits_clients, "node2 admits clients")
        assert book.look("Verify", "node2").count("- Healthy") == 2
    Checker(cluster, load).check()


def switchovers(test, cluster):
    with Runbook("runbooks/planned-switchover.md", cluster, "In two steps", "At a set time", "With patronictl's options") as book:
        target, asked = cluster.standbys()
        shown = book.run("At a set time", asked, replace={"node2": target})
        assert shown.count(target) >= 2 and "canceled" in shown, shown
        book.run("In two steps", asked, replace={"node2": target})
        assert cluster.await_primary() == target
        cluster.await_healthy()
        book.run("With patronictl's options", asked, replace={"node1": target, "node2": asked})
        assert cluster.await_primary() == asked
        cluster.await_healthy()


def emergency_failover(test, cluster):
    with WriteLoad(cluster) as load, Runbook("runbooks/emergency-failover.md", cluster) as book:
        old = cluster.await_primary()
        book.run("From a shell", cluster.standbys()[0])
        old = cluster.await_primary(other_than=old)
        cluster.await_healthy()
        target, asked = cluster.standbys()
        book.run("In SQL", asked, replace={"node2": target})
        assert cluster.await_primary() == target
        cluster.await_healthy()
        book.run("In SQL", asked, replace={"node1": old})
        assert cluster.value("SELECT last_repair FROM system.node_status", node=old) == "recloned"
        cluster.await_healthy()
        assert "this node only" in book.run("With a trigger file", asked)
        book.run("With a trigger file", asked, asked)
        wait_for(lambda: cluster.primary() == asked, "the trigger file promotes it")
        go_on(load)
        cluster.await_healthy()
        assert book.look("Verify", asked).count("forced failover") == 2
    Checker(cluster, load).check()


def remove_a_node(test, cluster):
    with Runbook("runbooks/remove-a-node.md", cluster) as book:
        book.run("Steps", "node1", "node3")
        assert not (cluster.nodes["node3"].data / "postmaster.pid").exists()
        cluster.forget("node3")
        wait_for(lambda: "node3" not in cluster.health("node1"), "it is gone", 30, NOT_YET)
        cluster.await_healthy()
        assert "node3" not in book.look("Verify", "node1")


main(set_up_a_cluster, a_prepared_node_joins_only_its_own_cluster, rolling_upgrade, planned_maintenance, switchovers,
     emergency_failover, remove_a_node, shared=set_up)
