#!/usr/bin/python3
"""Listeners need no connection of their own, and no client or router takes the connections of the others."""
import concurrent.futures
import threading

from pgquorum_tap import main, wait_for
from pgquorum_tap.metrics import await_metrics
from pgquorum_tap.protocol import FLUSH, SYNC, bind, describe, execute, parse, query
from pgquorum_tap.routing import Routed

BACKENDS = "SELECT count(*) FROM pg_stat_activity WHERE datname = 'shop' AND backend_type = 'client backend'"


def few_connections(test):
    cluster = test.cluster(Routed, own_roles=True, settings={"max_connections": "43"})
    cluster.sql("CREATE USER app; CREATE USER limited CONNECTION LIMIT 1")
    cluster.sql("CREATE DATABASE shop OWNER app TEMPLATE template0 ENCODING UTF8")
    cluster.configure(router_pool_size=2)
    return cluster


def app(cluster, node="node1", **options):
    return cluster.client(node, user="app", database="shop", **options)


def listener(cluster, node="node1", **options):
    client = app(cluster, node, **options)
    assert client.value("LISTEN jobs") is None
    return client


def heard(answers):
    return [(int.from_bytes(body[:4], "big"), body[4:].split(b"\0")[1]) for kind, body in answers if kind == "A"]


def many_listeners_share_one_connection(_, cluster):
    workers = [listener(cluster) for _ in range(300)]
    assert cluster.value(BACKENDS) == 2
    await_metrics(cluster.nodes["node1"], lambda m: m.value("router_listening_clients") == 300, "they are counted")
    workers.append(listener(cluster, direct=True))
    for sender in (app(cluster, "node2"), app(cluster, "node2"), app(cluster, direct=True)):
        sender.value(f"NOTIFY jobs, '{'x' * 7999}'")
        assert all(heard(worker.read("A")) == [(sender.pid, b"x" * 7999)] for worker in workers)
    for worker in workers:
        worker.close()
    wait_for(lambda: not cluster.value(f"{BACKENDS} AND application_name = 'pgquorum listener'"), "the listener ends")


def notifications_follow_transactions(_, cluster):
    script = ((0, "LISTEN a; NOTIFY a, 'own'"), (0, "BEGIN"), (1, "NOTIFY a, 'held'; NOTIFY a, 'held'"), (0, "SELECT 1"),
              (0, "LISTEN b; SAVEPOINT s; LISTEN c; UNLISTEN a; ROLLBACK TO s"), (0, "COMMIT"),
              (1, "SELECT pg_notify(c, c) FROM unnest('{a,b,c}'::text[]) c"), (0, "SELECT pg_listening_channels()"),
              (0, "BEGIN"), (1, "NOTIFY a, 'dropped'; NOTIFY b, 'kept'"), (0, "UNLISTEN a; COMMIT"),
              (0, "LISTEN c; SELECT 1 / 0"), (0, "SET client_encoding = LATIN1"), (1, "NOTIFY c; NOTIFY b, 'é'"), (0, "SELECT 1"),
              (0, "BEGIN; LISTEN c; PREPARE TRANSACTION 'p'"), (0, "DISCARD ALL"), (1, "NOTIFY b"), (0, "SELECT 1"))
    results = []
    for direct in (True, False):
        clients = [app(cluster, direct=direct) for _ in range(2)]
        answers = [clients[who].ask(query(sql)) for who, sql in script]
        results.append([([(pid == clients[0].pid, text) for pid, text in heard(each)], [a for a in each if a[0] in "DCZ"])
                        for each in answers])
    for step, direct, routed in zip(script, *results):
        assert direct == routed, (step, direct, routed)


def pinned_clients_leave_room(_, cluster):
    holders = [app(cluster) for _ in range(30)]
    answers = [holder.value(f"SELECT pg_try_advisory_lock({i})") for i, holder in enumerate(holders)]
    assert answers == ["t"] * 28 + ["53300"] * 2, answers
    assert [app(cluster, node).value("SELECT 1") for node in cluster.data_nodes()] == ["1"] * 3
    for holder in holders:
        holder.close()


