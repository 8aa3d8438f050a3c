#!/usr/bin/python3
"""throughput.py BUILD [--rounds N] [--seconds S] [--idle S]: what pgquorum costs a busy primary, and an idle cluster.

pgbench, TPC-B-like, 8 clients, against three pgquorum nodes with quorum commit and against plain PostgreSQL with two
streaming standbys, the same ANY 1, the same settings and TLS on the same connections. Both clusters are up all the time,
their directories side by side on one disk. After a checkpoint of all nodes both are loaded, in turns of a fifth of a
second, by stopping the other one's pgbench: a virtual machine's speed changes within seconds, by much more than the sides
differ. Reported is the median of such pairs' ratios with the quartiles.

Beside it: time on processors per transaction, summed over all processes of a side's three nodes, flushes and bytes of WAL,
and what each side uses at rest. Plain PostgreSQL's turns have idle workers of pgquorum beside them, so the ratio is also
printed as if it could have made full use of their time; that one is held against the goal.

First of all, both clusters are watched while they have no clients: processor time and wake-ups by kind of thread, and the cost
of probing. With --rounds 0 that is all.
"""
import argparse
import collections
import os
import pathlib
import random
import signal
import statistics
import subprocess
import sys
import time

ROOT = pathlib.Path(__file__).resolve().parent.parent
sys.path.insert(0, str(ROOT / "tap" / "lib"))
# pylint: disable=wrong-import-position
import cost  # noqa: E402
from effort import effort  # noqa: E402
from installation import use_installation  # noqa: E402
from pgquorum_tap import Cluster, wait_for  # noqa: E402
from pgquorum_tap.cluster import bindir, run  # noqa: E402
from pgquorum_tap.stock import StockCluster  # noqa: E402

CLIENTS, THREADS, SCALE, TARGET = 8, 2, 10, 0.97
PAIRS_A_ROUND, TURN_S, REST_S = 3, 0.2, 2
UNCORRECTED_TARGET, IDLE_TARGET = 0.98, 6
PROBING_TARGET = 1  # percent of a processor, for all nodes together
# On both sides, so that nothing but pgquorum differs. No vacuum and no checkpoint falls into a slice by chance.
SETTINGS = {"max_wal_senders": "20", "max_replication_slots": "20", "max_worker_processes": "16",
            "wal_keep_size": "512MB", "wal_retrieve_retry_interval": "100ms", "wal_receiver_status_interval": "1s",
            "max_wal_size": "4GB", "checkpoint_timeout": "30min", "autovacuum": "off"}
# What makes a commit durable and a directory checkable; read from both primaries and compared.
COMPARED = ("fsync", "synchronous_commit", "full_page_writes", "data_checksums", "wal_log_hints", "wal_level",
            "wal_compression", "wal_sync_method", "hot_standby_feedback", "shared_buffers", "ssl")

Slice = collections.namedtuple("Slice", "tps by_kind flushes wal_bytes at_rest")  # the last in processors


def plain_cluster(member):
    """Its nodes speak TLS as the member's do, with the member's certificate."""
    keys = next(iter(member.nodes.values())).state / "pki"
    ca, certificate, key = keys / "ca.crt", keys / "node.crt", keys / "node.key"
    tls = {"ssl": "on", "ssl_ca_file": ca, "ssl_cert_file": certificate, "ssl_key_file": key}
    return StockCluster(settings=SETTINGS | tls, synchronous="ANY 1 (node2, node3)",
                        conninfo=f"sslmode=verify-ca sslrootcert={ca} sslcert={certificate} sslkey={key} gssencmode=disable")


def await_ready(cluster):
    if isinstance(cluster, StockCluster):
        wait_for(lambda: cluster.value("SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'") == 2,
                 "both standbys stream")
    else:
        cluster.await_healthy()


def pgbench(cluster, *words):
    """The command."""
    primary = cluster.nodes[cluster.await_primary()]
    return [str(word) for word in (bindir() / "pgbench", "-h", primary.host, "-p", primary.port, "-U", cluster.account, *words,
                                   "postgres")]


def await_sessions(cluster, count):
    wait_for(lambda: cluster.value("SELECT count(*) FROM pg_stat_activity WHERE application_name = 'pgbench'") == count,
             f"pgbench has {count} sessions")


