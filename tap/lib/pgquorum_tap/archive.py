"""A WAL archive in a directory, with an archive_command that a test can make fail or hang."""
import os
import re

from .cluster import NOT_YET
from .waiting import wait_for

SEGMENT_BYTES = 16 << 20

# Like a good command, it accepts a repeat of the same file and refuses other content.
SCRIPT = """#!/bin/sh
here=$(dirname "$0")
echo "$2" >> "$here/attempts"
while [ -e "$here/hang" ]; do sleep 0.05; done
[ -e "$here/fail" ] && exit 1
target=$here/${3:-files}
mkdir -p "$target"
[ -e "$target/$2" ] && exec cmp "$1" "$target/$2"
cp "$1" "$here/part$$" && mv "$here/part$$" "$target/$2" && echo "$2" >> "$target.order"
"""


def as_server(*words):
    """The words of a command that runs under the servers' account."""
    return ("setpriv", "--reuid", "postgres", "--regid", "postgres", "--init-groups", *words) if os.geteuid() == 0 else words


def write_segment(cluster, statement="SELECT pg_logical_emit_message(true, 'test', '')", node=None):
    """Runs the statement and ends its segment; returns the name of that."""
    cluster.sql(statement, node=node)
    return cluster.value("SELECT pg_walfile_name(pg_switch_wal())", node=node)


def await_progress(cluster, condition, node=None):
    """Until the row of system.wal_archive meets the SQL condition."""
    wait_for(lambda: cluster.sql(f"SELECT true FROM system.wal_archive WHERE {condition}", node=node), condition, errors=NOT_YET)


def await_reason(cluster, node, text):
    """Until the health of the node gives this reason."""
    query = "SELECT coalesce(reason, '') FROM system.cluster_health WHERE node_id = %s AND status = 'degraded'"
    wait_for(lambda: any(text in reason for (reason,) in cluster.sql(query, (node,))), f"{node} is degraded: {text}",
             errors=NOT_YET)


class Archive:
    def __init__(self, test):
        self.home = test.directory()
        self.home.chmod(0o777)
        self.script = self.home / "archive"
        self.script.write_text(SCRIPT)
        self.script.chmod(0o755)
        self.files = self.home / "files"

    def command(self, folder=""):
        return f"{self.script} %p %f {folder}".strip()

    def settings(self, mode="on"):
        return {"archive_mode": mode, "archive_command": self.command(), "max_connections": 20}

    def fail(self):
        (self.home / "fail").touch()

    def hang(self):
        (self.home / "hang").touch()

    def mend(self):
        for switch in ("fail", "hang"):
            (self.home / switch).unlink(missing_ok=True)

    def _lines(self, name):
        return (self.home / name).read_text().split() if (self.home / name).exists() else []

    def attempts(self):
        return self._lines("attempts")

    def order(self, folder="files"):
        """The archived files, in the order of their arrival."""
        return self._lines(f"{folder}.order")

    def await_files(self, *names, folder="files"):
        wait_for(lambda: set(names) <= set(self.order(folder)), f"the archive has {names}")

    def assert_one_history(self, folder="files", by_release=()):
        """One file for each segment number, without holes. `by_release`: what 0.1.0 archived, which includes partial files."""
        names = self.order(folder)
        numbers = sorted(int(name[8:16], 16) * 256 + int(name[16:], 16) for name in names if re.fullmatch("[0-9A-F]{24}", name))
        assert numbers == list(range(numbers[0], numbers[-1] + 1)), names
        assert not [name for name in names if name.endswith(".partial") and name not in by_release], names
