#!/usr/bin/python3
"""Read/write splitting, the read port, balancing modes and workload policies. node1 is the primary."""
import collections
import contextlib
import os
import signal

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import bindir, run
from pgquorum_tap.metrics import await_metrics
from pgquorum_tap.outcomes import extended
from pgquorum_tap.protocol import FLUSH, SYNC, bind, execute, parse, query
from pgquorum_tap.routing import Routed

WHERE = "SELECT current_setting('port')"
SCHEMA = """CREATE USER app; GRANT ALL ON SCHEMA public TO app; SET ROLE app;
CREATE TABLE items (n int); CREATE UNLOGGED TABLE scratch AS SELECT 5 AS n; CREATE SEQUENCE counter;
CREATE FUNCTION scratched() RETURNS int STABLE LANGUAGE plpgsql AS $$
  BEGIN RETURN (TABLE scratch); EXCEPTION WHEN OTHERS THEN RETURN -1; END $$;
CREATE FUNCTION quiet_insert() RETURNS int LANGUAGE plpgsql AS $$
  BEGIN INSERT INTO items VALUES (0); RETURN 1; EXCEPTION WHEN OTHERS THEN RETURN 0; END $$;
CREATE FUNCTION hidden_insert() RETURNS int STABLE LANGUAGE plpgsql AS $$
  BEGIN RETURN quiet_insert(); EXCEPTION WHEN query_canceled OR OTHERS THEN RETURN 0; END $$"""


def splitting(test):
    cluster = test.cluster(Routed, own_roles=True)
    cluster.sql(SCHEMA)
    cluster.configure(query_routing="read_write_split")
    return cluster


def served_by(cluster, client, count=1, sql=WHERE):
    return collections.Counter(cluster.node_of_port(client.value(sql)) for _ in range(count))


def reader(cluster, nodes=("node2", "node3"), **options):
    client = cluster.client(user="app", **options)
    wait_for(lambda: set(served_by(cluster, client, 12)) == set(nodes), f"reads go to {nodes}")
    return client


@contextlib.contextmanager
def paused_replay(cluster):
    for node in cluster.standbys():
        cluster.sql("SELECT pg_wal_replay_pause()", node=node)
        wait_for(lambda n=node: cluster.value("SELECT pg_get_wal_replay_pause_state() = 'paused'", node=n), "replay pauses")
    yield
    for node in cluster.standbys():
        cluster.sql("SELECT pg_wal_replay_resume()", node=node)


def what_only_the_primary_can_do_runs_there_once(_, cluster):
    for sql, result, rows in (
            ("SELECT quiet_insert()", "1", 1), ("SELECT hidden_insert()", "1", 1),
            ("SELECT 1; INSERT INTO items VALUES (0)", "1", 1),
            ("WITH new AS (INSERT INTO items VALUES (0) RETURNING 4) TABLE new", "4", 1), ("TABLE scratch", "5", 0),
            ("SELECT n FROM items LIMIT 1 FOR UPDATE", "0", 0), ("SELECT nextval('counter')", "1", 0),
            ("SELECT 1 / 0", "22012", 0), ("SELECT scratched()", "5", 0), ("SELECT last_value FROM counter", "1", 0),
            ("SELECT current_setting('transaction_read_only')", "off", 0),
            ("SELECT CASE WHEN n > 9000 THEN txid_current() > 0 END FROM generate_series(1, 9001) n", "t", 0),
            ("SELECT pg_is_in_recovery()", "f", 0), ("BEGIN READ ONLY; SELECT pg_is_in_recovery(); COMMIT", "f", 0),
            ("SELECT pg_try_advisory_lock(1) AND current_setting('in_hot_standby') = 'off'", "t", 0)):
        client, before = reader(cluster), cluster.value("SELECT count(*) FROM items")
        assert client.value(sql) == result, sql
        assert cluster.value("SELECT count(*) FROM items") == before + rows, sql
        client.close()
    answers = reader(cluster).ask(parse("a", "SELECT 1"), bind("a"), execute(), parse("b", "INSERT INTO items VALUES (7)"),
                                  bind("b"),
                                  execute(), SYNC)
    assert [kind for kind, _ in answers] == list("12DC12CZ") and cluster.value("SELECT count(*) FROM items WHERE n = 7") == 1


