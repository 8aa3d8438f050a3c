#!/usr/bin/python3
"""What an administrator runs to check the instances."""
from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import pgquorum
from pgquorum_tap.instances import Instances
from pgquorum_tap.runbook import Runbook


def three_instances(test):
    cluster = test.cluster(Instances)
    cluster.await_instances()
    return cluster


def slow_transfers_are_examined(_, cluster):
    cluster.sql("CREATE TABLE hot USING fusion AS SELECT 0 n")
    for node in cluster.data_nodes() * 3:
        cluster.sql("UPDATE hot SET n = n + 1", node=node)
    with Runbook("runbooks/slow-transfers.md", cluster) as book:
        assert "transfer_us" in book.run("Find the instance", "node1")
        causes = book.run("Find the cause", "node2")
        assert "exclusive" in causes and "node3" in causes, causes


def doctor_names_a_node_without_the_storage(_, cluster):
    def await_finding(text):
        wait_for(lambda: text in pgquorum("doctor", "--json", "--url", cluster.url(), check=False).stdout, text)
    await_finding("every data node shares the storage")
    cluster.sql("ALTER SYSTEM SET pgquorum.fusion_storage = ''", node="node3")
    cluster.stop("node3")
    cluster.start("node3")
    await_finding("node3 is no instance")


main(slow_transfers_are_examined, doctor_names_a_node_without_the_storage, shared=three_instances)
