#!/usr/bin/python3
"""The longest pause of clients' writes in a lossless switchover between two clusters of three nodes, beside Patroni's.

Both run on loopback with their default timing and synchronous commits, and the same clients name all six nodes. Patroni's
primary cluster is paused beforehand. Then its leader is stopped, and `patronictl edit-config` promotes the standby cluster.

Exit code 1 if the ratio misses its limit.
"""
import pathlib
import statistics
import sys
import time
from collections.abc import Callable
from contextlib import closing
from functools import partial

ROOT = pathlib.Path(__file__).resolve().parent.parent
sys.path.insert(0, str(ROOT / "tap" / "lib"))
from effort import effort  # noqa: E402
from failover import machine  # noqa: E402
from operations import Figure, begin, report  # noqa: E402
from pgquorum_tap import WriteLoad  # noqa: E402
from pgquorum_tap.cluster import Cluster  # noqa: E402
from pgquorum_tap.machine import Machine  # noqa: E402
from pgquorum_tap.pair import paired  # noqa: E402
from pgquorum_tap.patroni import as_cluster, await_leader, patronictl, start_patroni  # noqa: E402
from pgquorum_tap.tap import Test  # noqa: E402

TARGETS = ("standby", "sandbox", "standby")[:effort(3, 1)]


def outage_s(cluster: Cluster, switch: Callable[[], object]) -> float:
    with WriteLoad(cluster) as load:
        load.await_acknowledged(50)
        began = time.monotonic()
        switch()
        load.await_acknowledged(50, time.monotonic())
    stored = set(cluster.sql(f"SELECT client, number FROM {load.table}"))
    assert all((a.client, a.number) in stored for a in load.attempts() if a.outcome == "acknowledged"), "commits were lost"
    seconds = float(load.outage(began).milliseconds) / 1000
    print(f"measured: {seconds:.2f} s", file=sys.stderr)
    return seconds


def outage_ratio(name: str, own: list[float], other: list[float], limit: float) -> Figure:
    note = " against ".join(f"{statistics.median(s):.2f} s ({min(s):.2f} to {max(s):.2f})" for s in (own, other))
    return Figure(f"{name} ÷ Patroni's", statistics.median(own) / statistics.median(other), "×", limit, note)


def own_outages() -> list[float]:
    with closing(Test("pair")) as test:
        pair, _, _ = paired(test)
        return [outage_s(pair, partial(pair.switch_over, target)) for target in TARGETS]


def patroni_outage() -> float:
    with closing(Test("patroni")) as test:
        west, east = ([Machine(test, f"{site}{i}") for i in (1, 2, 3)] for site in ("west", "east"))
        start_patroni(test, west)
        leader = await_leader(west)
        start_patroni(test, east, standby_cluster={"host": "127.0.0.1", "port": leader.port,
                                                   "create_replica_methods": ["basebackup"]})
        successor = await_leader(east)
        patronictl(leader, "pause", "--wait")
        both = as_cluster(west + east)

        def switch() -> None:
            leader.pg_ctl("stop", "-m", "fast")
            patronictl(successor, "edit-config", "--force", "--set", "standby_cluster=null")
        return outage_s(both, switch)


def main() -> int:
    options = begin(__doc__)
    described = machine()
    own, other = own_outages(), [patroni_outage() for _ in TARGETS]
    return report(described, [outage_ratio("switchover between clusters", own, other, 0.25)], options.json)


if __name__ == "__main__":
    sys.exit(main())