def a_read_only_transaction_moves_to_the_primary(_, cluster):
    client = reader(cluster)
    state = "SELECT concat_ws(' ', now(), current_setting('work_mem'), current_setting('transaction_read_only'))"
    for ask in (lambda sql: client.ask(query(sql)), lambda sql: client.ask(parse("", sql), bind(""), execute(), SYNC)):
        for mover in ("TABLE scratch", "SET CONSTRAINTS ALL DEFERRED", "DECLARE c CURSOR FOR TABLE items",
                      "SELECT set_config('app.tenant', '7', true)", "SET LOCAL app.name = 'é'"):
            wait_for(lambda: "node1" not in served_by(cluster, client, 2), "its reads are on standbys")
            for sql in ("BEGIN READ ONLY", "SET LOCAL work_mem = '5MB' -- x", "SAVEPOINT a", "SET LOCAL work_mem = '6MB'"):
                ask(sql)
            before = client.value(state)
            assert "E" not in dict(ask(mover)), mover
            assert served_by(cluster, client) == {"node1": 1} and client.value(state) == before
            assert client.value("ROLLBACK TO a; SHOW work_mem") == "5MB"
            ask("COMMIT")
    client.value("BEGIN READ ONLY; SELECT 1")
    assert "E" not in dict(client.ask(parse("", "TABLE scratch"), bind(""), execute(), FLUSH, until="CE") + client.ask(SYNC))
    assert client.value("SET TRANSACTION READ WRITE") == "25001"
    client.value("ROLLBACK")
    late = "SELECT CASE WHEN n < 500 THEN repeat('x', 1000) ELSE scratched()::text END FROM generate_series(1, 500) n"
    assert client.value(late) == client.value("SELECT repeat('x', 100000); TABLE scratch") == "5"


def a_split_transaction_keeps_its_portals_cancels_and_timeouts(_, cluster):
    client, holder = reader(cluster), reader(cluster)
    client.value("BEGIN READ ONLY")
    client.ask(parse("", "SELECT generate_series(1, 3)"), bind(""), execute(rows=1), SYNC)
    assert client.ask(execute(rows=1), FLUSH, until="sE")[0] == ("D", ("2",))
    client.close()
    client = reader(cluster)
    cluster.configure(router_pool_size=1)
    holder.value("BEGIN")
    client.value("BEGIN READ ONLY; SAVEPOINT a")
    client.send(query("TABLE scratch"))
    wait_for(lambda: cluster.value("SELECT sum(waiting) FROM system.router_pools") == 1, "it waits for the primary")
    client.cancel()
    holder.close()
    assert client.read() == [("E", "57014"), ("Z", b"E")] and client.value("ROLLBACK TO a; TABLE scratch; END") == "5"
    cluster.configure(router_pool_size=None)
    client = reader(cluster)
    client.value("BEGIN READ ONLY; SET LOCAL idle_in_transaction_session_timeout = 50")
    assert client.read() == [("E", "25P03"), ("", b"")]


def split_transaction(cluster, begin):
    client = reader(cluster)
    wait_for(lambda: "node1" not in served_by(cluster, client, sql=f"{begin}; {WHERE}") or client.value("END"), "it is split")
    return client


def the_end_of_a_transaction_moves_with_what_follows(_, cluster):
    def answers(client, failure, request):
        with contextlib.closing(client):
            return [client.ask(query(failure)), client.ask(request), client.ask(query("TABLE scratch; SHOW work_mem"))]
    write, timeout = "INSERT INTO items VALUES (8)", "SET LOCAL statement_timeout = 300; SELECT pg_sleep(50)"
    snapshot = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY"
    for begin, *steps in (
            ("BEGIN READ ONLY", timeout, query(f"ROLLBACK; {write}")), ("BEGIN READ ONLY", timeout, query("ROLLBACK AND CHAIN")),
            ("BEGIN READ ONLY; SET work_mem = '7MB'; SAVEPOINT a", timeout, query("ROLLBACK TO a; TABLE scratch")),
            ("BEGIN READ ONLY; SET a.b = 1", timeout, query(f"ROLLBACK; {write}; SELECT current_setting('a.b', true)")),
            (snapshot, timeout, extended("COMMIT", write)), (snapshot, "SET work_mem = '7MB'", extended("COMMIT", write)),
            (snapshot, "SAVEPOINT a; SET work_mem = '7MB'", query(f"COMMIT; {write}")),
            (snapshot, "COMMIT AND CHAIN", query("ROLLBACK AND CHAIN; COMMIT")),
            (snapshot, "SET work_mem = '7MB'", query(f"ROLLBACK; {write}"))):
        direct = cluster.client(user="app", direct=True)
        direct.value(f"{begin}; SELECT 1")
        expected, routed = answers(direct, *steps), answers(split_transaction(cluster, begin), *steps)
        assert routed == expected, (begin, steps, routed, expected)


