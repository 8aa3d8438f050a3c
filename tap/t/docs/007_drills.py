#!/usr/bin/python3
"""The slower runbooks: failure drills, a new copy with its progress, and the return of a node that was shut out."""
import concurrent.futures
import json
import os
import pathlib
import signal

from pgquorum_tap import Checker, WriteLoad, main, wait_for
from pgquorum_tap.by_hand import ByHand
from pgquorum_tap.cluster import NOT_YET, pgquorum
from pgquorum_tap.runbook import Runbook, environment
from pgquorum_tap.terminal import Terminal
from pgquorum_tap.web import await_status, request

DRILLS = "runbooks/failure-drills.md"


def go_on(load):
    load.await_acknowledged(len(load.acknowledged()) + 20)


def failure_drills(test):
    cluster = test.cluster()
    with WriteLoad(cluster) as load, Runbook(DRILLS, cluster, "Kill the primary", "Stop a standby", "Switch over",
                                             "Record the result") as book:
        go_on(load)
        old = cluster.await_primary()
        book.run("Kill the primary", old, old)
        primary = cluster.await_primary(other_than=old)
        go_on(load)
        wait_for(lambda: not cluster.runs(old), "its last process has ended")
        cluster.start(old)
        cluster.await_healthy()

        standby, other = cluster.standbys()
        book.run("Stop a standby", primary, replace={"node3": standby})
        wait_for(lambda: not cluster.runs(standby), "it has stopped")
        go_on(load)
        assert request(cluster.nodes[other], "/replica").status == 200
        cluster.start(standby)  # the sandbox is its service manager
        book.run("Stop a standby", primary, standby, replace={"node3": standby})
        cluster.await_healthy()
        await_status(cluster.nodes[standby], "/replica", 200)

        book.run("Switch over", primary, replace={"node2": standby})
        assert cluster.await_primary() == standby
        cluster.await_healthy()
        shown = book.run("Record the result", other)
        assert [line.split()[0] for line in shown.splitlines() if " recovery-time " in line or " rehearsal " in line] == [
            "ok", "ok"], shown
    Checker(cluster, load).check()


def a_node_is_cut_off(test):
    cluster = test.cluster(network=test.network(3))
    old, others = cluster.await_primary(), cluster.standbys()
    addresses = {f"10.0.0.{12 + i}": cluster.nodes[node].host for i, node in enumerate(others)}
    with WriteLoad(cluster) as load, Runbook(DRILLS, cluster, "Cut a node off", replace=addresses) as book:
        go_on(load)
        book.run("Cut a node off", old, old)
        cluster.await_primary(other_than=old)
        go_on(load)
        wait_for(lambda: "Quorum: 2/3 nodes - Lost" in pgquorum("cluster-status", env=environment(cluster, old),
                                                                check=False).stdout, "the minority says so")
        book.run("Cut a node off", old, old)
        cluster.await_healthy()
    Checker(cluster, load).check()


def with_progress(cluster, *words, env):
    """The copy waits for a checkpoint until the terminal has said so."""
    primary = cluster.await_primary()
    cluster.freeze(primary, "checkpointer")
    try:
        terminal = Terminal(*words, env=env)
        terminal.await_text("\r\033[Kwaiting for checkpoint to finish")
    finally:
        cluster.signal_processes(primary, "checkpointer", signal.SIGCONT)
    return terminal.finish()


def failed_nodes_are_reinitialized(test):
    """A member gets a new copy. Two nodes that a forced quorum has shut out join anew."""
    cluster = test.cluster(ByHand)
    for node in ("node2", "node3"):
        cluster.join(node)
    cluster.await_healthy()
    cluster.sql("CREATE TABLE kept AS SELECT 1 AS id")
    assert "node2 has a new copy" in with_progress(cluster, "node", "reinit", "node2", env=environment(cluster, "node3"))
    cluster.await_healthy()
    for node in ("node2", "node3", "node1"):
        cluster.kill(node)
    survivor = environment(cluster, "node1", "node1")
    order = ("cluster", "force-quorum", "--nodes", "node1")
    assert json.loads(pgquorum(*order, "--dry-run", "--json", env=survivor).stdout)["shut_out"] == ["node2", "node3"]
    assert not (cluster.nodes["node1"].state / "force_quorum").exists()
    pgquorum(*order, "--confirm-data-loss", env=survivor)
    cluster.start("node1")
    wait_for(lambda: cluster.health("node1") == {"node1": ("primary", "healthy")}, "the survivor goes on", 60, NOT_YET)
    assert pgquorum("node", "reinit", "node2", env=survivor, check=False).returncode == 2, "not on node2's machine"
    with_progress(cluster, "node", "reinit", "node2", env=environment(cluster, "node1", "node2"))
    cluster.start("node3")
    with Runbook("runbooks/lost-majority.md", cluster, "If a lost node comes back") as book:
        assert "has joined anew" in book.run("If a lost node comes back", "node1", "node3")
    cluster.await_healthy()
    assert cluster.value("SELECT id FROM kept", node="node3") == 1
    assert (cluster.directory / "node3" / "data.replaced" / "PG_VERSION").exists()


def a_server_that_dies_of_its_stop_is_stopped(test):
    cluster = test.cluster(ByHand)
    pid = cluster.postmaster("node1")
    os.kill(pid, signal.SIGSTOP)

    def is_told():
        pending = pathlib.Path(f"/proc/{pid}/status").read_text().partition("ShdPnd:")[2].split()[0]
        return int(pending, 16) >> (signal.SIGINT - 1) & 1
    with concurrent.futures.ThreadPoolExecutor() as pool:
        stop = pool.submit(pgquorum, "node", "stop", "--data", cluster.nodes["node1"].data)
        wait_for(is_told, "the postmaster has the signal")
        cluster.kill("node1")
    assert "server stopped" in stop.result().stderr


main(failure_drills, a_node_is_cut_off, failed_nodes_are_reinitialized, a_server_that_dies_of_its_stop_is_stopped)
