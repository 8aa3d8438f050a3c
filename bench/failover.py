#!/usr/bin/python3
"""failover.py BUILD [--runs N] [--only NAME,…] [--saturate SECONDS] [--release BUILD]: write outages of the failover
scenarios, medians over runs.

Three nodes in network namespaces of their own (as root; without root on localhost, and the scenarios with cuts are
left out), each under a supervisor that restarts a dead server after 100 ms, all settings at their defaults but what
is printed. Three roaming clients insert a row every 10 ms through the multi-host string, hosts in random order,
connect_timeout=2; a statement without answer is abandoned after 2 s by closing the socket. One client sticks to the
first primary, and a probe writes to every node each 30 ms.

For kills and planned switchovers the times of their single steps follow, from the nodes' logs.

Kill, switchover and rejoin are then repeated on a large cluster under load (loaded.py): `loaded` without a bulk update,
`bulk` with one.

Write outage: the longest interval between consecutive acknowledgements of the roaming clients together that ends
after the fault. Rows are compared on all nodes after each run. Exit code 1 when a row is lost, double or wrongly
there, when two nodes acknowledged, or when a scenario did not come to its end.

--only saturation runs something else: pgbench as fast as the machine can for that long (default ten minutes), during which
nothing must fail over. It counts failovers, elections and lapses of the lease on all nodes.

--only rewind compares the return of a diverged primary with and without 1 GB of retained WAL (rewind.py).

--only release alternates kills and switchovers between this build and that of --release, both on localhost.
"""
import argparse
import contextlib
import os
import pathlib
import re
import statistics
import sys
import time
import traceback

ROOT = pathlib.Path(__file__).resolve().parent.parent
sys.path.insert(0, str(ROOT / "tap" / "lib"))
# pylint: disable=wrong-import-position
import loaded  # noqa: E402
import rewind  # noqa: E402
import steps  # noqa: E402
from installation import use_installation  # noqa: E402
from pgquorum_tap import Cluster, Network  # noqa: E402
from pgquorum_tap.cluster import bindir, run  # noqa: E402
from pgquorum_tap.isolation import missing_for_bridges  # noqa: E402
from pgquorum_tap.scenarios import (time_to_rejoin, with_everybody, worker_memory_kb,  # noqa: E402
                                    write_through)


class Bench:
    """One cluster; a method for each scenario, which returns its figure in ms."""

    def __init__(self, cluster, network):
        self.cluster = cluster
        self.network = network
        self.failures = []
        self.switchover_steps = steps.Steps(cluster)
        self.kill_steps = steps.Steps(cluster, "kill", steps.AFTER_A_KILL)

    def _judge(self, result):
        if result.problems:
            self.failures += result.problems
        if result.overlap_ms > 0:
            self.failures.append(f"two nodes acknowledged for {result.overlap_ms:.0f} ms")
        return result.outage_ms

    def _run(self, fault, **options):
        return self._judge(write_through(self.cluster, fault, before=300, after=300, prepare=with_everybody, **options))

    def node(self):
        self.kill_steps.begin()
        result = write_through(self.cluster, self.cluster.kill, before=300, after=300, prepare=with_everybody,
                               recover=self.cluster.start)
        self.kill_steps.end(result.load.outage(result.fault))
        return self._judge(result)

    def postmaster(self):
        return self._run(self.cluster.kill_postmaster)

    def backend(self):
        before = self.cluster.await_primary()
        outage = self._run(self.cluster.kill_backend)
        if self.cluster.await_primary() != before:
            self.failures.append("a killed backend moved the primary")
        return outage

    def isolated(self):
        return self._run(self.network.isolate, recover=lambda _: self.network.heal_all())

    def silent(self):
        return self._run(lambda old: self.network.isolate(old, from_client=True),
                         recover=lambda _: self.network.heal_all())

    def paused(self):
        return self._run(self.cluster.pause, recover=self.cluster.resume)

    def standby(self):
        standby = self.cluster.standbys()[0]
        return self._run(lambda _: self.cluster.kill(standby), recover=lambda _: self.cluster.start(standby))

    def standby_link(self):
        standby = self.cluster.standbys()[0]
        return self._run(lambda old: self.network.partition(old, standby), recover=lambda _: self.network.heal_all())

    def switchover(self):
        target = self.cluster.standbys()[0]
        self.switchover_steps.begin()
        result = write_through(self.cluster, lambda _: self.cluster.sql("SELECT system.failover(%s)", (target,), node=target),
                               before=300, after=300, prepare=with_everybody)
        self.switchover_steps.end(result.load.outage(result.fault))
        return self._judge(result)

    def rolling(self):
        """Total: the sum of all pauses above 100 ms while every node is restarted once."""
        def fault(old):
            for node in [n for n in self.cluster.nodes if n != old] + [old]:
                self.cluster.stop(node)
                self.cluster.start(node)
                self.cluster.await_healthy()
        result = write_through(self.cluster, fault, prepare=with_everybody, timeout=240)
        self._judge(result)
        times = result.load.acknowledged(since=result.fault - 1, roaming_only=True)
        return sum((b - a) * 1000 for a, b in zip(times, times[1:]) if b - a > 0.1)

    def rejoin(self):
        old = self.cluster.await_primary()
        self.cluster.kill(old)
        new = self.cluster.await_primary(other_than=old)
        elapsed = time_to_rejoin(self.cluster, old, new)
        self.cluster.await_healthy()
        return elapsed


