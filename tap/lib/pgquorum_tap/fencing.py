"""Stand-ins for the hardware that fencing needs: a power switch made of files, and a watchdog made of a FIFO."""
import os
import select
import shutil
import threading
import time

import psycopg2

from .waiting import wait_for

# A node that restarts refuses connections, and then has no consensus worker for a moment.
RESTARTING = (psycopg2.Error,)

# It only asks: the test cuts the "power", by killing the node's processes, and then creates NODE.off.
AGENT = """#!/bin/sh
cd "$(dirname "$0")" || exit 1
input=$(cat)
action=$(echo "$input" | sed -n 's/^action=//p')
node=$(echo "$input" | sed -n 's/^nodename=//p')
echo "$input" >"$node.input"
echo "$action" >>"$node.calls"
case "$action $(cat behaviour)" in
  *" fails") echo "12:00 ERROR: login refused:" $input; echo "12:00 ERROR: Please use '-h' for usage"; exit 3 ;;
  "off lies") ;;
  "off works") until [ -e "$node.off" ]; do sleep 0.05; done ;;
  "on "*) rm -f "$node.off" ;;
  "status "*) [ ! -e "$node.off" ] || exit 2 ;;
esac
"""

# The same switch, called as the programs of fence-agents are: with any argument it reads no input, and reboots by default.
AGENT_WITH_ARGUMENTS = """#!/bin/sh
[ $# -gt 0 ] || exec "$(dirname "$0")/agent"
action=reboot
while getopts o:n:v option; do
  case $option in o) action=$OPTARG ;; n) node=$OPTARG ;; esac
done
printf 'action=%s\\nnodename=%s\\n' "$action" "$node" | "$(dirname "$0")/agent"
"""


def configure(cluster, node=None, **settings):
    for name, value in settings.items():
        cluster.sql(f"ALTER SYSTEM SET pgquorum.{name} = %s", (value,), node)


def refused(cluster, query, state, text="", node=None):
    """Asserts that the statement fails with that SQLSTATE and says so; returns the message."""
    try:
        cluster.sql(query, node=node)
    except psycopg2.Error as error:
        assert error.pgcode == state and text in str(error), (query, error.pgcode, str(error))
        return str(error)
    raise AssertionError(f"not refused: {query}")


def await_fence(cluster, node, seen_from, **columns):
    """Until the node's row of system.fences has these values."""
    query = f"SELECT {', '.join(columns)} FROM system.fences WHERE node_id = %s"
    wait_for(lambda: cluster.sql(query, (node,), seen_from) == [tuple(columns.values())],
             f"the fence of {node} has {columns}", errors=RESTARTING)


def leader(cluster, seen_from):
    return wait_for(lambda: cluster.value("SELECT leader FROM system.raft_status", node=seen_from), "a leader",
                    errors=RESTARTING)


class PowerSwitch:
    """The fence agent of all nodes."""
    PASSWORD = "s3cret, with \"quotes"

    def __init__(self, test, cluster):
        self._cluster = cluster
        self.directory = test.directory()
        shutil.chown(self.directory, cluster.account)
        agent = self.directory / "agent"
        for path, text in ((agent, AGENT), (self.directory / "fence_mock", AGENT_WITH_ARGUMENTS)):
            path.write_text(text)
            path.chmod(0o755)
        self.behave("works")
        for node in cluster.members():
            cluster.sql("SELECT system.set_fence_agent(%s, %s, %s, secret => %s)",
                        (node, str(agent), [f"plug={node}"], [f"password={self.PASSWORD}"]))

    def behave(self, how):
        (self.directory / "behaviour").write_text(how)

    def calls(self, node):
        path = self.directory / f"{node}.calls"
        return path.read_text().split() if path.exists() else []

    def await_off_calls(self, node, count):
        wait_for(lambda: self.calls(node).count("off") >= count, f"{count} calls to power {node} off")

    def cut(self, node):
        self._cluster.kill(node)
        (self.directory / f"{node}.off").touch()


class FakeWatchdog:
    """Follows what a node writes to its device, and resets nothing."""

    def __init__(self, path):
        self.path = path
        os.mkfifo(path)
        path.chmod(0o666)
        self.written = ""
        self.fed_at = 0.0
        self._fd = os.open(path, os.O_RDWR | os.O_NONBLOCK)
        self._closing = threading.Event()
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def _read(self):
        while not self._closing.is_set():
            if select.select([self._fd], [], [], 0.1)[0]:
                self.written += os.read(self._fd, 4096).decode()
                self.fed_at = time.monotonic()

    def armed(self):
        return self.written != "" and not self.written.endswith("V")

    def close(self):
        """From now on the device exists, but cannot be opened."""
        if not self._closing.is_set():
            self._closing.set()
            self._reader.join()
            os.close(self._fd)


def with_devices(test):
    """Three nodes with required watchdogs, and {node: FakeWatchdog}."""
    directory = test.directory()
    devices = {node: FakeWatchdog(directory / node) for node in ("node1", "node2", "node3")}
    for device in devices.values():
        test.on_end(device.close)
    cluster = test.cluster()
    cluster.await_healthy()
    for node, device in devices.items():
        use_device(cluster, node, device.path)
    configure(cluster, watchdog_timeout="60s", watchdog_mode="required")
    await_armed(cluster, devices)
    return cluster, devices


def use_device(cluster, node, path):
    cluster.sql("ALTER SYSTEM SET pgquorum.watchdog_device = %s", (str(path),), node)
    cluster.sql("SELECT pg_reload_conf()", node=node)


def await_watchdog(cluster, node, condition):
    wait_for(lambda: cluster.value(f"SELECT {condition} FROM system.watchdogs WHERE node_id = %s", (node,)),
             f"the watchdog of {node}: {condition}", errors=RESTARTING)


def await_armed(cluster, devices):
    """Until the primary's device is armed, and no other."""
    wait_for(lambda: [node for node, device in devices.items() if device.armed()] == [cluster.primary()],
             "only the primary's watchdog is armed")
