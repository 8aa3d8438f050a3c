#!/usr/bin/python3
"""What the router costs beside other proxies, and what its clients see of failovers. Three nodes on localhost, no TLS to clients.

cpu         the proxy's CPU time for each transaction of pgbench -S with 8 clients; medians of alternating rounds
total       the same for proxy and backends together, with 8 clients on 20 backends and with 200
markers     the throughput of TPC-B that commit markers cost
listeners   server connections for 1,000 clients that LISTEN
memory      growth of the proxy's resident memory for 10,000 idle clients that have run one query
login       time of a connection with SCRAM and one query
switchover  longest pause of writers, and their errors, in 20 switchovers
failover    the same after kill -9, freezing and cutting off the primary, through the other nodes' routers
saturation  failovers in ten minutes of pgbench through all routers; only on request

Exit code 1 if a figure misses its limit.
"""
import argparse
import contextlib
import os
import pathlib
import re
import resource
import signal
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator

import psycopg2

ROOT = pathlib.Path(__file__).resolve().parent.parent
sys.path.insert(0, str(ROOT / "tap" / "lib"))
from effort import effort  # noqa: E402
from failover import machine  # noqa: E402
from operations import Figure, cpu_seconds, report  # noqa: E402
from installation import use_installation  # noqa: E402
from pgquorum_tap import protocol  # noqa: E402
from pgquorum_tap.cluster import NOT_YET, bindir, children, run  # noqa: E402
from pgquorum_tap.load import Checker, WriteLoad  # noqa: E402
from pgquorum_tap.network import Network  # noqa: E402
from pgquorum_tap.ports import free_ports  # noqa: E402
from pgquorum_tap.routing import Routed  # noqa: E402
from pgquorum_tap.waiting import wait_for  # noqa: E402

ROUNDS, ROUND_SECONDS, IDLE_CLIENTS = effort(5, 1), effort(3, 1), effort(10_000, 500)
SWITCHOVERS, FAILOVERS = effort(20, 2), effort(5, 1)
POOL_SIZE = 20  # PgBouncer's default
LISTENERS = 1000
TPC_B = r"""\set aid random(1, 100000 * :scale)
\set bid random(1, :scale)
\set tid random(1, 10 * :scale)
\set delta random(-5000, 5000)
BEGIN;
UPDATE pgbench_accounts SET abalance = abalance + :delta WHERE aid = :aid;
SELECT abalance, CASE WHEN aid < 0 THEN {never_called} END FROM pgbench_accounts WHERE aid = :aid;
UPDATE pgbench_tellers SET tbalance = tbalance + :delta WHERE tid = :tid;
UPDATE pgbench_branches SET bbalance = bbalance + :delta WHERE bid = :bid;
INSERT INTO pgbench_history VALUES (:tid, :bid, :aid, :delta, CURRENT_TIMESTAMP);
END;
"""
# Port, and the process whose tree does the work.
Proxy = tuple[int, int]
# Command line, and configuration. Each reaches the server as the router does: by its Unix socket.
RIVALS = {
    "PgBouncer": ("pgbouncer {file}", """[databases]
postgres = host={sockets} port={server} user=postgres
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = {port}
unix_socket_dir =
auth_type = any
pool_mode = transaction
max_client_conn = 11000
log_connections = 0
log_disconnections = 0
"""),
    "HAProxy": ("haproxy -db -f {file}", """global
  nbthread 1
listen postgres
  bind 127.0.0.1:{port}
  timeout connect 5s
  timeout client 1h
  timeout server 1h
  server primary {sockets}/.s.PGSQL.{server}
"""),
    "Pgpool-II": ("pgpool -n -f {file} -F /dev/null", """backend_clustering_mode = 'raw'
listen_addresses = '127.0.0.1'
port = {port}
pcp_listen_addresses = ''
socket_dir = '{sockets}'
pcp_socket_dir = '{sockets}'
logdir = '{sockets}'
pid_file_name = '{sockets}/pgpool.pid'
pool_passwd = ''
backend_hostname0 = '{sockets}'
backend_port0 = {server}
backend_weight0 = 1
health_check_period = 0
"""),
}