def a_snapshot_that_was_left_behind_is_not_replaced(_, cluster):
    client = split_transaction(cluster, "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SAVEPOINT a")
    assert [client.value(sql) for sql in ("COMMIT; mistyped", "ROLLBACK TO a", "END")] == ["42601", "3B001", None]


def every_node_shows_that_a_client_works(_, cluster):
    def await_state(state):
        for node in cluster.data_nodes():
            wait_for(lambda n=node: cluster.sql("SELECT state FROM pg_stat_activity WHERE pid = %s", (client.pid,), n)
                     == [(state,)], f"{node} shows it {state}")
    client = split_transaction(cluster, "BEGIN READ ONLY")
    await_state("idle in transaction")
    client.send(query("SELECT pg_sleep(50)"))
    await_state("active")
    client.cancel()
    await_state("idle in transaction (aborted)")
    client.send(query("END"))
    await_state("idle")


def a_snapshot_cannot_move(_, cluster):
    begin = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY"
    client = split_transaction(cluster, begin)
    for expected in ("40001", "5"):
        assert client.value("TABLE scratch") == expected
        for sql in ("ROLLBACK", begin, "SELECT 1"):
            client.value(sql)
    client.value("ROLLBACK")
    wait_for(lambda: "node1" not in served_by(cluster, client, 4), "its reads leave the primary again")
    assert len(client.ask(query("SELECT repeat('x', 1000) FROM generate_series(1, 500)"))) == 503


def clients_read_their_own_writes(_, cluster):
    writer, other, of_role, careless = (reader(cluster) for _ in range(4))
    of_role.value("SET read_your_writes = role")
    careless.value("SET pgquorum.read_your_writes = off")
    with paused_replay(cluster):
        writer.value("INSERT INTO items VALUES (42)")
        careless.value("INSERT INTO items VALUES (43)")
        seen = [client.value("SELECT count(*) FROM items WHERE n > 40") for client in
                (writer, of_role, cluster.client("node2", user="app"), other, careless)]
        assert seen == ["2", "2", "2", "0", "0"], seen
    wait_for(lambda: "node1" not in served_by(cluster, writer), "its reads leave the primary again")


def reads_never_go_back(_, cluster):
    cluster.sql("CREATE TABLE tags (name text PRIMARY KEY); GRANT ALL ON tags TO app")
    for commit in ("on", "off"):
        client = reader(cluster)
        with paused_replay(cluster):
            cluster.sql(f"SET LOCAL synchronous_commit = {commit}; INSERT INTO tags VALUES ('{commit}')")
            client.value(f"INSERT INTO tags VALUES ('{commit}') ON CONFLICT DO NOTHING")
            assert [client.value(f"SELECT name FROM tags WHERE name = '{commit}'") for _ in range(4)] == [commit] * 4
    client = reader(cluster)
    with paused_replay(cluster):
        cluster.sql("DELETE FROM tags")
        cluster.sql("SELECT pg_wal_replay_resume()", node="node2")
        wait_for(lambda: client.value("SELECT count(*) FROM tags") == "0", "one standby shows the change")
        assert {client.value("SELECT count(*) FROM tags") for _ in range(8)} == {"0"}


@contextlib.contextmanager
def frozen(*pids):
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        for pid in pids:
            os.kill(pid, signal.SIGCONT)


def the_primary_shows_what_a_standby_has_shown(_, cluster):
    client, moving, writer = reader(cluster), reader(cluster), cluster.client(direct=True)
    count = "SELECT count(*) FROM items WHERE n = -1"
    with contextlib.ExitStack() as until_thawed:
        with paused_replay(cluster):
            writer.send(query("SET synchronous_commit = remote_apply; INSERT INTO items VALUES (-1)"))
            wait_for(lambda: cluster.sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND pid = %s",
                                         (writer.pid,)), "the commit waits")
            until_thawed.enter_context(frozen(writer.pid))
        for node in cluster.standbys():
            wait_for(lambda n=node: cluster.value(count, node=n) == 1, "the commit is replayed")
        wait_for(lambda: client.value(count) == "1", "a standby shows the row")
        assert cluster.value(count) == 0
        wait_for(lambda: moving.value(f"BEGIN READ ONLY; {count}") == "1" or moving.value("END"), "a transaction has seen it")
        client.send(query(f"SHOW port; {count}"))
        moving.send(query("TABLE scratch"))
        wait_for(lambda: cluster.value("SELECT count(*) FROM pg_stat_activity WHERE pid IN %s AND wait_event = 'Extension'",
                                       ((client.pid, moving.pid),)) == 2, "both wait at the primary")
        moving.cancel()
        assert moving.read() == [("E", "57014"), ("Z", b"E")]
        moving.close()
    assert ("D", ("1",)) in client.read()


