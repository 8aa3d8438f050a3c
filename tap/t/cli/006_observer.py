#!/usr/bin/python3
"""An observer, and the command line's verbs about one member: drain, remove."""
import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.by_hand import ByHand
from pgquorum_tap.cluster import NOT_YET, pgquorum

OBSERVER = "node4"


def three_nodes_and_an_observer(test):
    cluster = test.cluster(ByHand, nodes=4)
    for node in ("node2", "node3"):
        cluster.join(node)
    cluster.join(OBSERVER, observer=True)
    cluster.await_healthy()
    return cluster


def ask(cluster, *words, check=True):
    return pgquorum("cluster", *words, "--url", cluster.node_url(cluster.await_primary()), check=check)


def it_reads_and_has_no_say(test, cluster):
    assert cluster.health("node1")[OBSERVER] == ("observer", "healthy"), cluster.health("node1")
    votes = cluster.sql("SELECT raft_voter, data_voter, synchronous FROM system.cluster_members WHERE node_id = %s",
                        (OBSERVER,))
    assert votes == [(False, False, False)], votes
    assert OBSERVER not in cluster.value("SHOW synchronous_standby_names")
    assert cluster.value("SELECT voters FROM system.raft_status") == 3
    for verb, code in ((f"SELECT system.failover('{OBSERVER}')", "RX100"),
                       (f"SELECT system.set_priority('{OBSERVER}', 50)", "22023")):
        try:
            cluster.sql(verb)
        except psycopg2.Error as error:
            assert error.pgcode == code, (verb, error.pgcode, error)
        else:
            raise AssertionError(f"{verb} was carried out")
    cluster.sql("CREATE TABLE seen (id int); INSERT INTO seen VALUES (1)")
    wait_for(lambda: cluster.value("SELECT count(*) FROM seen", node=OBSERVER) == 1, "it reads", 30, NOT_YET)


def it_follows_whoever_is_the_primary(test, cluster):
    """The primary dies: three votes of three data nodes decide, and the observer goes with them."""
    old = cluster.await_primary()
    cluster.kill(old)
    assert cluster.await_primary(other_than=old) != OBSERVER
    cluster.sql("INSERT INTO seen VALUES (2)")
    wait_for(lambda: cluster.value("SELECT count(*) FROM seen", node=OBSERVER) == 2, "it follows", 60, NOT_YET)
    cluster.start(old)
    cluster.await_healthy()


def a_node_is_drained_and_taken_back(test, cluster):
    """Another node becomes the primary, and this one is none again before the maintenance is over."""
    node = cluster.await_primary()
    assert f"{node} is drained" in ask(cluster, "drain", node).stdout
    assert cluster.await_primary() != node

    def priority():
        return cluster.value("SELECT priority FROM system.cluster_members WHERE node_id = %s", (node,))
    wait_for(lambda: priority() == 0, "it is never chosen by itself", 30, NOT_YET)
    cluster.await_healthy()
    primary = cluster.await_primary()
    # A standby: nothing moves.
    assert f"{node} is drained" in ask(cluster, "drain", node).stdout and cluster.await_primary() == primary
    ask(cluster, "drain", node, "--end")
    wait_for(lambda: priority() == 100, "it may be chosen again", 30, NOT_YET)
    wrong = ask(cluster, "drain", "nobody", check=False)
    assert wrong.returncode == 2 and "no such member" in wrong.stderr, wrong


def a_node_is_removed(test, cluster):
    primary = cluster.await_primary()
    refused = ask(cluster, "remove", primary, check=False)
    assert refused.returncode == 1 and "primary cannot leave" in refused.stderr, refused
    assert ask(cluster, "remove", OBSERVER).stdout == f"{OBSERVER} is no longer a member\n"
    cluster.forget(OBSERVER)
    wait_for(lambda: OBSERVER not in cluster.health(primary), "it is gone", 30, NOT_YET)
    cluster.await_healthy()


main(it_reads_and_has_no_say, it_follows_whoever_is_the_primary, a_node_is_drained_and_taken_back, a_node_is_removed,
     shared=three_nodes_and_an_observer)
