"""An operator who does what `pgquorum cluster status` prints."""
import json
import re

from .cluster import pgquorum
from .waiting import wait_for

START = "pgquorum node start --data DIR"


def printed_way(cluster, node):
    """[(problem, command)], from the text for people."""
    text = pgquorum("cluster", "status", "--data", cluster.nodes[node].data, check=False).stdout
    return re.findall(r"^  \d+\. (.*)\n     .*\n(?:     \$ (.*)\n)?", text, re.MULTILINE)


def follow_way_out(cluster, node, *commands):
    """Waits until `node` prints just these commands, and runs them. A command may be a pattern."""
    seen = []

    def printed():
        seen[:] = printed_way(cluster, node)
        return len(seen) == len(commands) and all(re.fullmatch(wanted, step[1]) for wanted, step in zip(commands, seen))
    try:
        wait_for(printed, f"{node} prints {commands}")
    except AssertionError as late:
        raise AssertionError(f"{late}; it prints {seen}") from late
    data = cluster.nodes[node].data
    report = json.loads(pgquorum("cluster", "status", "--json", "--data", data, check=False).stdout)
    assert report["state"] == "down" and report["way_out"], report
    for problem, command in seen:
        if command == START:
            cluster.start(problem.split()[0])  # the sandbox knows its DIR, and keeps its log
        else:
            wait_for(lambda c=command: pgquorum(*c.split()[1:], "--data", data, check=False).returncode == 0, command)
    return seen
