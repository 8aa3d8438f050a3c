#!/usr/bin/python3
"""shard_capacity.py BUILD [--rounds N] [--only LOAD]: how capacity grows with shard groups, predicted from processor time.

Rates cannot grow on one host. A "machine" is a one-node group, a member of the coordinator cluster and its router, and capacity
is transactions divided by the processor seconds of the busiest machine, less those of an idle interval. Each router gets an equal
part of a fixed number of transactions, at a fixed rate, after a run that warms the pools. One, two and four machines and a plain
server take turns; a figure is the median of the rounds. All commits are durable, and no client uses TLS.

With --independent, each machine is a one-group system of its own. That is what perfect scaling measures on this host.
"""
import argparse
import concurrent.futures
import contextlib
import json
import pathlib
import statistics
import sys
import tempfile
import time
import typing

ROOT = pathlib.Path(__file__).resolve().parent.parent
sys.path.insert(0, str(ROOT / "tap" / "lib"))
import order_entry  # noqa: E402
from cost import own_seconds, processor_seconds  # noqa: E402
from effort import effort  # noqa: E402
from installation import use_installation  # noqa: E402
from pgquorum_tap.cluster import Cluster, bindir, run  # noqa: E402
from pgquorum_tap.coordinators import Coordinators  # noqa: E402
from pgquorum_tap.stock import StockCluster  # noqa: E402


class Load(typing.NamedTuple):
    scripts: dict[str, int]  # with their weights
    rate: int  # a second
    goal: float | None  # for four machines over one
    remote: int = 0


System = list[Cluster]  # one, unless its machines are independent
KEYS, SECONDS, CLIENTS = effort(100_000, 1000), effort(5, 1), 4
GROUPS = (1, 2, 4)
SETTINGS = {"autovacuum": "off", "jit": "off"}
KEY = f"\\set k random(1, {KEYS})\n"
LOADS = {"reads": Load({f"{KEY}SELECT n FROM counters WHERE k = :k;": 1}, 600, 3.4),
         "writes": Load({f"{KEY}UPDATE counters SET n = n + 1 WHERE k = :k;": 1}, 320, 3.4),
         "orders": Load(order_entry.MIX, 24, None),
         "orders-remote": Load(order_entry.MIX, 24, 2.5, remote=10)}


def set_up(cluster: Cluster) -> None:
    cluster.up()
    cluster.sql(f"""{order_entry.SCHEMA}; CREATE TABLE counters (k int PRIMARY KEY, n int DEFAULT 0);
                    INSERT INTO counters SELECT generate_series(1, {KEYS})""")
    if isinstance(cluster, Coordinators):
        cluster.sql("SELECT system.distribute_table('counters', 'k'), system.create_reference_table('item')")
        for table in order_entry.TABLES:
            cluster.sql("SELECT system.distribute_table(%s, 'w')", (table,))
        cluster.await_coordinating()
    cluster.sql("VACUUM ANALYZE counters, item, warehouse, district, customer, stock")


def seconds_by_machine(cluster: Cluster) -> list[float]:
    if not isinstance(cluster, Coordinators):
        return [sum(processor_seconds(cluster).values())]
    return [sum(processor_seconds(cluster, [node]).values()) + sum(processor_seconds(group).values())
            + own_seconds(cluster.router_pid(node)) for node, group in zip(cluster.nodes, cluster.groups.values())]


def urls_of(cluster: Cluster) -> list[str]:
    return list(map(cluster.router_url, cluster.nodes)) if isinstance(cluster, Coordinators) else [cluster.node_url("node1")]


def offer(system: System, load: Load, seed: int) -> None:
    """One pgbench for each client, so that all systems get the same transactions."""
    urls = [url for cluster in system for url in urls_of(cluster)]
    with tempfile.TemporaryDirectory() as directory, concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool:
        words = ["-n", "-M", "prepared", "--max-tries=20", f"-Dremote={load.remote}", "-R", load.rate / CLIENTS,
                 "-t", load.rate * SECONDS // CLIENTS]
        for number, (script, weight) in enumerate(load.scripts.items()):
            pathlib.Path(directory, str(number)).write_text(script)
            words.append(f"--file={directory}/{number}@{weight}")
        for done in pool.map(lambda client: run("env", "PGSSLMODE=disable", bindir() / "pgbench", *words,
                                                f"--random-seed={seed * CLIENTS + client}", urls[client % len(urls)]),
                             range(CLIENTS)):
            assert "\nnumber of failed transactions: 0 " in done.stdout, done.stdout


def one_round(systems: list[System], load: Load, seed: int) -> list[list[float]]:
    """The milliseconds that a transaction costs each machine of each system. A system idles while the others run."""
    def sample() -> list[list[float]]:
        return [[seconds for cluster in system for seconds in seconds_by_machine(cluster)] for system in systems]
    times, used = [time.monotonic()], [sample()]
    for system in systems:
        offer(system, load, seed)
        times.append(time.monotonic())
        used.append(sample())

    def demand(turn: int, machine: int) -> float:
        idle_turn = (turn - 1) % len(systems)  # the farthest from its own last run
        busy, idle = (used[t + 1][turn][machine] - used[t][turn][machine] for t in (turn, idle_turn))
        idle *= (times[turn + 1] - times[turn]) / (times[idle_turn + 1] - times[idle_turn])
        return (busy - idle) * 1000 / (load.rate * SECONDS)
    return [[demand(turn, machine) for machine in range(len(machines))] for turn, machines in enumerate(used[0])]


def measure(systems: list[System], name: str, count: int) -> typing.Iterator[dict[str, object]]:
    rounds = [one_round(systems, LOADS[name], seed) for seed in range(count + 1)][1:]
    for place, groups in enumerate(GROUPS, 1):
        figures = {"over_one_group": [max(r[1]) / max(r[place]) for r in rounds],
                   "over_plain": [max(r[0]) / max(r[place]) for r in rounds],
                   "total_ms": [sum(r[place]) for r in rounds],
                   "busiest_share": [max(r[place]) / sum(r[place]) for r in rounds]}
        yield {"load": name, "groups": groups, "goal": LOADS[name].goal if groups == GROUPS[-1] else None,
               **{key: round(statistics.median(values), 2) for key, values in figures.items()}}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build", type=pathlib.Path)
    parser.add_argument("--rounds", type=int, default=effort(5, 1))
    parser.add_argument("--only", action="append", choices=LOADS)
    parser.add_argument("--independent", action="store_true")
    parser.add_argument("--json", action="store_true", help="one object a line")
    options = parser.parse_args()
    use_installation(options.build)
    with contextlib.ExitStack() as stack:
        def start(groups: int) -> Cluster:
            cluster = Coordinators(groups, groups=groups, settings=SETTINGS) if groups else StockCluster(1, settings=SETTINGS)
            set_up(stack.enter_context(cluster))
            return cluster
        systems = [[start(0)]] + [[start(1) for _ in range(size)] if options.independent else [start(size)] for size in GROUPS]
        for name in options.only or LOADS:
            for row in measure(systems, name, options.rounds):
                text = ", ".join(f"{key} {value}" for key, value in row.items() if value is not None)
                print(json.dumps(row) if options.json else text, flush=True)


main()
