#!/usr/bin/python3
"""What distributed tables cost, beside the same work sent straight to the shard groups. All servers are on loopback.

queries   CPU time of all client backends; two groups, 32 chunks, against one ordinary table a group; median of 5 pairs
memory    the peak of the coordinator's backend while it returns all rows, and a tenth of them
moves     pgbench's rate of single-row updates without and during a gradual move
commits   the median COMMIT over two groups and of one group alone, in clusters of two nodes; the commit lock's cost
standbys  the time of an aggregate with PARALLEL(2), and in one process

Exit code 1 if a figure misses its limit.
"""
import io
import pathlib
import random
import re
import statistics
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator

ROOT = pathlib.Path(__file__).resolve().parent.parent
sys.path.insert(0, str(ROOT / "tap" / "lib"))
from effort import effort  # noqa: E402
from failover import machine  # noqa: E402
from operations import Figure, begin, cpu_seconds, report  # noqa: E402
from pgquorum_tap.cluster import Cluster, bindir, run  # noqa: E402
from pgquorum_tap.sharding import Bank, Session, Sharded, in_background  # noqa: E402

ROWS = effort(1_000_000, 50_000)
SETTINGS = {"max_parallel_workers_per_gather": 0, "jit": "off", "shared_buffers": "512MB", "work_mem": "64MB"}
TABLES = """CREATE TABLE orders AS SELECT i id, i % 100 kind, i % 997 amount, md5(i::text) note
              FROM generate_series({}, {}, {}) i;
            CREATE TABLE lines AS SELECT id, amount FROM orders; CREATE TABLE loaded (id int PRIMARY KEY, note text);
            ALTER TABLE orders ADD PRIMARY KEY (id); ALTER TABLE lines ADD PRIMARY KEY (id)"""
AGGREGATE = "kind, avg(amount) FROM orders GROUP BY 1"
UPDATE = f"\\set id random(1, {ROWS})\nUPDATE orders SET amount = amount + 1 WHERE id = :id;"
# A session, and the keys that it has.
Work = Callable[[Session, range], object]


