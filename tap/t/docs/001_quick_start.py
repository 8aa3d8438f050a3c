#!/usr/bin/python3
"""The quick start, fed to one shell as if it were pasted. Only the ports and the two directories are replaced."""
import os
import re

from pgquorum_tap import main
from pgquorum_tap.by_hand import ByHand
from pgquorum_tap.cluster import Node, bindir, run
from pgquorum_tap.ports import free_ports
from pgquorum_tap.tour import BINDIR, DIRECTORY, ROOT, paste, steps


class Tour(ByHand):
    """The cluster that the tour creates. The test observes it through the Unix sockets, as the tour's reader does."""

    def up(self):
        self.account = os.environ["PGQUORUM_OWNER"]
        self._port = free_ports(2 * self.size)
        for i in range(self.size):
            data = self.directory / f"node{i + 1}"
            state = data.with_suffix(".pgquorum")
            self.nodes[data.name] = Node(data.name, str(self.directory), self._port + i, data, state, state / "server.log", "")
        self.now_members(self.nodes)

    def paste(self, *blocks):
        ports = (5441, 5442, 5443, 5451, 5452, 5453)
        return paste(blocks, self.directory, {shown: self._port + i for i, shown in enumerate(ports)})

    def resume(self, block):
        """Pastes a block into a new shell that stands where the tour's did."""
        return self.paste(f"PATH={BINDIR}:$PATH; cd {DIRECTORY}\n{block}")[0]

    def sql(self, query, parameters=None, node=None):
        """Peer authentication admits only the servers' own account, so this goes through psql."""
        assert parameters is None
        port = self.nodes[node].port
        done = run(ROOT / "scripts" / "as-owner", bindir() / "psql", "-XAt", "-h", self.directory, "-p", port, "-c", query,
                   "postgres", cwd="/", check=False)
        return [tuple(line.split("|")) for line in done.stdout.splitlines()]

    def primary(self):
        return next((node for node in self.nodes if self.sql("SELECT gate_open FROM system.write_gate", node=node) == [("t",)]),
                    None)

    def log_tails(self, lines=40):
        return {node: "\n".join(self.log_since(node).splitlines()[-lines:])
                for node in self.nodes if self.nodes[node].log.exists()}


def shapes(output):
    """Its lines without what differs between runs: figures, and the widths of columns."""
    return {re.sub(r"-+", "-", re.sub(r"\d+", "0", " ".join(line.split()))) for line in output.splitlines()} - {"…"}


def the_tour(test):
    tour = steps()
    assert sorted(tour) == [1, 2, 3, 4, 5, 6, 7], sorted(tour)
    cluster = test.cluster(Tour, nodes=3)
    outputs = cluster.paste(*(tour[number] for number in range(1, 7)))
    for shown, output in zip(steps("text").values(), outputs):
        missing = shapes(shown) - shapes(output.replace(str(cluster.directory), DIRECTORY))
        assert shown and not missing, (missing, output)
    _, _, inspected, connected, switched, crashed = outputs
    assert inspected.count("healthy") == 3, inspected
    assert re.search(r"^ f +\| app$", connected, re.MULTILINE), connected
    assert f" {cluster.nodes['node2'].port}\n" in switched, switched
    primary = cluster.await_primary()
    assert primary != "node2" and f" {cluster.nodes[primary].port}\n" in crashed and "still here" in crashed, crashed
    cluster.await_healthy()
    # The same after kill -9, which gives the server no chance to stop.
    cluster.kill(primary)
    cluster.await_primary(other_than=primary)
    cluster.resume(f"pgquorum node start --data {primary}\n")
    cluster.await_healthy()
    cluster.resume(tour[7])
    assert not cluster.directory.exists()


main(the_tour)