def connect(port: int, user: str = "postgres") -> psycopg2.extensions.connection:
    return psycopg2.connect(host="127.0.0.1", port=port, user=user, password="secret", dbname="postgres", sslmode="disable")


@contextlib.contextmanager
def rival(cluster: Routed, name: str) -> Iterator[Proxy]:
    port, file = free_ports(1), cluster.directory / f"{name}.conf"
    places = {"port": port, "file": file, "server": cluster.nodes["node1"].port,
              "sockets": cluster.value("SHOW unix_socket_directories")}
    command, config = (text.format(**places) for text in RIVALS[name])
    file.write_text(config)
    with subprocess.Popen([ROOT / "scripts" / "as-owner", *command.split()], stderr=subprocess.DEVNULL, cwd="/") as process:
        try:
            wait_for(lambda: not connect(port).close(), f"{name} answers", errors=NOT_YET)
            yield port, process.pid
        finally:
            process.terminate()
            file.unlink()


def own_router(cluster: Routed) -> Proxy:
    return cluster.nodes["node1"].router_port, cluster.router_pid("node1")


def cpu_us(proxy: Proxy, mode: str, options: str = "") -> float:
    processes = [proxy[1], *children(proxy[1])]
    before = cpu_seconds(processes)
    output = run(bindir() / "pgbench", "-nS", "-c8", "-j2", "-T", ROUND_SECONDS, "-M", mode,
                 f"host=127.0.0.1 port={proxy[0]} user=postgres sslmode=disable {options}").stdout
    return (cpu_seconds(processes) - before) * 1e6 / int(re.findall(r"processed: (\d+)", output)[0])


def cpu(cluster: Routed) -> Iterator[Figure]:
    run(bindir() / "pgbench", "-iq", cluster.url())
    with contextlib.ExitStack() as stack:
        proxies = {"router": own_router(cluster)} | {name: stack.enter_context(rival(cluster, name)) for name in RIVALS}
        for mode, limit in (("simple", 1.0), ("extended", 1.1)):
            rounds = [{name: cpu_us(proxy, mode) for name, proxy in proxies.items()}
                      | {"splitting": cpu_us(proxies["router"], mode, "options=-cpgquorum.read_write_split=on")}
                      for _ in range(ROUNDS)]
            median = {name: statistics.median(one[name] for one in rounds) for name in rounds[0]}
            yield Figure(f"CPU a transaction ÷ PgBouncer, {mode} protocol", median["router"] / median["PgBouncer"], "×", limit,
                         ", ".join(f"{name} {value:.1f} µs" for name, value in median.items()))
            yield Figure("the same with splitting", median["splitting"] / median["PgBouncer"], "×", 1.25)


