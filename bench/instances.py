#!/usr/bin/python3
"""instances.py BUILD [--rounds N] [--seconds S]: what it costs to be an instance, and to have another one.

Three set-ups on this machine: a standalone server, a cluster whose primary is the only instance, and a cluster of two
instances. Both clusters have two data nodes and a witness. Each load has four clients in all. The set-ups take turns, and
the median of the rounds' ratios is reported. The instances share the processors, so this measures overhead, not scaling.
Then an aggregate on two instances, the transfer of clean pages, and the time until commits resume after a kill with 64 MB
of redo.
"""
import argparse
import concurrent.futures
import contextlib
import os
import pathlib
import re
import statistics
import sys
import time

ROOT = pathlib.Path(__file__).resolve().parent.parent
sys.path.insert(0, str(ROOT / "tap" / "lib"))
from effort import effort  # noqa: E402
from installation import use_installation  # noqa: E402
from pgquorum_tap.cluster import Cluster, bindir, run  # noqa: E402
from pgquorum_tap.fusion import FusionServer  # noqa: E402
from pgquorum_tap.instances import Instances  # noqa: E402

SCALE = 4
REDO_BYTES = 64 << 20
SETTINGS = {"pgquorum.fusion_cache": "256MB", "pgquorum.fusion_max_redo": "4096", "pgquorum.fusion_checkpoint_timeout": "1d"}
# Each half of the clients: its node and its schema.
Halves = tuple[tuple[str, str], tuple[str, str]]
ALONE: Halves = (("node1", "a"), ("node1", "a"))
APART: Halves = (("node1", "a"), ("node1", "b"))
BOTH: Halves = (("node1", "a"), ("node2", "a"))
BOTH_APART: Halves = (("node1", "a"), ("node2", "b"))
# Name, goal, load; then set-up and clients of the numerator and of the denominator.
MEASURES = (("sole member / standalone, warm reads", 0.95, "select-only", "sole", ALONE, "standalone", ALONE),
            ("sole member / standalone, TPC-B", 0.95, "tpcb-like", "sole", ALONE, "standalone", ALONE),
            ("two / one, warm reads", 0.85, "select-only", "two", BOTH, "sole", ALONE),
            ("two / one, TPC-B beside an idle instance", 0.8, "tpcb-like", "two", ALONE, "sole", ALONE),
            ("two / one, TPC-B on separate tables", 0.65, "tpcb-like", "two", BOTH_APART, "sole", APART),
            ("two / one, TPC-B on shared rows", 0.3, "tpcb-like", "two", BOTH, "sole", ALONE))


def pgbench(servers: Cluster, node: str, schema: str, *words: object) -> float:
    options = f"-c search_path={schema} -c default_table_access_method=fusion"
    done = run(bindir() / "pgbench", *words, servers.node_url(node) + "&sslmode=disable", timeout=900,
               env=os.environ | {"PGOPTIONS": options})
    found = re.search(r"tps = ([0-9.]+)", done.stdout)
    return float(found[1]) if found else 0.0


def rate(servers: Cluster, halves: Halves, load: str, seconds: int) -> float:
    options = ("-n", "-c", 2, "-M", "prepared", "-T", seconds, "-b", load)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        return sum(pool.map(lambda half: pgbench(servers, half[0], half[1], *options), halves))


def clean_transfers(two: Instances) -> None:
    """node2 has never read schema b, whose pages node1 holds clean or with durable redo."""
    began = time.monotonic()
    two.sql("SELECT count(*) FROM b.pgbench_accounts", node="node2")
    seconds = time.monotonic() - began
    pages, total_us, p99_us = two.sql("SELECT pages, total_us, p99_below_us FROM system.fusion_transfers WHERE kind = 'shared'",
                                      node="node2")[0]
    print(f"clean page transfer, {pages} pages: mean {total_us / pages:.0f} us, p99 below {p99_us} us (goal: 1000); "
          f"the scan got {pages / seconds:.0f} a second", flush=True)


def aggregate(sole: Instances, two: Instances, rounds: int) -> None:
    """Two processes each. A function that is not built in keeps a query on one server."""
    query = "SELECT /*+ PARALLEL(2) */ sum(abalance), avg(aid) FROM a.pgbench_accounts"

    def seconds(servers: Instances, condition: str) -> float:
        began = time.monotonic()
        servers.sql(f"{query} WHERE {condition};" * 5)
        return time.monotonic() - began
    sole.sql("CREATE FUNCTION here() RETURNS bool LANGUAGE sql STABLE PARALLEL SAFE AS 'SELECT true'")
    ratios = [seconds(sole, "here()") / seconds(two, "true") for _ in range(rounds + 1)][1:]
    print(f"{'aggregate, two instances / one':44} {statistics.median(ratios):.2f} (goal: 0.8)", flush=True)


def recovery(two: Instances) -> None:
    while two.value("SELECT redo_bytes FROM system.fusion_checkpoint", node="node2") < REDO_BYTES:
        two.sql("UPDATE b.pgbench_accounts SET abalance = abalance WHERE aid % 40 = (SELECT floor(random() * 40))", node="node2")
    redo = two.value("SELECT redo_bytes FROM system.fusion_checkpoint", node="node2")
    began = time.monotonic()
    two.kill("node2")
    two.sql("UPDATE a.pgbench_branches SET bbalance = bbalance")
    commits = time.monotonic() - began
    two.sql("SELECT count(*) FROM b.pgbench_accounts")
    print(f"after a kill with {redo >> 20} MB of redo: commits after {commits:.2f} s (goal: 3), "
          f"all pages after {time.monotonic() - began:.2f} s (goal: 5)")


def measure(setups: dict[str, Cluster], rounds: int, seconds: int, only: str) -> None:
    for name, goal, load, top, top_halves, bottom, bottom_halves in MEASURES:
        if only not in name:
            continue
        sides = [(setups[top], top_halves), (setups[bottom], bottom_halves)]
        for servers, halves in sides:
            for node, schema in halves:
                servers.sql(f"SET enable_seqscan = off; SELECT sum(abalance) FROM {schema}.pgbench_accounts WHERE aid > 0",
                            node=node)
        pairs = []
        for turn in range(rounds):
            order = -1 if turn % 2 else 1
            pairs.append([rate(servers, halves, load, seconds) for servers, halves in sides[::order]][::order])
        ratio = statistics.median(above / below for above, below in pairs)
        print(f"{name:44} {ratio:.2f} (goal: {goal}; {statistics.median(above for above, _ in pairs):.0f} a second)", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build", type=pathlib.Path)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=effort(3, 1))
    parser.add_argument("--only", default="", help="the measures whose name contains this")
    options = parser.parse_args()
    use_installation(options.build)
    sole, two = Instances(witness=True, settings=SETTINGS), Instances(witness=True, settings=SETTINGS)
    setups = {"standalone": FusionServer(settings=SETTINGS), "sole": sole, "two": two}
    with contextlib.ExitStack() as stack:
        for servers in setups.values():
            stack.callback(servers.down)
            servers.up()
        sole.sql("ALTER SYSTEM RESET ha_mode")
        sole.stop("node2")
        sole.start("node2")
        sole.await_instances(["node1"])
        for servers in setups.values():
            for schema in "ab":
                servers.sql(f"CREATE SCHEMA {schema}")
                pgbench(servers, "node1", schema, "-iq", "-s", SCALE)
        clean_transfers(two)
        measure(setups, options.rounds, options.seconds, options.only)
        aggregate(sole, two, options.rounds)
        recovery(two)


main()
