#!/usr/bin/python3
"""What running a cluster costs, and how fast its endpoints and alerts are. Three nodes on localhost, default settings.

health   time of GET /primary on a new connection, beside 200 clients that never finish their request
scrape   all CPU time of the primary's gateway while /metrics is read once a second
haproxy  how much longer writes pause through deploy/haproxy/haproxy.cfg than with the multi-host string, in the same failover
alerts   time from an alert's condition to its webhook request
idle     memory (PSS without the server's shared memory) and CPU time of all pgquorum workers; the higher of primary and standby

Exit code 1 if a figure misses its limit.
"""
import argparse
import contextlib
import copy
import dataclasses
import json
import pathlib
import re
import select
import signal
import socket
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator

ROOT = pathlib.Path(__file__).resolve().parent.parent
sys.path.insert(0, str(ROOT / "tap" / "lib"))
import alerts  # noqa: E402
from cost import ENDED, own_seconds  # noqa: E402
from effort import SHORT  # noqa: E402
from failover import machine  # noqa: E402
from installation import use_installation  # noqa: E402
from pgquorum_tap import Cluster  # noqa: E402
from pgquorum_tap.cluster import NOT_YET, children  # noqa: E402
from pgquorum_tap.load import Checker, WriteLoad  # noqa: E402
from pgquorum_tap.ports import free_ports  # noqa: E402
from pgquorum_tap.scenarios import private_pss_kb  # noqa: E402
from pgquorum_tap.waiting import wait_for  # noqa: E402
from pgquorum_tap.web import request  # noqa: E402

STALLED_CLIENTS = 200


@dataclasses.dataclass
class Figure:
    name: str
    value: float
    unit: str
    limit: float
    note: str = ""


def cpu_seconds(pids: list[int]) -> float:
    return float(sum(map(own_seconds, pids)))


def memory_kb(pid: int) -> float:
    try:
        return float(private_pss_kb(pid))
    except ENDED:
        return 0


def health(cluster: Cluster, options: argparse.Namespace) -> Iterator[Figure]:
    node = cluster.nodes[cluster.await_primary()]
    address = (node.host, node.http_port)
    stalled: list[socket.socket] = []
    times = []
    end = time.monotonic() + options.seconds
    while time.monotonic() < end:
        for timed_out in select.select(stalled, [], [], 0)[0]:
            stalled.remove(timed_out)
            timed_out.close()
        while len(stalled) < STALLED_CLIENTS:
            stalled.append(socket.create_connection(address))
            stalled[-1].sendall(b"GET /health HTTP/1.1\r\nHost:")
        began = time.perf_counter()
        with socket.create_connection(address) as client:
            client.sendall(b"GET /primary HTTP/1.0\r\n\r\n")
            answer = b"".join(iter(lambda: client.recv(65536), b""))
        times.append((time.perf_counter() - began) * 1000)
        assert answer.startswith(b"HTTP/1.1 200 "), answer
        time.sleep(0.002)  # a pause lets the gateway go to sleep, as it does between real checks
    for client in stalled:
        client.close()
    yield Figure(f"health answer beside {STALLED_CLIENTS} stalled clients, p99", statistics.quantiles(times, n=100)[98], "ms", 5,
                 f"median {statistics.median(times):.2f} ms, {len(times)} requests")


def scrape(cluster: Cluster, options: argparse.Namespace) -> Iterator[Figure]:
    primary = cluster.await_primary()
    gateway = cluster.server_processes(primary, "pgquorum gateway")
    size = len(request(cluster.nodes[primary], "/metrics").text)
    used, began = cpu_seconds(gateway), time.monotonic()
    for second in range(1, options.seconds + 1):
        assert request(cluster.nodes[primary], "/metrics").status == 200
        time.sleep(max(0.0, began + second - time.monotonic()))
    yield Figure("CPU time of a scrape every second", 100 * (cpu_seconds(gateway) - used) / (time.monotonic() - began),
                 "% of a core", 1, f"{size / 1024:.0f} kB a scrape")


