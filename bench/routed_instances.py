#!/usr/bin/python3
"""routed_instances.py BUILD [--rounds N] [--seconds S]: sysbench read-write through routers over three instances.

Three sysbench processes with two clients each use one router each. They share one table, or each has a table of its own.
Runs with query_routing = all_instances and = primary take turns, and the median of the rounds' ratios is reported, with
the instances' shares of the transactions in that round. The instances share the processors: this is overhead, not scaling.
"""
import argparse
import concurrent.futures
import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parent.parent
sys.path.insert(0, str(ROOT / "tap" / "lib"))
from effort import effort  # noqa: E402
from installation import use_installation  # noqa: E402
from pgquorum_tap.cluster import run  # noqa: E402
from pgquorum_tap.instances import RoutedInstances  # noqa: E402

SETTINGS = {"pgquorum.fusion_cache": "256MB", "default_table_access_method": "fusion"}
# The script, and the role and so the schema of each process.
LOADS = {"one table": ("oltp_read_write", "aaa"), "a table each": ("oltp_read_write", "abc"),
         "inserts with a serial key": ("oltp_insert", "abc")}


def sysbench(cluster: RoutedInstances, node: str, role: str, *words: str) -> float:
    place = cluster.nodes[node]
    done = run("sysbench", "--db-driver=pgsql", f"--pgsql-host={place.host}", "--pgsql-db=postgres",
               f"--pgsql-port={place.router_port}", f"--pgsql-user={role}", *words, timeout=900)
    found = re.search(r"transactions: +\d+ +\(([0-9.]+)", done.stdout)
    return float(found[1]) if found else 0.0


def transactions(cluster: RoutedInstances) -> list[int]:
    """Of each instance, over all routers."""
    counts = [cluster.sql("SELECT write_transactions FROM system.router_stats ORDER BY node_id", node=n) for n in cluster.nodes]
    return [sum(count for count, in rows) for rows in zip(*counts)]


def rate(cluster: RoutedInstances, routing: str, load: str, seconds: int) -> tuple[float, list[float]]:
    script, roles = LOADS[load]
    cluster.configure(query_routing=routing)
    before = transactions(cluster)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        total = sum(pool.map(lambda node, role: sysbench(cluster, node, role, "--threads=2", f"--time={seconds}", script, "run"),
                             cluster.nodes, roles))
    counts = [after - earlier for after, earlier in zip(transactions(cluster), before)]
    return total, sorted(count / sum(counts) for count in counts)


def measure(cluster: RoutedInstances, name: str, rounds: int, seconds: int) -> None:
    results = []
    for turn in range(rounds):
        order = ("all_instances", "primary")[::-1 if turn % 2 else 1]
        rates = {routing: rate(cluster, routing, name, seconds) for routing in order}
        spread, shares = rates["all_instances"]
        results.append((spread / rates["primary"][0], spread, shares))
    ratio, spread, shares = sorted(results)[(rounds - 1) // 2]
    goals = " (goals: 0.7, and 0.2 each)" if LOADS[name][0] == "oltp_read_write" else ""
    print(f"sysbench, {name}, three instances / primary: {ratio:.2f} ({spread:.0f} a second); "
          f"shares {', '.join(f'{share:.2f}' for share in shares)}{goals}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build", type=pathlib.Path)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=effort(10, 1))
    options = parser.parse_args()
    use_installation(options.build)
    with RoutedInstances(settings=SETTINGS) as cluster:
        cluster.up()
        for role in "abc":
            cluster.sql(f"CREATE USER {role}; CREATE SCHEMA AUTHORIZATION {role}")
            sysbench(cluster, "node1", role, "oltp_read_write", "prepare")
        for name in LOADS:
            measure(cluster, name, options.rounds, options.seconds)


main()