class Saturation:
    """All processors busy, nobody dead: the primary stays."""

    CLIENTS = 16
    SCALE = 10

    def __init__(self, cluster):
        self._cluster = cluster

    def _pgbench(self, *words):
        done = run(bindir() / "pgbench", *words, self._cluster.url(), timeout=None)
        return done.stdout + done.stderr

    def _counts(self):
        """What must not grow: changes of the primary; and what may, to be looked at."""
        counts = {"failovers": self._cluster.value("SELECT count(*) FROM system.failover_history"), "elections": 0,
                  "leader changes": 0, "lease lapses": 0}
        for node in self._cluster.nodes:
            elections, changes = self._cluster.sql("SELECT elections_started, leader_changes FROM system.raft_status",
                                                   node=node)[0]
            counts["elections"] += elections
            counts["leader changes"] = max(counts["leader changes"], changes)
            counts["lease lapses"] += self._cluster.value("SELECT coalesce(lease_lapses, 0) FROM system.write_gate", node=node)
        return counts

    def measure(self, seconds):
        """{what: how often}, transactions a second, and what is wrong."""
        primary = self._cluster.await_primary()
        self._pgbench("--initialize", "--quiet", "--scale", self.SCALE)
        before = self._counts()
        said = self._pgbench("--client", self.CLIENTS, "--jobs", 2, "--time", seconds, "--no-vacuum")
        after = self._counts()
        grown = {what: after[what] - before[what] for what in before}
        problems = []
        if grown["failovers"] or self._cluster.await_primary() != primary:
            problems.append(f"{grown['failovers']} changes of the primary, and nobody had died")
        tps = float(re.search(r"^tps = ([0-9.]+)", said, re.MULTILINE).group(1))
        return grown, tps, problems


# method, title, target in ms, needs the network
SCENARIOS = (("node", "kill -9 of the primary's whole node", 1000, False),
             ("postmaster", "kill -9 of the postmaster only", 600, False),
             ("backend", "kill -9 of one backend of the primary", 2000, False),
             ("isolated", "primary cut off from all nodes", 3000, True),
             ("silent", "primary silent to nodes and clients", 3000, True),
             ("paused", "SIGSTOP of the primary's node, SIGCONT after the takeover", 3000, False),
             ("standby", "kill -9 of a standby: write stall", 300, False),
             ("standby_link", "link to a standby cut: write stall", 300, True),
             ("switchover", "planned switchover", 500, False),
             ("rolling", "rolling restart of all nodes, total", 1500, False),
             ("rejoin", "killed node restarted: healthy standby by itself", 3000, False))
TAKEOVERS = {"node": "kill", "switchover": "switchover"}
PROFILES = {"loaded": "under load", "bulk": "under load with a bulk update"}


def machine():
    model = next((line.split(":", 1)[1].strip() for line in open("/proc/cpuinfo", encoding="utf-8")
                  if line.startswith("model name")), "unknown processor")
    return f"{model}, {os.cpu_count()} cores, load {os.getloadavg()[0]:.1f} at the start"


def settings(cluster):
    """Every setting of the first node that is neither at its default nor pgquorum's own bookkeeping."""
    rows = cluster.sql("SELECT name, setting, coalesce(unit, '') FROM pg_settings WHERE source = 'configuration file' "
                       "AND setting IS DISTINCT FROM boot_val ORDER BY name", node="node1")
    return [f"{name} = {value} {unit}".strip() for name, value, unit in rows]


def measure(bench, name, runs, around=contextlib.nullcontext):
    values = []
    for _ in range(runs):
        try:
            with around():
                values.append(getattr(bench, name)())
        except Exception:  # pylint: disable=broad-except
            bench.failures.append(f"{name}: {traceback.format_exc(limit=-2)}")
            return values
    return values


def row(title, values, target):
    if not values:
        return f"| {title} | failed | | ≤ {target} | no |"
    median = statistics.median(values)
    return (f"| {title} | {median:.0f} | {min(values):.0f}–{max(values):.0f} | ≤ {target} | "
            f"{'yes' if median <= target else 'NO'} |")


def memory(cluster):
    standby = cluster.standbys()[0]
    return worker_memory_kb(cluster, standby) / 1024


def saturate(cluster, seconds):
    grown, tps, problems = Saturation(cluster).measure(seconds)
    print(f"\n{seconds} s of pgbench with {Saturation.CLIENTS} clients, scale {Saturation.SCALE}: "
          f"{tps:.0f} transactions a second; " + ", ".join(f"{count} {what}" for what, count in grown.items()))
    for problem in problems:
        print(f"  {problem}")
    return 1 if problems else 0