@contextlib.contextmanager
def behind_haproxy(cluster: Cluster) -> Iterator[Cluster]:
    """The cluster as a client sees it that knows only HAProxy's write port."""
    port = free_ports(4)
    text = (ROOT / "deploy" / "haproxy" / "haproxy.cfg").read_text()
    for offset, sample in enumerate((5432, 5433, 8080, 8404)):
        text = text.replace(f"10.0.2.10:{sample}", f"127.0.0.1:{port + offset}")
    for number, node in enumerate(cluster.nodes.values(), 11):
        text = text.replace(f"10.0.2.{number}:5432 check port 8080", f"{node.host}:{node.port} check port {node.http_port}")
        text = text.replace(f"10.0.2.{number}:8080", f"{node.host}:{node.http_port}")
    assert not re.search(r"\b10\.0\.2\.", text), "deploy/haproxy/haproxy.cfg has an address that is not replaced"
    config = cluster.directory / "haproxy.cfg"
    config.write_text(text)
    proxied = copy.copy(cluster)
    proxied.nodes = {"haproxy": cluster.nodes["node1"]._replace(id="haproxy", host="127.0.0.1", port=port)}
    with subprocess.Popen(["haproxy", "-db", "-f", config], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as haproxy:
        try:
            # All servers count as up until their first checks.
            wait_for(lambda: all(proxied.value("SELECT NOT pg_is_in_recovery()") for _ in range(6)), "HAProxy finds the primary",
                     errors=NOT_YET)
            yield proxied
        finally:
            haproxy.terminate()
            config.unlink()


def outages_ms(cluster: Cluster, proxied: Cluster, fault: Callable[[str], object]) -> tuple[float, float]:
    """With the multi-host string, and through HAProxy."""
    old = cluster.await_primary()
    with WriteLoad(cluster) as direct, WriteLoad(proxied) as balanced:
        balanced.await_acknowledged(100)
        began = time.monotonic()
        fault(old)
        cluster.await_primary(other_than=old)
        since = time.monotonic()
        for load in (direct, balanced):
            load.await_acknowledged(100, since=since)
    if not cluster.runs(old):
        cluster.start(old)
    cluster.await_healthy()
    for load in (direct, balanced):
        problems = Checker(cluster, load).problems()
        assert not problems, problems
    return direct.outage(began).milliseconds, balanced.outage(began).milliseconds


def haproxy(cluster: Cluster, options: argparse.Namespace) -> Iterator[Figure]:
    def switch_over(_: str) -> None:
        target = cluster.standbys()[0]
        cluster.sql("SELECT system.failover(%s)", (target,), node=target)

    with behind_haproxy(cluster) as proxied:
        for title, fault in (("kill -9 of the primary", cluster.kill), ("switchover", switch_over)):
            pairs = [outages_ms(cluster, proxied, fault) for _ in range(options.runs)]
            direct, balanced = map(statistics.median, zip(*pairs))
            yield Figure(f"writes resume later through HAProxy: {title}", statistics.median(b - a for a, b in pairs), "ms", 500,
                         f"{balanced:.0f} ms against {direct:.0f} ms, medians of {options.runs}")


def alert_latency(cluster: Cluster, options: argparse.Namespace) -> Iterator[Figure]:
    times = alerts.measure(cluster, options.runs)
    yield Figure("alert leaves after its condition holds, slowest", max(times), "ms", 2000,
                 f"median {statistics.median(times):.0f} ms of {len(times)}")


def idle(cluster: Cluster, options: argparse.Namespace) -> Iterator[Figure]:
    nodes = {"primary": cluster.await_primary(), "standby": cluster.standbys()[0]}
    workers = {role: [pid for pid, title in children(cluster.postmaster(node)).items() if ": pgquorum " in title]
               for role, node in nodes.items()}
    used, began = {role: cpu_seconds(pids) for role, pids in workers.items()}, time.monotonic()
    time.sleep(options.seconds)
    cpu = {role: 100 * (cpu_seconds(pids) - used[role]) / (time.monotonic() - began) for role, pids in workers.items()}
    memory = {role: sum(map(memory_kb, pids)) / 1024 for role, pids in workers.items()}
    for name, values, unit, limit in (("CPU time", cpu, "% of a core", 2), ("memory", memory, "MiB", 64)):
        yield Figure(f"{name} of the {len(workers['primary'])} workers of an idle node", max(values.values()), unit, limit,
                     ", ".join(f"{role} {value:.2f}" for role, value in values.items()))


# The idle node comes first, before the others leave work behind.
PARTS = {"idle": idle, "health": health, "scrape": scrape, "haproxy": haproxy, "alerts": alert_latency}


def parts(text: str) -> list[str]:
    if unknown := set(text.split(",")) - set(PARTS):
        raise argparse.ArgumentTypeError(f"no such part: {', '.join(sorted(unknown))}")
    return text.split(",")


def report(described: str, figures: list[Figure], as_json: bool) -> int:
    """Returns the exit code."""
    if as_json:
        print(json.dumps({"machine": described, "figures": [dataclasses.asdict(figure) for figure in figures]}, indent=2))
    else:
        print(f"machine: {described}\n\n| figure | measured | limit | reached | |\n|---|---|---|---|---|")
        for f in figures:
            reached = "yes" if f.value <= f.limit else "NO"
            print(f"| {f.name} | {f.value:.{2 if f.limit < 100 else 0}f} {f.unit} | {f.limit} | {reached} | {f.note} |")
    # A limit of zero counts errors, which no run may have.
    judged = [figure for figure in figures if not SHORT or figure.limit == 0]
    return 0 if all(figure.value <= figure.limit for figure in judged) else 1


def begin(description: str | None) -> argparse.Namespace:
    """For a benchmark without options of its own."""
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("build", type=pathlib.Path)
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    use_installation(options.build)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that the clusters are taken down
    return options


def run_benchmark(description: str | None, measurements: Iterator[Figure]) -> int:
    options = begin(description)
    described, figures = machine(), []
    for figure in measurements:
        print(f"measured: {figure.name}", file=sys.stderr)
        figures.append(figure)
    return report(described, figures, options.json)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("build", type=pathlib.Path)
    parser.add_argument("--only", type=parts, default=list(PARTS), metavar="PART,…")
    parser.add_argument("--runs", type=int, default=3, help="of each failover and alert")
    parser.add_argument("--seconds", type=int, default=20, help="of each timed part")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    if options.runs < 1 or options.seconds < 1:
        parser.error("--runs and --seconds must be at least 1")
    use_installation(options.build)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that the cluster is taken down
    described = machine()
    with Cluster() as cluster:
        cluster.up()
        figures = [figure for name, part in PARTS.items() if name in options.only for figure in part(cluster, options)]
    return report(described, figures, options.json)


if __name__ == "__main__":
    sys.exit(main())
