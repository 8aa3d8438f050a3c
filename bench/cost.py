"""What a cluster's servers have used up: processor time by kind of process, and flushes."""
import contextlib
import os
import pathlib
import re
import typing

from pgquorum_tap.cluster import Cluster, children

# Reading /proc of a process or thread that has ended: before the file was opened, or after.
ENDED = (FileNotFoundError, ProcessLookupError)
TICK_S = 1 / os.sysconf("SC_CLK_TCK")
# "postgres: node1: walsender postgres …": the server's own processes; anything else is a client's session.
KINDS = ("walsender", "walreceiver", "startup", "walwriter", "checkpointer", "background writer", "autovacuum launcher",
         "stats collector", "logical replication launcher", "pgquorum")


def _times(pid):
    """(own seconds, seconds of its children that have ended)."""
    with open(f"/proc/{pid}/stat", encoding="ascii", errors="replace") as stat:
        fields = stat.read().rpartition(")")[2].split()
    user, system, children_user, children_system = (int(ticks) * TICK_S for ticks in fields[11:15])
    return user + system, children_user + children_system


def own_seconds(pid):
    """Time on a processor of all threads of a process, exact to the nanosecond. What has ended counts for nothing."""
    total = 0
    with contextlib.suppress(*ENDED):
        for task in os.listdir(f"/proc/{pid}/task"):
            with contextlib.suppress(*ENDED), open(f"/proc/{pid}/task/{task}/schedstat", encoding="ascii") as stat:
                total += int(stat.read().split()[0])
    return total / 1e9


def ended_seconds(pid):
    """Of its children that have ended, to 10 ms each."""
    return _times(pid)[1]


def _kind(title):
    return next((kind for kind in KINDS if re.search(rf"\b{kind}", title)), "session")


def processor_seconds(cluster, nodes=None):
    """{kind of process: seconds since its start}, summed over the cluster's nodes. What has ended counts as a session: the
    servers' own processes live as long as the servers."""
    seconds = {}
    for node in nodes or cluster.nodes:
        postmaster = cluster.postmaster(node)
        seconds["postmaster"] = seconds.get("postmaster", 0) + own_seconds(postmaster)
        ended = None
        # A session that ended between the two readings would be in neither, and count whole in the next interval.
        while ended != (ended := ended_seconds(postmaster)):
            living = [(_kind(title), own_seconds(pid)) for pid, title in children(postmaster).items()]
        for kind, used in (("session", ended), *living):
            seconds[kind] = seconds.get(kind, 0) + used
    return seconds


class Thread(typing.NamedTuple):
    node: str
    kind: str  # of process, or "postmaster", or "ended" for all of the postmaster's children that have
    name: str  # "main" for a process's first thread
    seconds: float
    sleeps: float


def _threads_of(node: str, kind: str, pid: int) -> typing.Iterator[tuple[int, Thread]]:
    with contextlib.suppress(*ENDED):
        for task in pathlib.Path(f"/proc/{pid}/task").iterdir():
            status = dict(line.split(":\t", 1) for line in (task / "status").read_text(errors="replace").splitlines())
            seconds = int((task / "schedstat").read_text().split()[0]) / 1e9
            name = "main" if int(task.name) == pid else status["Name"]
            yield int(task.name), Thread(node, kind, name, seconds, int(status["voluntary_ctxt_switches"]))


def threads(cluster: Cluster) -> dict[int, Thread]:
    """By thread id, since their start. A postmaster's children that have ended stand under the negative of its id."""
    found = {}
    for node in cluster.nodes:
        postmaster = cluster.postmaster(node)
        found[-postmaster] = Thread(node, "ended", "main", ended_seconds(postmaster), 0)
        found.update(_threads_of(node, "postmaster", postmaster))
        for pid, title in children(postmaster).items():
            worker = re.search(r": (pgquorum \w+)", title)
            found.update(_threads_of(node, worker[1] if worker else _kind(title), pid))
    return found


def wal(cluster, primary):
    """Flushes and bytes of WAL of the primary since its start."""
    return cluster.sql("SELECT wal_sync, wal_bytes FROM pg_stat_wal", node=primary)[0]