def under_load(cluster, profile, idle, runs):
    """Prints the figures of one profile; `idle` has the outages without load. Returns the problems."""
    bench = Bench(cluster, cluster.network)
    bulk = profile == "bulk"
    print(f"\n| {PROFILES[profile]}, {runs} runs | median ms | range | to reach | reached |\n|---|---|---|---|---|", flush=True)
    for name, title in TAKEOVERS.items():
        outages = measure(bench, name, runs, lambda: loaded.running(cluster, bulk))
        print(row(title, outages, round(2 * statistics.median(idle[name] or [0]))), flush=True)
    rejoins, plain, replays = zip(*(loaded.rejoin(cluster, bulk) for _ in range(runs)))
    print(row("rejoin", rejoins, round(1.5 * statistics.median(plain))))
    print(f"\nplain crash recovery: {statistics.median(plain):.0f} ms ({min(plain):.0f}–{max(plain):.0f}); rejoin ÷ that: "
          f"{statistics.median(a / b for a, b in zip(rejoins, plain)):.2f}; whole replays in a rejoin: {max(replays)}")
    bench.kill_steps.report()
    bench.switchover_steps.report()
    return bench.failures


def beside_release(build, release, runs):
    with contextlib.ExitStack() as stack:
        benches = {}
        for side in (build, release):
            use_installation(side)
            benches[side] = Bench(Cluster(supervise=True, settings={"log_line_prefix": steps.LOG_PREFIX}), None)
            stack.callback(benches[side].cluster.down)
            stack.callback(use, side)
            benches[side].cluster.up()
        print(f"\n| {runs} rounds | this build, ms | the release, ms | ratio | to reach |\n|---|---|---|---|---|")
        for name, title in TAKEOVERS.items():
            times = {side: [] for side in benches}
            for side in list(benches) * runs:
                use_installation(side)
                times[side].append(getattr(benches[side], name)())
            cells = [f"{statistics.median(ms):.0f} ({min(ms):.0f}–{max(ms):.0f})" for ms in times.values()]
            ratio = statistics.median(a / b for a, b in zip(*times.values()))
            print(f"| {title} | {' | '.join(cells)} | {ratio:.2f} | ≤ 0.7 |", flush=True)
    for bench in benches.values():
        bench.kill_steps.report()
        bench.switchover_steps.report()
    return [failure for bench in benches.values() for failure in bench.failures]


def conclude(failures, began):
    print(f"\n{time.monotonic() - began:.0f} s in all; problems: {len(failures)}")
    for failure in failures:
        print(f"  {failure}")
    sys.exit(1 if failures else 0)


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("build", type=pathlib.Path)
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--only", default="")
    parser.add_argument("--saturate", type=int, default=600, metavar="SECONDS")
    parser.add_argument("--release", type=pathlib.Path, metavar="BUILD")
    options = parser.parse_args()
    use_installation(options.build)
    print(f"machine: {machine()}", flush=True)
    began = time.monotonic()
    if options.only == "release":
        if options.release in (None, options.build):
            parser.error("--only release needs --release with another build")
        conclude(beside_release(options.build, options.release, options.runs), began)
    only = options.only.split(",") if options.only else [name for name, *_ in SCENARIOS] + list(PROFILES)
    profiles = [name for name in PROFILES if name in only]
    only += list(TAKEOVERS) if profiles else []
    network = None if missing_for_bridges() else Network(3).up()
    cluster = Cluster(network=network, supervise=True, settings={"log_line_prefix": steps.LOG_PREFIX})
    try:
        cluster.up()
        print("settings: " + "; ".join(settings(cluster)), flush=True)
        if options.only == "saturation":
            sys.exit(saturate(cluster, options.saturate))
        if options.only == "rewind":
            rewind.compare(cluster, options.runs)
            return
        bench = Bench(cluster, network)
        print(f"\n| scenario, {options.runs} runs | median ms | range | to reach | reached |\n|---|---|---|---|---|",
              flush=True)
        idle = {}
        for name, title, target, needs_network in SCENARIOS:
            if name in only and (network or not needs_network):
                idle[name] = measure(bench, name, options.runs)
                print(row(title, idle[name], target), flush=True)
        bench.kill_steps.report()
        bench.switchover_steps.report()
        print(f"\nmemory of the pgquorum workers of an idle node: {memory(cluster):.1f} MiB (to reach: ≤ 64)")
        if profiles:
            cluster.down()
            cluster = Cluster(network=network, supervise=True, settings={"log_line_prefix": steps.LOG_PREFIX, **loaded.SETTINGS})
            loaded.fill(cluster.up())
            print("\nsettings: " + "; ".join(settings(cluster)), flush=True)
        for profile in profiles:
            bench.failures += under_load(cluster, profile, idle, options.runs)
        conclude(bench.failures, began)
    finally:
        cluster.down()
        if network:
            network.down()


if __name__ == "__main__":
    main()
