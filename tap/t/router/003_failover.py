#!/usr/bin/python3
"""What routed clients see of a switchover, a restart, a drain and a crash."""
import collections
import concurrent.futures
import contextlib
import itertools
import threading

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import pgquorum
from pgquorum_tap.metrics import await_metrics
from pgquorum_tap.protocol import SYNC, bind, execute, parse, query
from pgquorum_tap.routing import Routed

POSSIBLE_ROWS = {"committed": (1,), "40001": (0,)}
numbers = itertools.count()


def three_routers(test):
    cluster = test.cluster(Routed)
    cluster.sql("CREATE TABLE numbered (n int, tenant text DEFAULT current_setting('app.tenant')); CREATE USER app; "
                "GRANT ALL ON numbered TO app")
    return cluster


def write_numbers(cluster, node, outcomes, stop):
    """Until `stop`; the outcome of a number is "committed" or an SQLSTATE."""
    client = None
    while not stop.is_set():
        if client is None:
            client = cluster.client(node, user="app")
            client.ask(parse("insert", "INSERT INTO numbered VALUES ($1)"), SYNC)
            client.value(f"SET app.tenant = '{node}'")
        number = next(numbers)
        insert = bind("insert", str(number)) + execute() + SYNC
        outcome = "committed"
        for request in (insert,) if number % 2 else (query("BEGIN"), insert, query("COMMIT")):
            answers = client.ask(request)
            outcome = next((content for kind, content in answers if kind == "E"), outcome)
            if answers[-1][0] != "Z":
                client = None
            elif outcome != "committed":
                client.value("ROLLBACK")
            if outcome != "committed":
                break
        outcomes[number] = (node, outcome)


@contextlib.contextmanager
def writers(cluster, nodes):
    """Yields a function that waits for more commits through every router, and the count of each outcome, filled at the end."""
    outcomes, counts, stop = {}, collections.Counter(), threading.Event()
    with concurrent.futures.ThreadPoolExecutor(2 * len(nodes)) as pool:
        tasks = [pool.submit(write_numbers, cluster, node, outcomes, stop) for node in nodes * 2]

        def await_commits():
            since = next(numbers)
            wait_for(lambda: any(task.done() and task.result() for task in tasks) or set(nodes) <= {
                node for number, (node, outcome) in list(outcomes.items()) if number > since and outcome == "committed"},
                     "commits")
        try:
            await_commits()
            yield await_commits, counts
            await_commits()
        finally:
            stop.set()
    stored = collections.Counter(cluster.sql("SELECT n, tenant FROM numbered"))
    for number, (node, outcome) in outcomes.items():
        assert stored[number, node] in POSSIBLE_ROWS[outcome], (number, outcome)
    counts.update(outcome for _, outcome in outcomes.values())


def switchovers_show_no_error(_, cluster, rounds=3):
    with writers(cluster, list(cluster.nodes)) as (await_commits, counts):
        for _ in range(rounds):
            cluster.await_routers()
            target = cluster.standbys()[0]
            answers = cluster.client(target).ask(query(f"ALTER SYSTEM FAILOVER TO '{target}'"))
            assert [kind for kind, _ in answers if kind != "N"] == list("TDCZ"), answers
            wait_for(lambda t=target: cluster.primary() == t, "the target is the primary")
            await_commits()
    assert set(counts) == {"committed"}, counts


def twenty_switchovers_show_no_error(test, cluster):
    switchovers_show_no_error(test, cluster, 20)


def a_rolling_restart_shows_no_error(_, cluster):
    cluster.await_routers()
    reader = cluster.client("node1", read=True)
    with writers(cluster, list(cluster.nodes)) as (_, counts), concurrent.futures.ThreadPoolExecutor() as pool:
        restart = pool.submit(pgquorum, "cluster", "restart", "--url", cluster.url("any"))
        while not restart.done():
            answers = [reader.value(sql) for sql in ("BEGIN", "SELECT 1", "SELECT pg_sleep(0.05)", "COMMIT")]
            assert answers == [None, "1", "", None], answers
        restart.result()
    assert set(counts) == {"committed"}, counts


def a_switchover_ends_pinned_clients_and_long_transactions(_, cluster):
    cluster.await_routers()
    cluster.configure(router_drain_timeout="1s")
    target = cluster.standbys()[0]
    idle, pinned, slow = (cluster.client(target) for _ in range(3))
    idle.value("LISTEN news")
    pinned.value("SELECT pg_advisory_lock(1)")
    slow.value("BEGIN; INSERT INTO numbered VALUES (-1, '')")
    cluster.sql("SELECT system.failover(%s)", (target,), node=target)
    for client in (pinned, slow):
        assert client.read()[-2:] == [("E", "57P01"), ("", b"")]
    assert idle.value("SELECT count(*) FROM numbered WHERE n = -1") == "0"
    assert "A" in dict(idle.ask(query("NOTIFY news")))
    cluster.await_routers()  # the old primary restarts
    cluster.configure(router_drain_timeout=None)