def a_parallel_dump_works_on_the_read_port(_, cluster):
    exporter = reader(cluster, read=True)
    snapshot = exporter.value("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT pg_export_snapshot()")
    for node in cluster.data_nodes() * 2:
        importer = cluster.client(node, read=True, user="app")
        importer.value("BEGIN ISOLATION LEVEL REPEATABLE READ")
        assert importer.value(f"SET TRANSACTION SNAPSHOT '{snapshot}'; {WHERE}") == exporter.value(WHERE)
        importer.close()
    exporter.close()
    run(bindir() / "pg_dump", "-Fd", "-j4", "--no-sync", "-n", "public", "-f", cluster.directory / "dump",
        cluster.router_url("node2", user="app", read=True))


def settings_keep_reads_on_the_primary(_, cluster):
    for setting in ("SESSION read_from_leader = true", "pgquorum.read_write_split = off", "pgquorum.router_pin = on"):
        client = reader(cluster)
        client.value(f"SET {setting}")
        assert served_by(cluster, client, 4) == {"node1": 4}, setting
        client.close()
    client = reader(cluster)
    for setting, value in (("query_routing", "primary"), ("read_from_followers", "off")):
        cluster.configure(**{setting: value})
        wait_for(lambda: served_by(cluster, client, 4) == {"node1": 4}, f"{setting} has its effect")
        cluster.configure(query_routing="read_write_split", read_from_followers=None)
    client = reader(cluster, options="-c pgquorum.read_your_writes=off")
    cluster.configure(router_max_lag="100ms")
    with paused_replay(cluster):
        cluster.sql("INSERT INTO items VALUES (1)")
        wait_for(lambda: served_by(cluster, client, 4) == {"node1": 4}, "lagging standbys get no reads")
    cluster.configure(router_max_lag=None)


def the_read_port_only_reads(_, cluster):
    client = reader(cluster, read=True)
    assert ("S", b"in_hot_standby\0on\0") in client.greeting
    assert {("S", b"in_hot_standby\0off\0"), ("S", b"default_transaction_read_only\0off\0")} \
        <= set(cluster.client(user="app").greeting)
    for node in ("node2", "node3"):
        cluster.sql("SELECT system.set_node_tag(%s, 'noloadbalance', 'true')", (node,))
    wait_for(lambda: served_by(cluster, client, 4) == {"node1": 4}, "the primary stands in")
    for sql in ("INSERT INTO items VALUES (1)", "BEGIN READ WRITE; CREATE TABLE more (); COMMIT", "SELECT lo_create(0)",
                "SET default_transaction_read_only = off; COMMIT; SELECT nextval('counter')"):
        assert client.value(sql) == "25006", sql
        client.value("ROLLBACK")
    for node in ("node2", "node3"):
        cluster.sql("SELECT system.set_node_tag(%s, 'noloadbalance', NULL)", (node,))


def modes_share_the_reads(_, cluster):
    def await_shares(shares):
        wait_for(lambda: served_by(cluster, client, sum(shares.values())) == shares, f"the shares are {shares}")
    admin, client = cluster.client(), reader(cluster)
    admin.value("ALTER NODE 'node2' SET WEIGHT 3")
    await_shares({"node2": 50, "node3": 50})
    cluster.configure(load_balance_mode="weighted")
    await_shares({"node2": 75, "node3": 25})
    cluster.configure(load_balance_mode="health_based", lb_min_health_score=0)  # the scores follow this machine's load
    wait_for(lambda: 70 <= served_by(cluster, client, 100)["node2"] <= 80, "the shares follow the weights")
    cluster.configure(min_health_score=99)
    with paused_replay(cluster):
        cluster.sql("INSERT INTO items VALUES (1)")
        await_shares({"node1": 10})
    cluster.configure(lb_min_health_score=None, load_balance_mode="least_connections")
    client, holder = reader(cluster), reader(cluster)
    (busy,) = served_by(cluster, holder, sql=f"BEGIN READ ONLY; {WHERE}")
    assert not {busy, "node1"} & set(served_by(cluster, client, 10))
    holder.close()
    admin.value("ALTER NODE 'node2' SET WEIGHT 0")
    await_shares({"node3": 10})
    assert [admin.value(f"ALTER NODE {rest}") for rest in ("'node2' SET WEIGHT 1001", "'node9' SET WEIGHT 1")] == ["22023"] * 2
    assert client.value("ALTER NODE 'node2' SET WEIGHT 1") == "42501"
    admin.ask(parse("", "ALTER NODE 'node2' SET WEIGHT 1"), bind(""), execute(), SYNC)
    cluster.configure(load_balance_mode=None)
    await_shares({"node2": 5, "node3": 5})