def server_cpu_seconds(postmaster: int) -> float:
    """Of its client backends, and of all its children that have ended."""
    fields = pathlib.Path(f"/proc/{postmaster}/stat").read_text().rpartition(") ")[2].split()
    ended = (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")
    return ended + cpu_seconds([pid for pid, title in children(postmaster).items() if " postgres postgres " in title])


def total(cluster: Routed) -> Iterator[Figure]:
    run(bindir() / "pgbench", "-iq", cluster.url())
    cluster.configure(router_pool_size=POOL_SIZE)

    def total_us(proxy: Proxy, clients: int) -> float:
        def used() -> float:
            return cpu_seconds([proxy[1]]) + server_cpu_seconds(cluster.postmaster("node1"))
        before = used()
        output = run(bindir() / "pgbench", "-nS", "-c", clients, "-j2", "-T", ROUND_SECONDS,
                     f"host=127.0.0.1 port={proxy[0]} user=postgres sslmode=disable").stdout
        return (used() - before) * 1e6 / int(re.findall(r"processed: (\d+)", output)[0])
    with rival(cluster, "PgBouncer") as pgbouncer:
        for clients in (8, 200):
            rounds = [(total_us(own_router(cluster), clients), total_us(pgbouncer, clients)) for _ in range(ROUNDS)]
            ours, theirs = (statistics.median(pair[side] for pair in rounds) for side in (0, 1))
            yield Figure(f"CPU with backends ÷ PgBouncer, {clients} clients on {POOL_SIZE}", ours / theirs, "×", 1.05,
                         f"{ours:.1f} against {theirs:.1f} µs")


def markers(cluster: Routed) -> Iterator[Figure]:
    """No setting turns markers off, but a backend writes none while its statements name a function that could escape."""
    scale = effort(10, 1)
    run(bindir() / "pgbench", "-iq", "-s", scale, cluster.url())

    def throughput(marked: bool) -> float:
        script = TPC_B.format(never_called="pg_sleep(0)" if marked else "pg_drop_replication_slot('')")
        # Options of its own give each side its own pool.
        output = run(bindir() / "pgbench", "-n", "-f-", "-s", scale, "-c8", "-j2", "-Mprepared", "-T", ROUND_SECONDS,
                     f"host=127.0.0.1 port={own_router(cluster)[0]} user=postgres sslmode=disable options=-cbench.on={marked}",
                     input=script).stdout
        return float(re.findall(r"tps = ([\d.]+)", output)[0])
    costs = []
    for number in range(4 * ROUNDS):
        tps = {marked: throughput(marked) for marked in (number % 2 == 0, number % 2 == 1)}
        costs.append(100 * (1 - tps[True] / tps[False]))
    low, median, high = statistics.quantiles(costs)
    yield Figure("TPC-B throughput lost to commit markers", median, "%", 2, f"quartiles {low:.1f} and {high:.1f} %")


def listeners(cluster: Routed) -> Iterator[Figure]:
    sessions = "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend'"
    before = cluster.value(sessions)
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(contextlib.closing(cluster.client())) for _ in range(LISTENERS)]
        for client in clients:
            assert client.value("LISTEN news") is None
        cluster.sql("NOTIFY news")
        assert all(client.read(until="A")[-1][0] == "A" for client in clients)
        yield Figure(f"further server connections for {LISTENERS:,} listeners", cluster.value(sessions) - before, "", 2)


def idle_bytes(proxy: Proxy) -> float:
    def resident() -> int:
        return int(pathlib.Path(f"/proc/{proxy[1]}/statm").read_text().split()[1]) * resource.getpagesize()
    before, clients = resident(), []
    for _ in range(IDLE_CLIENTS):
        clients.append(protocol.Client("127.0.0.1", proxy[0], user="postgres", database="postgres", application_name="idle"))
        clients[-1].value("SELECT 1")
    grown = resident() - before
    for client in clients:
        client.close()
    return grown / IDLE_CLIENTS


def memory(cluster: Routed) -> Iterator[Figure]:
    with rival(cluster, "PgBouncer") as pgbouncer:
        ours, theirs = idle_bytes(own_router(cluster)), idle_bytes(pgbouncer)
    yield Figure("memory of an idle client ÷ PgBouncer", ours / theirs, "×", 2, f"{ours:.0f} against {theirs:.0f} bytes")


def login(cluster: Routed) -> Iterator[Figure]:
    node = cluster.nodes["node1"]
    cluster.sql("CREATE USER secured PASSWORD 'secret'")
    hba = node.data / "pg_hba.conf"
    hba.write_text("host all secured all scram-sha-256\n" + hba.read_text())
    cluster.sql("SELECT pg_reload_conf()")

    def milliseconds(port: int, user: str) -> float:
        began = time.perf_counter()
        with contextlib.closing(connect(port, user)) as connection:
            connection.autocommit = True
            connection.cursor().execute("SELECT 1")
            return (time.perf_counter() - began) * 1000
    for method, user in (("trust", "postgres"), ("SCRAM", "secured")):
        pairs = [(milliseconds(node.router_port, user), milliseconds(node.port, user)) for _ in range(300)]
        ours, direct = (statistics.median(pair[side] for pair in pairs) for side in (0, 1))
        yield Figure(f"login ÷ a direct one, {method}", ours / direct, "×", 0.3, f"{ours:.2f} against {direct:.2f} ms")