def points(session: Session, keys: range) -> None:
    for key in random.sample(keys, len(keys) // 200):
        session(f"SELECT * FROM orders WHERE id = {key}")


def load(session: Session, keys: range) -> None:
    rows = "".join(f"{key}\tnote {key}\n" for key in keys[:len(keys) // 5])
    session.connection.cursor().copy_expert("COPY loaded FROM STDIN", io.StringIO(rows))


def queries(cluster: Sharded) -> Iterator[Figure]:
    through = [(Session(cluster), range(1, ROWS + 1))]
    straight = [(Session(group), range(first, ROWS + 1, 2)) for first, group in enumerate(cluster.groups.values(), 1)]
    for session, keys in through + straight:
        session(TABLES.format(keys.start, ROWS, keys.step))
    cluster.sql("SELECT system.distribute_table(unnest('{orders,lines,loaded}'::regclass[]), 'id')")
    for session, _ in through + straight:
        session("VACUUM ANALYZE orders, lines")
    own = through[0][0].connection.info.backend_pid
    remote = [group.value("SELECT pid FROM pg_stat_activity WHERE application_name LIKE %s", (f"pgquorum shard % {own}",))
              for group in cluster.groups.values()]

    def cpu(work: Work, side: list[tuple[Session, range]]) -> tuple[float, float]:
        """Of all backends, and of the coordinator's."""
        pids = remote + [session.connection.info.backend_pid for session, _ in side]
        for session, _ in side:
            session("TRUNCATE loaded")
        before = cpu_seconds(pids), cpu_seconds([own])
        for session, keys in side:
            work(session, keys)
        return cpu_seconds(pids) - before[0], cpu_seconds([own]) - before[1]

    cases: list[tuple[str, float, Work]] = [
        ("5,000 point queries", 3.0, points), ("aggregate", 1.1, lambda session, _: session(f"SELECT {AGGREGATE}")),
        ("co-located join", 1.15, lambda session, _: session("SELECT sum(kind * l.amount) FROM orders JOIN lines l USING (id)")),
        ("COPY of 200,000 rows", 2.0, load)]
    for name, limit, work in cases:
        pairs = [(*cpu(work, through), cpu(work, straight)[0]) for _ in range(6)][1:]
        total, coordinator, base = sorted(pairs, key=lambda pair: pair[0] / pair[2])[2]
        yield Figure(name, total / base, "×", limit, f"{total * 1000:.0f} ms, {coordinator / total:.0%} at the coordinator")


def memory(cluster: Sharded) -> Iterator[Figure]:
    peaks = []
    for rows in (ROWS // 10, ROWS):
        session = Session(cluster)
        session(f"SELECT * FROM orders WHERE id <= {rows}")
        status = pathlib.Path(f"/proc/{session.connection.info.backend_pid}/status").read_text()
        peaks.append(int(re.findall(r"VmHWM:\s+(\d+)", status)[0]))
    yield Figure("coordinator's memory at ten times the rows", peaks[1] / peaks[0], "×", 1.1, f"{peaks[1] / 1024:.0f} MiB")


def pgbench(cluster: Cluster, script: str) -> tuple[float, list[int]]:
    """The rate of four clients, and their latencies in microseconds."""
    with tempfile.TemporaryDirectory() as directory:
        output = run(bindir() / "pgbench", "-nlf-", "-c4", "-T", effort(8, 1), cluster.url(),
                     input=script, cwd=directory).stdout
        lines = next(pathlib.Path(directory).iterdir()).read_text().splitlines()
    return float(re.findall(r"tps = ([\d.]+)", output)[0]), [int(line.split()[2]) for line in lines]


def moves(cluster: Sharded) -> Iterator[Figure]:
    pgbench(cluster, UPDATE)
    ratios, latencies = [], []
    before, _ = pgbench(cluster, UPDATE)
    for _ in range(3):
        cluster.sql("SELECT system.drain_shard_group('shard1', 'gradual')")
        rates = []
        while not cluster.value("SELECT bool_or(status = 'complete') FROM system.rebalancing_status"):
            rate, more = pgbench(cluster, UPDATE)
            rates.append(rate)
            latencies += more
        cluster.sql("SELECT system.cancel_rebalancing()")
        after = pgbench(cluster, UPDATE)[0]
        ratios.append(statistics.mean(rates) / statistics.mean((before, after)))
        before = after
    yield Figure("throughput lost to a gradual move", 1 - statistics.median(ratios), "", 0.15, f"of {before:.0f} a second")
    yield Figure("longest update during moves ÷ median", max(latencies) / statistics.median(latencies), "×", 50,
                 f"{max(latencies) / 1000:.0f} ms")


def seconds(session: Session, statement: str) -> float:
    began = time.perf_counter()
    session(statement)
    return time.perf_counter() - began


def commits(cluster: Sharded) -> Iterator[Figure]:
    Bank(cluster, 10_000)
    Bank(cluster.groups["shard1"], 10_000, chunks=None)
    keys = tuple(cluster.key_at("accounts", group) for group in cluster.groups)
    times: dict[Session, list[float]] = {Session(cluster): [], Session(cluster.groups["shard1"]): []}
    for session, own in list(times.items()) * 1000:
        session(f"BEGIN; UPDATE accounts SET balance = balance + 1 WHERE id IN {keys}")
        own.append(seconds(session, "COMMIT") * 1000)
    two, one = (statistics.median(own) for own in times.values())
    yield Figure("commit over two groups ÷ a quorum commit", two / one, "×", 3.5, f"{two:.2f} against {one:.2f} ms")

    def rate(atomic: bool) -> float:
        reader, stop = Session(cluster), threading.Event()
        reader(f"SET pgquorum.distributed_atomic_reads = {atomic}")
        in_background(lambda: [reader(f"SELECT FROM accounts WHERE id IN {keys}") for _ in iter(lambda: stop.wait(0.1), True)])
        result = pgbench(cluster, "INSERT INTO ledger VALUES (1, {}), (1, {})".format(*keys))[0]
        stop.set()
        return result
    lost = 1 - statistics.median(rate(True) / rate(False) for _ in range(3))
    yield Figure("commits lost to the commit lock, at 10 reads a second", lost, "", 0.1)


def standbys(cluster: Cluster) -> Iterator[Figure]:
    session = Session(cluster)
    session(TABLES.format(1, ROWS, 1))
    session("VACUUM ANALYZE orders")
    cluster.await_caught_up()
    cluster.await_healthy()
    ratios = [seconds(session, f"SELECT /*+ PARALLEL(2) */ {AGGREGATE}") / seconds(session, f"SELECT {AGGREGATE}")
              for _ in range(15)]
    yield Figure("PARALLEL(2) ÷ one process", statistics.median(ratios), "×", 0.65)


def measure_all() -> Iterator[Figure]:
    for nodes, parts in ((1, (queries, memory, moves)), (2, (commits, standbys))):
        with Sharded(nodes, group_nodes=nodes, settings=SETTINGS) as cluster:
            cluster.up()
            for part in parts:
                print(f"measuring: {part.__name__}", file=sys.stderr)
                yield from part(cluster)


if __name__ == "__main__":
    as_json = begin(__doc__).json
    sys.exit(report(machine(), list(measure_all()), as_json))