def policies_choose_the_nodes(_, cluster):
    admin = cluster.client()
    oltp = "CREATE WORKLOAD POLICY oltp_policy FOR WORKLOAD_TYPE = 'OLTP' ROUTE TO NODES ('node1', 'node3')"
    admin.value(oltp)
    admin.value("CREATE WORKLOAD POLICY olap_policy FOR WORKLOAD_TYPE = 'OLAP' ROUTE TO NODES ('node2')")
    assert cluster.sql("TABLE system.workload_policies") == [("olap_policy", "OLAP", ["node2"]),
                                                             ("oltp_policy", "OLTP", ["node1", "node3"])]
    assert admin.value(oltp) == "42710" and admin.value(oltp.replace("oltp_", "").replace("node3", "node9")) == "22023"
    cluster.configure(olap_cost_threshold=5)
    client = reader(cluster, ("node1", "node3"))
    costly = f"{WHERE} FROM generate_series(1, 1000) LIMIT 1 OFFSET 999"
    wait_for(lambda: served_by(cluster, client, 4, costly) == {"node2": 4}, "costly plans go to the OLAP node")
    client.value("SET pgquorum.workload = oltp")
    assert "node2" not in served_by(cluster, client, 4, costly)
    wait_for(lambda: set(served_by(cluster, client, 4, costly)) == {"node1", "node3"}, "both OLTP nodes serve")
    client.value("SET pgquorum.workload = olap")
    assert served_by(cluster, client, 4) == {"node2": 4}
    cluster.configure(service_placement="off")
    wait_for(lambda: set(served_by(cluster, client, 4)) == {"node2", "node3"}, "the policies are ignored")
    cluster.configure(service_placement="on")
    for name in ("oltp_policy", "olap_policy"):
        admin.value(f"DROP WORKLOAD POLICY {name}")
    assert admin.value("DROP WORKLOAD POLICY oltp_policy") == "42704"
    reader(cluster)


def views_and_metrics_count_by_node(_, cluster):
    client = reader(cluster, application_name="watched")
    client.value("BEGIN")
    assert cluster.sql("SELECT user_name, state, node_id FROM system.router_clients WHERE application_name = 'watched'",
                       node="node1") == [("app", "idle in transaction", "node1")]
    assert cluster.sql("SELECT role, write_transactions > 0 FROM system.router_stats WHERE read_transactions > 0 "
                       "OR role = 'primary' ORDER BY node_id", node="node1") == [("primary", True)] + [("standby", False)] * 2
    assert client.value("TABLE system.router_clients") == "42501"
    await_metrics(cluster.nodes["node1"], lambda m: m.value("router_up") == 1 and m.value("router_clients") >= 1
                  and m.value("router_queue_timeouts_total") == 0
                  and sum(value > 0 for value in m.values("router_transactions_total")) >= 3, "the router's metrics")


def a_dying_standby_costs_no_answer(_, cluster):
    for node, read in (("node2", False), ("node3", True)):
        cluster.await_routers()
        cluster.sql("SELECT system.set_node_weight(node_id, (node_id = %s)::int) FROM system.cluster_health", (node,))
        client = reader(cluster, (node,), read=read)
        client.send(query(f"SELECT 9, pg_sleep(CASE WHEN ({WHERE}) = '{cluster.nodes[node].port}' THEN 50 ELSE 0 END)"))
        wait_for(lambda n=node: cluster.sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'", node=n), "it sleeps")
        cluster.kill(node)
        assert [answer for answer in client.read() if answer[0] in "DE"] == [("D", ("9", ""))]
        cluster.start(node)


main(what_only_the_primary_can_do_runs_there_once, a_read_only_transaction_moves_to_the_primary, a_snapshot_cannot_move,
     a_split_transaction_keeps_its_portals_cancels_and_timeouts, the_end_of_a_transaction_moves_with_what_follows,
     clients_read_their_own_writes, reads_never_go_back, the_primary_shows_what_a_standby_has_shown,
     a_snapshot_that_was_left_behind_is_not_replaced, every_node_shows_that_a_client_works,
     a_parallel_dump_works_on_the_read_port,
     settings_keep_reads_on_the_primary, the_read_port_only_reads, modes_share_the_reads, policies_choose_the_nodes,
     views_and_metrics_count_by_node, a_dying_standby_costs_no_answer, shared=splitting)
