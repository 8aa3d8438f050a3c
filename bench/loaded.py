"""The loaded profile of failover.py: a database that fills its buffers, many sessions, and writers at full speed."""

import contextlib
import os
import pathlib
import shutil
import subprocess
import time
from collections.abc import Iterator

from effort import effort
from pgquorum_tap import Cluster, wait_for
from pgquorum_tap.cluster import bindir, run
from pgquorum_tap.ports import free_ports
from pgquorum_tap.scenarios import time_to_rejoin, whole_replays

SCALE = effort(100, 2)
SESSIONS = effort(200, 20)
WRITERS = 8
READS_PER_SECOND = 5 * SESSIONS
SECONDS = effort(8, 1)
SETTINGS = {"shared_buffers": f"{effort(2048, 128)}MB", "max_wal_size": "8GB", "max_connections": 300}
# One branch's accounts a statement: the writers would all wait for the rows of a larger one.
BULK_UPDATE = """\\set last 100000 * random(1, :scale)
UPDATE pgbench_accounts SET abalance = abalance + 1 WHERE aid > :last - 100000 AND aid <= :last
"""
PLAIN = {"shared_preload_libraries": "", "synchronous_standby_names": "", "listen_addresses": "", "archive_mode": "off",
         "ssl": "off", "wal_consistency_checking": ""}


def fill(cluster: Cluster) -> None:
    run(bindir() / "pgbench", "--initialize", "--init-steps", "dtGvp", "--scale", SCALE, cluster.url(), timeout=None)
    cluster.await_caught_up(timeout=600)
    for node in [cluster.await_primary(), *cluster.standbys()]:
        cluster.sql("CHECKPOINT", node=node)
    run("sync")


@contextlib.contextmanager
def running(cluster: Cluster, bulk: bool) -> Iterator[None]:
    """Entered when the load has run for SECONDS. Its sessions end with their server and do not come back."""
    url = cluster.node_url(cluster.await_primary()).replace("connect_timeout=2", "application_name=loaded")
    with contextlib.ExitStack() as stack:
        def pgbench(clients: int, *words: object, script: str = "") -> None:
            command = (bindir() / "pgbench", "--no-vacuum", "--time", 3600, "--scale", SCALE, "--client", clients, *words, url)
            process = stack.enter_context(subprocess.Popen([str(word) for word in command], stdin=subprocess.PIPE, text=True,
                                                           stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
            stack.callback(process.kill)
            assert process.stdin
            process.stdin.write(script)
            process.stdin.close()

        def await_sessions(count: int) -> None:
            wait_for(lambda: cluster.value("SELECT count(*) FROM pg_stat_activity WHERE application_name = 'loaded'") >= count,
                     f"{count} sessions of the load")

        pgbench(SESSIONS, "--select-only", "--rate", READS_PER_SECOND)
        await_sessions(SESSIONS)
        pgbench(WRITERS)
        if bulk:
            pgbench(1, "--file", "-", script=BULK_UPDATE)
        time.sleep(SECONDS)
        await_sessions(SESSIONS + WRITERS + bulk)
        yield


def crash_recovery_ms(data: pathlib.Path) -> float:
    """What plain PostgreSQL needs until it serves from a copy of a killed server's directory."""
    copy = data.with_name("plain")
    as_owner = ("setpriv", "--reuid", data.owner(), "--regid", data.group(), "--init-groups") if os.geteuid() == 0 else ()
    control = (*as_owner, bindir() / "pg_ctl", "--wait", "--timeout", 600, "--pgdata", copy)
    run("cp", "--archive", data, copy, timeout=None)
    try:
        for name in ("postmaster.pid", "standby.signal"):
            (copy / name).unlink(missing_ok=True)
        settings = PLAIN | {"port": free_ports(1), "unix_socket_directories": copy}
        options = " ".join(f"-c {name}={value}" for name, value in settings.items())
        run("sync", timeout=None)  # neither side pays for the copy, or for what the killed server left unwritten
        began = time.monotonic()
        run(*control, "start", "--log", copy / "log.txt", "--options", options, cwd="/", timeout=None)
        return (time.monotonic() - began) * 1000
    finally:
        run(*control, "stop", "--mode", "immediate", cwd="/", check=False)
        shutil.rmtree(copy)
        run("sync", timeout=None)


def rejoin(cluster: Cluster, bulk: bool) -> tuple[float, float, int]:
    """Of a primary that is killed with WAL that nobody has: milliseconds until it is a healthy standby, those of plain crash
    recovery, and how often it replayed its WAL to the end."""
    old = cluster.await_primary()
    with running(cluster, bulk):
        cluster.write_without_standbys(old, "INSERT INTO pgbench_history (delta) SELECT 0 FROM generate_series(1, 1000)")
        cluster.kill(old)
    new = cluster.await_primary(other_than=old)
    plain = crash_recovery_ms(cluster.nodes[old].data)
    log_size = cluster.log_size(old)
    elapsed: float = time_to_rejoin(cluster, old, new)
    cluster.await_healthy()
    log = cluster.log_since(old, log_size)
    assert "pg_rewind: Done" in log, f"{old} was not rewound"
    return elapsed, plain, whole_replays(log)