def outage(cluster: Routed, routers: list[str], fault: Callable[[str], object],
           mend: Callable[[str], object] = lambda _: None) -> tuple[float, int]:
    """In milliseconds, and the number of errors."""
    with WriteLoad(cluster.by_routers(*routers), clients=6, interval=0.005) as load:
        load.await_acknowledged(100)
        old, began = cluster.await_primary(), time.monotonic()
        fault(old)
        wait_for(lambda: any(not cluster.value("SELECT pg_is_in_recovery()", node=node) for node in routers if node != old),
                 "a new primary", errors=NOT_YET)
        load.await_acknowledged(100, since=time.monotonic())
    mend(old)
    cluster.await_routers()
    problems = Checker(cluster, load).problems()
    assert not problems, problems
    return load.outage(began).milliseconds, sum(attempt.outcome != "acknowledged" for attempt in load.attempts())


def switchover(cluster: Routed) -> Iterator[Figure]:
    def switch_over(_: str) -> None:
        target = cluster.standbys()[0]
        cluster.sql("SELECT system.failover(%s)", (target,), node=target)
    results = [outage(cluster, list(cluster.nodes), switch_over) for _ in range(SWITCHOVERS)]
    pauses = [pause for pause, _ in results]
    yield Figure("pause in a switchover, median", statistics.median(pauses), "ms", 400, f"longest {max(pauses):.0f} ms")
    yield Figure(f"errors in {SWITCHOVERS} switchovers", sum(errors for _, errors in results), "", 0)


def failover(cluster: Routed) -> Iterator[Figure]:
    network = cluster.network
    for title, fail, mend, limit in (("kill -9", cluster.kill, cluster.start, 300),
                                     ("frozen", cluster.pause, cluster.resume, 1500),
                                     ("cut off", lambda n: network.isolate(n, True), lambda _: network.heal_all(), 1500)):
        pauses = [outage(cluster, cluster.standbys(), fail, mend)[0] for _ in range(FAILOVERS)]
        yield Figure(f"outage, primary {title}", statistics.median(pauses), "ms", limit,
                     f"{min(pauses):.0f} to {max(pauses):.0f} ms")


def saturation(cluster: Routed) -> Iterator[Figure]:
    run(bindir() / "pgbench", "-iq", "-s10", cluster.url())
    history = "SELECT count(*) FROM system.failover_history"
    before = cluster.value(history)
    runs = [subprocess.Popen([bindir() / "pgbench", "-n", "-c32", "-j4", "-T600", "-btpcb-like", "-bselect-only@9",
                              cluster.router_url(node) + "?options=-cpgquorum.read_write_split%3Don"], stdout=subprocess.DEVNULL)
            for node in cluster.nodes]
    yield Figure("runs of pgbench that failed", sum(process.wait() != 0 for process in runs), "", 0)
    yield Figure("failovers in ten minutes of saturation", cluster.value(history) - before, "", 0)


PARTS = {part.__name__: part for part in (cpu, total, markers, listeners, memory, login, saturation, switchover, failover)}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("build", type=pathlib.Path)
    parser.add_argument("--only", nargs="+", choices=PARTS, default=set(PARTS) - {"saturation"})
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    use_installation(options.build)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that the cluster is taken down
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    described = machine()
    figures: list[Figure] = []
    for name, part in PARTS.items():
        if name in options.only:
            print(f"measuring {name}", file=sys.stderr)
            with Network(3) if part is failover else contextlib.nullcontext() as network, Routed(network=network) as cluster:
                figures += part(cluster.up())
    return report(described, figures, options.json)


if __name__ == "__main__":
    sys.exit(main())