class Load:
    """pgbench on a cluster, when it is its turn."""

    def __init__(self, cluster):
        self._cluster, self._seconds = cluster, 0
        self._before = self._used()
        self._client = subprocess.Popen(pgbench(cluster, "-n", "-c", CLIENTS, "-j", THREADS, "-T", 600),
                                        stdout=subprocess.DEVNULL)
        await_sessions(cluster, CLIENTS)
        self._client.send_signal(signal.SIGSTOP)
        self._untimed = self._transactions()

    def _transactions(self):
        return self._cluster.value("SELECT count(*) FROM pgbench_history")

    def _used(self):
        return cost.processor_seconds(self._cluster), self._transactions(), *cost.wal(self._cluster, None)

    def take_turn(self):
        began = time.monotonic()
        self._client.send_signal(signal.SIGCONT)
        time.sleep(TURN_S)
        self._client.send_signal(signal.SIGSTOP)
        self._seconds += time.monotonic() - began

    def end(self, at_rest):
        assert self._client.poll() is None, "pgbench has failed"
        self._client.kill()
        self._client.wait()
        await_sessions(self._cluster, 0)  # what a session has used up is counted when its postmaster has seen it end
        self._cluster.await_caught_up()
        (before, *counted), (after, *counts) = self._before, self._used()
        transactions, flushes, wal_bytes = (float(now - then) for now, then in zip(counts, counted))
        by_kind = {kind: (after[kind] - before.get(kind, 0)) / transactions for kind in after}
        return Slice((counts[0] - self._untimed) / self._seconds, by_kind, flushes / transactions, wal_bytes / transactions,
                     at_rest)


def processors_at_rest(clusters):
    def used():
        return [sum(cost.processor_seconds(cluster).values()) for cluster in clusters]
    before = used()
    time.sleep(REST_S)
    return [(now - then) / REST_S for now, then in zip(used(), before)]


def used_since(before: dict[int, cost.Thread], after: dict[int, cost.Thread], seconds: float) -> list[cost.Thread]:
    """In a second."""
    def rate(now: cost.Thread, then: cost.Thread | None) -> cost.Thread:
        return now._replace(seconds=(now.seconds - (then.seconds if then else 0)) / seconds,
                            sleeps=(now.sleeps - (then.sleeps if then else 0)) / seconds)
    return [rate(thread, before.get(number)) for number, thread in after.items()]


def idle_part(thread: cost.Thread) -> str:
    """Without clients, only probes make a postmaster work, and only their processes end."""
    if thread.kind in ("postmaster", "ended", "session"):
        return "probing: postmasters and their short-lived processes"
    if thread.name == "pgq-login":
        return "probing: logins to other members"
    if thread.kind == "pgquorum consensus":
        return "consensus worker: " + {"main": "main loop", "raft core": "Raft's clock", "raft stream": "receiving"}.get(
            thread.name, "other threads")
    return "other workers of pgquorum" if thread.kind.startswith("pgquorum") else "PostgreSQL's own processes"


def report_idle(ours: list[cost.Thread], plain: list[cost.Thread]) -> None:
    def cells(threads: list[cost.Thread]) -> str:
        return f"{100 * sum(one.seconds for one in threads):.2f} | {sum(one.sleeps for one in threads):.0f}"
    print("| three idle nodes | % of a processor | wake-ups a second |\n|---|---|---|")
    for part in sorted(set(map(idle_part, ours))):
        print(f"| {part} | {cells([one for one in ours if idle_part(one) == part])} |")
    print(f"| *pgquorum* | {cells(ours)} |\n| *plain* | {cells(plain)} |")
    ratio = sum(one.seconds for one in ours) / sum(one.seconds for one in plain)
    print(f"\nidle: {ratio:.1f} × plain PostgreSQL (to reach: ≤ {IDLE_TARGET})")
    probing: dict[str, float] = collections.defaultdict(float)
    for one in ours:
        probing[one.node] += 100 * one.seconds * idle_part(one).startswith("probing")
    print(f"\nprobing: {sum(probing.values()):.2f} % of one processor (to reach: ≤ {PROBING_TARGET}); "
          + ", ".join(f"{node} {percent:.2f}" for node, percent in probing.items()) + "\n", flush=True)


def measure_idle(seconds: int) -> None:
    clusters = [Cluster(settings=SETTINGS)]
    try:
        clusters[0].up()
        clusters.append(plain_cluster(clusters[0]))
        clusters[1].up()
        for cluster in clusters:
            await_ready(cluster)
        time.sleep(REST_S)  # the set-up's sessions end
        before, began = [cost.threads(cluster) for cluster in clusters], time.monotonic()
        time.sleep(seconds)
        took = time.monotonic() - began
        report_idle(*(used_since(then, cost.threads(cluster), took) for then, cluster in zip(before, clusters)))
    finally:
        for cluster in reversed(clusters):
            cluster.down()


def measure_pair(clusters, seconds, at_rest):
    for cluster in clusters:
        cluster.await_caught_up()
        for node in cluster.nodes:
            cluster.sql("CHECKPOINT", node=node)
    loads = [Load(cluster) for cluster in clusters]
    for _ in range(round(seconds / TURN_S)):
        for load in random.sample(loads, len(loads)):  # in step with nobody's timer
            load.take_turn()
    return [load.end(rest) for load, rest in zip(loads, at_rest)]


