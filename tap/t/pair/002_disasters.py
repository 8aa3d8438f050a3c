#!/usr/bin/python3
"""A pair of clusters in network namespaces that lose their link, a site or nodes."""
import itertools
import random
import shutil
import signal
import threading
import time

import psycopg2
from pgquorum_tap import Checker, WriteLoad, main, wait_for
from pgquorum_tap.backup import error_of
from pgquorum_tap.cluster import NOT_YET
from pgquorum_tap.operating import await_rows, staffed
from pgquorum_tap.pair import await_problem, dr, kill_all, paired, start_all
from pgquorum_tap.runbook import Runbook


def cut_link(network):
    half = network.size // 2
    for this, that in itertools.product(network.nodes()[:half], network.nodes()[half:]):
        network.partition(this, that)


def a_lost_site_returns_and_lists_exactly_its_loss(test):
    network = test.network(6)
    pair, west, east = paired(test, network=network)
    west.sql("CREATE TABLE ledger (n int, xid xid DEFAULT pg_current_xact_id()::xid); INSERT INTO ledger VALUES (0)")
    pair.await_caught_up()
    cut_link(network)
    lost = [west.value("INSERT INTO ledger VALUES (1) RETURNING xid")]
    west.sql("SELECT system.failover('node2')", node="node2")  # a timeline above the one that east will begin
    west.await_healthy()
    lost += [west.value("INSERT INTO ledger VALUES (2) RETURNING xid")]
    west.await_caught_up()
    kill_all(west)
    await_problem(east, "node2", "does not answer")
    said = dr(east, "node2", "promote", check=False).stderr
    assert "--force" in said and "last commit that this node has replayed" in said, said
    with Runbook("runbooks/lost-cluster.md", pair, "Take over", "Return", replace={"west": "sandbox"}) as book:
        said = book.run("Take over", "standby/node2")
        assert "known to be missing" in said, said
        east.sql("INSERT INTO ledger VALUES (3)")
        start_all(west)
        await_problem(west, "node1", "may have been promoted")
        assert west.primary() is None
        network.heal_all()
        await_rows(west, "SELECT role, partner_role FROM system.dr_status", [("deposed", "primary")], "node1")
        assert west.sql("SELECT n FROM ledger ORDER BY n", node="node1", user=west.account) == [(0,), (1,), (2,)]
        assert "would give up" in book.run("Return", "sandbox/node1")
        pair.await_roles("standby")
        listed = west.sql("SELECT xid FROM system.lost_transactions ORDER BY lsn", node="node2")
        assert [xid for (xid,) in listed] == lost and lost[1] in book.run("Return", "sandbox/node1"), (listed, lost)
    pair.await_roles("sandbox").await_caught_up()
    assert all(pair.sql("SELECT n FROM ledger ORDER BY n", node=node) == [(0,), (3,)] for node in pair.nodes)
    assert not any("new base backup" in pair.log_since(node) for node in pair.nodes)


def of_two_writers_the_earlier_stops_when_they_meet(test):
    network = test.network(2)
    pair, west, east = paired(test, (1, 1), network)
    west.sql("CREATE ROLE app LOGIN")
    cut_link(network)
    await_problem(east, "node1", "does not answer")
    await_rows(east, "SELECT last_contact < now() - interval '4 s' FROM system.dr_status", [(True,)], "node1")
    await_rows(east, "SELECT problem ~ 'which does not answer' FROM system.way_out", [(True,)], "node1")
    east.sql("SELECT system.dr_promote(true, unreachable_for => '3 s')", node="node1")
    await_rows(east, "SELECT success, measured > '3 s' FROM system.dr_measurements JOIN system.failover_history USING (epoch) "
                     "WHERE scenario = 'cluster'", [(True, True)], "node1")
    west.sql("CREATE TABLE only_west AS SELECT 1 AS n")
    network.heal_all()
    await_problem(west, "node1", "was promoted")
    await_problem(east, "node1", "is deposed")
    await_rows(west, "SELECT n, pg_is_in_recovery() FROM only_west", [(1, True)], "node1")
    assert "does not serve clients" in str(error_of(psycopg2.connect, west.node_url("node1"), user="app"))
    assert pair.await_primary() == "standby/node1"


def without_its_standby_a_cluster_fails_over_but_asks_after_an_outage(test):
    pair, west, east = paired(test, (3, 1), first=staffed(test))
    east.kill("node1")
    await_problem(west, "node2", "does not answer")
    west.kill("node1")
    west.await_primary(other_than="node1")
    west.start("node1")
    west.await_healthy()
    kill_all(west)
    start_all(west)
    await_problem(west, "node1", "dr resume --confirm")
    assert "both clusters would take writes" in dr(west, "node1", "resume", check=False).stderr
    with Runbook("runbooks/lost-cluster.md", west, "The standby cluster is lost") as book:
        book.run("The standby cluster is lost", "node1")
    west.sql("CREATE TABLE later ()")
    east.start("node1")
    pair.await_roles("sandbox").await_caught_up()


def a_switchover_to_a_dead_cluster_is_called_off(test):
    pair, west, east = paired(test, (1, 1))
    west.freeze("node1", "checkpointer")
    assert dr(east, "node1", "switchover", "--timeout", 1, check=False).returncode != 0
    await_rows(west, "SELECT switching FROM system.dr_status", [(True,)], "node1")
    east.kill("node1")
    west.signal_processes("node1", "checkpointer", signal.SIGCONT)
    await_rows(west, "SELECT role, switching, last_failure FROM system.dr_status",
               [("primary", False, "timed out waiting for the standby cluster to receive the last WAL")], "node1")
    wait_for(lambda: west.sql("CREATE TABLE later ()") is None, "the gate opens again", errors=NOT_YET)
    east.start("node1")
    pair.await_roles("sandbox").switch_over("standby")


def ten_switchovers_over_a_distance_lose_nothing(test):
    """In every second one a node is killed at a random moment, so it may be called off."""
    if not shutil.which("wirefilter"):
        test.skip("needs root and vde-wirefilter")
    network = test.network(6)
    pair, _, _ = paired(test, network=network)
    with network.far_away(network.nodes()[3:], 50), WriteLoad(pair) as load:
        home = "sandbox"
        for turn in range(10):
            (target,) = set(pair.sides) - {home}
            side, victim = random.choice(list(pair.sides.values())), random.choice(["node1", "node2", "node3"])
            killer = threading.Timer(random.random() * 1.5, side.kill if turn % 2 else str, [victim])
            pair.await_roles(home)
            killer.start()
            done = dr(pair, f"{target}/node{3 if victim == 'node1' else 1}", "switchover", check=turn % 2 == 0)
            killer.join()
            if turn % 2:
                side.start(victim)
            test.note((done.stdout + done.stderr).splitlines()[0])
            home = target if done.returncode == 0 else home
            load.await_acknowledged(10, time.monotonic())
        pair.await_roles(home)
    Checker(pair, load).check()


main(a_lost_site_returns_and_lists_exactly_its_loss, of_two_writers_the_earlier_stops_when_they_meet,
     without_its_standby_a_cluster_fails_over_but_asks_after_an_outage, a_switchover_to_a_dead_cluster_is_called_off,
     ten_switchovers_over_a_distance_lose_nothing)
