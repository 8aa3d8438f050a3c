#!/usr/bin/python3
"""Backup, restore and archiving beside bare pgBackRest with the same options.
Two clusters of one node with the same data take turns; the figures are ratios of medians.

backup      a full backup until its WAL is archived, at pgbench's scale 10 and 100
restore     to the latest WAL, until the server takes a write
archiving   time of a pgbench transaction; the other server has pgBackRest as its archive_command
rate        bytes read in a second under a limit

Exit code 1 if a figure misses its limit.
"""
import pathlib
import re
import shutil
import statistics
import sys
import time
from collections.abc import Callable, Iterator

import psycopg2

ROOT = pathlib.Path(__file__).resolve().parent.parent
sys.path.insert(0, str(ROOT / "tap" / "lib"))
from effort import effort  # noqa: E402
from failover import machine  # noqa: E402
from operations import Figure, begin, report  # noqa: E402
from pgquorum_tap.archive import as_server  # noqa: E402
from pgquorum_tap.backup import BackedUp  # noqa: E402
from pgquorum_tap.cluster import NOT_YET, bindir, run  # noqa: E402
from pgquorum_tap.ports import free_ports  # noqa: E402
from pgquorum_tap.waiting import wait_for  # noqa: E402

ROUNDS, SCALES, RATE = effort(3, 1), (effort(10, 1), effort(100, 2)), 20 << 20


class Ours(BackedUp):  # type: ignore[misc]
    def start_backups(self) -> None:
        self.set(backup_compression_level=6, backup_parallel_workers=4)
        self.configure()

    def take(self) -> None:
        self.backup("full")

    def unpack(self, data: pathlib.Path) -> None:
        self.restore("latest", data=data)


class Bare(BackedUp):  # type: ignore[misc]
    def tool(self, *words: str) -> None:
        run(*as_server("pgbackrest", f"--config={self.home}/bare.conf", "--stanza=bare", *words), cwd="/", timeout=1200)

    def start_backups(self) -> None:
        node = self.nodes["node1"]
        (self.home / "bare.conf").write_text(
            f"[global]\nrepo1-path={self.repository}\nlock-path={self.home}\nlog-level-file=off\nrepo1-bundle=y\nstart-fast=y\n"
            f"compress-type=zst\ncompress-level=6\nprocess-max=4\nrepo1-retention-full=99\n[bare]\npg1-path={node.data}\n"
            f"pg1-port={node.port}\npg1-socket-path={self.value('SHOW unix_socket_directories')}\n")
        self.tool("stanza-create")
        self.sql("SELECT system.set_parameter('archive_command', %s)",
                 (f"pgbackrest --config={self.home}/bare.conf --stanza=bare archive-push %p",))

    def take(self) -> None:
        self.tool("backup", "--type=full")

    def unpack(self, data: pathlib.Path) -> None:
        self.tool("restore", f"--pg1-path={data}")
        run(bindir() / "pgquorum", "node", "detach", "--data", data)


Side = Ours | Bare


def pgbench(side: Side, *words: object) -> str:
    return str(run(bindir() / "pgbench", *words, side.node_url("node1"), timeout=1200).stdout)


def load(side: Side, scale: int) -> None:
    pgbench(side, "-i", "-s", scale)
    side.archive_all()


def backup_seconds(side: Side) -> float:
    began = time.monotonic()
    side.take()
    return time.monotonic() - began


def restore_seconds(side: Side) -> float:
    data, port = side.new_path(), free_ports(1)
    control = as_server(bindir() / "pg_ctl", "-s", "-D", data)

    def write() -> bool:
        psycopg2.connect(host="127.0.0.1", port=port, user=side.account, dbname="postgres",
                         target_session_attrs="read-write").cursor().execute("CREATE TABLE written (); COMMIT")
        return True
    began = time.monotonic()
    try:
        side.unpack(data)
        run(*control, "start", "-o", f"-p {port} -k {data} -c archive_mode=off", "-l", data / "log", cwd="/")
        wait_for(write, "the copy takes a write", 600, NOT_YET)
        return time.monotonic() - began
    finally:
        run(*control, "stop", "-m", "immediate", cwd="/", check=False)
        shutil.rmtree(data)


def transaction_ms(side: Side) -> float:
    latency = re.findall(r"latency average = ([\d.]+)", pgbench(side, "-c", 4, "-T", effort(10, 1)))
    side.archive_all()
    return float(latency[0])


def compare(name: str, limit: float, measure: Callable[[Side], float], ours: Ours, bare: Bare) -> Figure:
    print(f"measuring {name}", file=sys.stderr)
    rounds = [(measure(ours), measure(bare)) for _ in range(ROUNDS)]
    own, other = (statistics.median(column) for column in zip(*rounds))
    return Figure(name, own / other, "×", limit, f"{own:.2f} against {other:.2f}")


def measure_all(ours: Ours, bare: Bare) -> Iterator[Figure]:
    for scale in SCALES:
        load(ours, scale)
        load(bare, scale)
        yield compare(f"backup at scale {scale}, seconds", 1.10, backup_seconds, ours, bare)
        yield compare(f"restore at scale {scale}, seconds", 1.15, restore_seconds, ours, bare)
    yield compare("transaction while archiving, ms", round(1 / 0.97, 3), transaction_ms, ours, bare)
    ours.set(backup_max_rate=RATE)
    seconds = backup_seconds(ours)
    read, stored = ours.sql("SELECT database_bytes, stored_bytes FROM system.backups ORDER BY finished_at DESC")[0]
    yield Figure("rate of a whole job under a limit of 20 MB/s", read / seconds / RATE, "×", 1.05,
                 f"{read >> 20} MB, stored as {stored >> 20} MB")


def main() -> int:
    options = begin(__doc__)
    described = machine()
    with Ours(nodes=1) as ours, Bare(nodes=1, settings={"archive_mode": "on"}) as bare:
        ours.up().start_backups()
        bare.up().start_backups()
        figures = list(measure_all(ours, bare))
    return report(described, figures, options.json)


if __name__ == "__main__":
    sys.exit(main())