def a_client_that_always_has_a_request_pending_is_moved_too(_, cluster):
    cluster.await_routers()
    target = cluster.standbys()[0]
    client, request = cluster.client(target), query("SELECT pg_sleep(0.01)")
    client.send(request)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        switchover = pool.submit(cluster.sql, "SELECT system.failover(%s)", (target,), node=target)
        while not switchover.done():
            answers = client.ask(request)
            assert [kind for kind, _ in answers] == list("TDCZ"), answers
        switchover.result()


def a_crash_repeats_no_write(_, cluster):
    for fail, mend in ((cluster.kill, cluster.start), (cluster.pause, cluster.resume), (cluster.kill_postmaster, cluster.start)):
        cluster.await_routers()
        old, survivors = cluster.await_primary(), cluster.standbys()
        idle, inserts, commits, rolls_back, busy, pinned, chained = (cluster.client(survivors[0]) for _ in range(7))
        chained.value("SET app.tenant = 'unreported'; COMMIT; BEGIN")
        idle.value("SET app.tenant = 'kept'")
        pinned.value("CREATE TEMP TABLE gone ()")
        for client in (inserts, commits, rolls_back):
            client.value("BEGIN; INSERT INTO numbered VALUES (-2, '')")
        busy.send(query("SELECT pg_sleep(50)"))
        wait_for(lambda: cluster.sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'"), "it sleeps")
        with writers(cluster, survivors) as (await_commits, _):
            fail(old)
            await_commits()
            assert idle.value("SHOW app.tenant") == "kept"
            assert busy.read()[-2] == ("E", "40001") and pinned.read()[-2] == chained.read()[-2] == ("E", "57P01")
            assert inserts.ask(query("INSERT INTO numbered VALUES (-2, '')"))[-2:] == [("E", "40001"), ("Z", b"E")]
            assert inserts.value("SELECT 1") == "25P02"
            assert commits.ask(query("COMMIT"))[-2:] == [("E", "40001"), ("Z", b"I")]
            assert rolls_back.ask(query("ROLLBACK"))[-2:] == [("C", b"ROLLBACK\0"), ("Z", b"I")]
            assert commits.value("SELECT count(*) FROM numbered WHERE n = -2") == "0"
            inserts.close()
            mend(old)


def a_closed_gate_tells_routed_clients_to_retry(_, cluster):
    """A direct client must go elsewhere; a routed one keeps its connection."""
    cluster.await_routers()
    primary, standbys = cluster.await_primary(), cluster.standbys()
    routed, direct = cluster.client(primary), cluster.client(primary, direct=True)
    for client in (routed, direct):
        client.value("BEGIN; INSERT INTO numbered VALUES (-3, '')")
    for node in standbys:
        cluster.pause(node)
    await_metrics(cluster.nodes[primary], lambda m: m.value("write_gate_open") == 0, "its lease has lapsed")
    refusals = routed.value("COMMIT"), direct.value("COMMIT")
    for node in standbys:
        cluster.resume(node)
    assert refusals == ("40001", "25006"), refusals
    cluster.await_routers()
    assert cluster.value("SELECT count(*) FROM numbered WHERE n = -3") == 0


def a_drained_router_lets_transactions_end(_, cluster):
    cluster.await_routers()
    node = cluster.standbys()[0]
    idle, working = cluster.client(node), cluster.client(node)
    working.value("BEGIN")
    cluster.sql("SELECT system.drain_node(%s)", (node,))
    assert idle.read() == [("E", "57P01"), ("", b"")]
    assert working.ask(query("COMMIT")) == [("C", b"COMMIT\0"), ("Z", b"I")]
    assert working.read() == [("E", "57P01"), ("", b"")]

    def refused():
        try:
            cluster.client(node).close()
        except ConnectionRefusedError:
            return True
        return False
    wait_for(refused, "the port closes", errors=(AssertionError, ConnectionError))
    cluster.sql("SELECT system.undrain_node(%s)", (node,))
    cluster.await_routers()


main(switchovers_show_no_error, twenty_switchovers_show_no_error, a_rolling_restart_shows_no_error,
     a_switchover_ends_pinned_clients_and_long_transactions, a_client_that_always_has_a_request_pending_is_moved_too,
     a_crash_repeats_no_write, a_closed_gate_tells_routed_clients_to_retry, a_drained_router_lets_transactions_end,
     shared=three_routers)