def cpu_us(one):
    return sum(one.by_kind.values()) * 1e6


def quartiles(values):
    low, middle, high = statistics.quantiles(values, n=4, method="inclusive")
    return f"{middle:.3f} (quartiles {low:.3f}–{high:.3f}, {min(values):.3f}–{max(values):.3f})"


def report_kinds(pairs):
    """Where the time on processors goes, a line for each kind of process."""
    print("\n| processes of all three nodes | pgquorum, µs of processor a transaction | plain |\n|---|---|---|")
    for kind in sorted({kind for pair in pairs for one in pair for kind in one.by_kind}):
        ours, plain = (statistics.median(one.by_kind.get(kind, 0) for one in side) * 1e6 for side in zip(*pairs))
        print(f"| {kind} | {ours:.1f} | {plain:.1f} |")
    for title, value in (("flushes of the primary's WAL", lambda one: one.flushes),
                         ("bytes of WAL", lambda one: one.wal_bytes)):
        ours, plain = (statistics.median(value(one) for one in side) for side in zip(*pairs))
        print(f"| *{title} a transaction* | {ours:.2f} | {plain:.2f} |")


def report(pairs):
    report_kinds(pairs)
    ours, plain = (statistics.median(one.at_rest for one in side) for side in zip(*pairs))
    print(f"\nat rest: pgquorum {100 * ours:.1f} %, plain {100 * plain:.1f} % of one processor (three nodes)")
    print(f"processor a transaction, ratio {quartiles([cpu_us(o) / cpu_us(p) for o, p in pairs])}")
    ratios = [o.tps / p.tps for o, p in pairs]
    print(f"median ratio {quartiles(ratios)} (to reach: ≥ {UNCORRECTED_TARGET}), load {os.getloadavg()[0]:.1f} at the end")
    print(f"had plain PostgreSQL the time of the idle workers: "
          f"{statistics.median(ratios) * (1 - (ours - plain) / os.cpu_count()):.3f} (to reach: ≥ {TARGET})")


def compare_settings(member, stock):
    sides = [dict(cluster.sql("SELECT name, setting FROM pg_settings WHERE name = ANY(%s)", (list(COMPARED),)))
             for cluster in (member, stock)]
    if sides[0] != sides[1]:
        sys.exit(f"the sides differ: pgquorum {sides[0]}, plain {sides[1]}")
    print("same on both: " + "; ".join(f"{name} = {sides[0][name]}" for name in COMPARED))
    print("settings: " + "; ".join(f"{k} = {v}" for k, v in SETTINGS.items()), flush=True)


def measure_round(number, seconds):
    """Pairs on two new clusters: where their memory and files come to lie decides more than pairs differ."""
    clusters = [Cluster(settings=SETTINGS)]
    try:
        clusters[0].up()
        clusters.append(plain_cluster(clusters[0]))
        clusters[1].up()
        if number == 1:
            compare_settings(*clusters)
            print("| round | pgquorum tps | plain tps | ratio | processor µs | plain | ratio |\n"
                  "|---|---|---|---|---|---|---|", flush=True)
        for cluster in clusters if number % 2 else clusters[::-1]:
            await_ready(cluster)
            run(*pgbench(cluster, "-i", "-q", "-s", SCALE), timeout=600)
            run(*pgbench(cluster, "-n", "-c", CLIENTS, "-j", THREADS, "-T", 3))  # warm
        at_rest = processors_at_rest(clusters)
        pairs = [measure_pair(clusters, seconds, at_rest) for _ in range(PAIRS_A_ROUND)]
        for ours, plain in pairs:
            print(f"| {number} | {ours.tps:.0f} | {plain.tps:.0f} | {ours.tps / plain.tps:.3f} | {cpu_us(ours):.0f} | "
                  f"{cpu_us(plain):.0f} | {cpu_us(ours) / cpu_us(plain):.3f} |", flush=True)
        return pairs
    finally:
        for cluster in reversed(clusters):
            cluster.down()


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("build", type=pathlib.Path)
    parser.add_argument("--rounds", type=int, default=3, help=f"of {PAIRS_A_ROUND} pairs, each on new clusters")
    parser.add_argument("--seconds", type=int, default=effort(6, 1), help="of each side in a pair")
    parser.add_argument("--idle", type=int, default=effort(30, 1), help="seconds without clients; all probes recur in 30")
    options = parser.parse_args()
    use_installation(options.build)
    if options.idle:
        measure_idle(options.idle)
    if options.rounds:
        report([pair for number in range(1, options.rounds + 1) for pair in measure_round(number, options.seconds)])


if __name__ == "__main__":
    main()
