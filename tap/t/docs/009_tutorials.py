#!/usr/bin/python3
"""The tutorials of the scale-out capabilities, pasted into a shell. Each step prints what its page shows."""
import os
import re
import shutil

from pgquorum_tap import main
from pgquorum_tap.cluster import Cluster, bindir, run
from pgquorum_tap.ports import free_ports
from pgquorum_tap.tour import DIRECTORY, ROOT, paste, steps


def shows(shown, output):
    """The same lines in the same order, where "…" stands for any lines."""
    pattern = "".join(r"(.*\n)*" if line == "…" else re.escape(line) + "\n" for line in shown.splitlines() if line)
    return re.fullmatch(pattern, "".join(f"{line.rstrip()}\n" for line in output.splitlines() if line.strip()))


def follow(page, directory, ports):
    outputs = paste(steps("sh", page).values(), directory, ports)
    for shown, output in zip(steps("text", page).values(), outputs[:-1]):
        assert shown and shows(shown, output.replace(str(directory), DIRECTORY)), output
    assert outputs and not directory.exists()


def multi_master(test):
    home, port = test.directory(), free_ports(2)
    shutil.chown(home, os.environ["PGQUORUM_OWNER"])

    def stop_what_is_left():
        for lock in home.glob("tour/*/postmaster.pid"):
            run(ROOT / "scripts" / "as-owner", bindir() / "pg_ctl", "stop", "-m", "immediate", "-D", lock.parent, check=False)
    test.on_end(stop_what_is_left)
    follow("multi-master/tutorial.md", home / "tour", {5441: port, 5442: port + 1})


def cache_fusion(test):
    port = free_ports(15)
    with Cluster() as sandbox:
        follow("fusion/tutorial.md", sandbox.directory, {5441 + node: port + node for node in range(3)})


def distributed_tables(test):
    with Cluster() as sandbox:
        follow("sharding/tutorial.md", sandbox.directory, {5441: free_ports(11)})


main(multi_master, cache_fusion, distributed_tables)