def a_router_gives_up_what_another_needs(_, cluster):
    cluster.configure(router_pool_size=40)
    for node in ("node1", "node2"):
        clients = [app(cluster, node) for _ in range(30)]
        for sql in ("BEGIN; SELECT 1", "SELECT 1; COMMIT"):
            assert {client.value(sql) for client in clients} == {"1"}
    cluster.configure(router_pool_size=2)
    assert [cluster.client(node, user="limited").value("SELECT 1") for node in cluster.data_nodes()] == ["1"] * 3


def abandoned_requests_count_and_give_way(_, cluster):
    migration = app(cluster, direct=True)
    migration.value("CREATE TABLE orders (n int); COMMIT; BEGIN; LOCK orders")
    for _ in range(4):
        client = app(cluster)
        client.send(query("TABLE orders"))
        wait_for(lambda c=client: cluster.sql("SELECT 1 FROM pg_locks WHERE NOT granted AND pid = %s", (c.pid,)), "it waits")
        client.close()
        assert cluster.value(f"{BACKENDS} AND wait_event = 'relation'") <= 2
    assert app(cluster).value("SELECT 1") == "1"
    migration.close()


def pipelines_take_turns(_, cluster):
    request, done = parse("", "SELECT pg_sleep(0.002)") + bind("") + execute() + SYNC, threading.Event()

    def stream():
        client = app(cluster)
        client.send(request * 100)
        while not done.is_set():
            assert "E" not in dict(client.ask(request))
        client.close()
    with concurrent.futures.ThreadPoolExecutor() as threads:
        streams = [threads.submit(stream) for _ in range(2)]
        try:
            wait_for(lambda: cluster.value(f"{BACKENDS} AND wait_event = 'PgSleep'") == 2, "both stream")
            assert app(cluster).value("SELECT 1") == "1"
        finally:
            done.set()
    assert [each.result() for each in streams] == [None] * 2


def a_full_pool_still_prepares(_, cluster):
    first, second, third = (app(cluster) for _ in range(3))
    first.value("BEGIN"), second.value("BEGIN")
    assert third.ask(parse("s", "SELECT 1"), SYNC) == [("1", b""), ("Z", b"I")]
    first.close(), second.close()


def listeners_last_through_switchovers(_, cluster):
    workers, sender, preparer = [listener(cluster, node) for node in cluster.data_nodes()], app(cluster, "node3"), app(cluster)
    preparer.ask(parse("job", "SELECT 1"), describe("job"), FLUSH, until="T")
    sent = 0

    def switch_to(node):
        cluster.sql("SELECT system.failover(%s)", (node,))
        cluster.await_routers()
    with concurrent.futures.ThreadPoolExecutor() as threads:
        for target in ("node2", "node1"):
            switchover = threads.submit(switch_to, target)
            while not switchover.done():
                assert sender.value(f"NOTIFY jobs, '{sent}'") is None
                for worker in workers:
                    assert heard(answers := worker.read("A")) == [(sender.pid, str(sent).encode())], answers
                sent += 1
            switchover.result()
    assert ("D", ("1",)) in preparer.ask(bind("job"), execute(), SYNC)


def a_listener_that_may_have_missed_something_ends(_, cluster):
    worker, other = listener(cluster, "node3"), app(cluster, "node3")
    cluster.kill(cluster.await_primary())
    assert worker.read() == [("E", "57P01"), ("", b"")]
    assert heard(other.ask(query("LISTEN jobs; NOTIFY jobs"))) == [(other.pid, b"")]


main(many_listeners_share_one_connection, notifications_follow_transactions, pinned_clients_leave_room,
     a_router_gives_up_what_another_needs, abandoned_requests_count_and_give_way, pipelines_take_turns,
     a_full_pool_still_prepares, listeners_last_through_switchovers, a_listener_that_may_have_missed_something_ends,
     shared=few_connections)
