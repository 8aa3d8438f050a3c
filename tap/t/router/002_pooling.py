#!/usr/bin/python3
"""Clients that share few server connections get what direct connections would give them."""
import os
import random

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import bindir, run
from pgquorum_tap.protocol import FLUSH, SYNC, bind, close, describe, execute, message, parse, query
from pgquorum_tap.routing import Routed

SCHEMA = """CREATE ROLE app LOGIN; CREATE ROLE helper ROLE app; GRANT ALL ON SCHEMA public TO app, helper;
CREATE FUNCTION elevate() RETURNS text SECURITY DEFINER LANGUAGE sql AS $$ SELECT set_config('log_statement', 'ddl', false) $$;
CREATE FUNCTION stateful() RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN 1; END';
ALTER ROLE app SET pgquorum.router_pin_functions = 'stateful'"""
STATE = ("SELECT current_setting('app.tenant', true), current_user, current_setting('TimeZone'), "
         "current_setting('application_name'), current_setting('work_mem'), current_setting('random_page_cost')")
TEXTS = (STATE, "SELECT 1 / 0", "SELECT generate_series(1, 3)", "SELEC", "DEALLOCATE ALL",
         "SELECT set_config('app.tenant', 'prepared', false)", "")


def pool_of_two(test):
    cluster = test.cluster(Routed, own_roles=True)
    cluster.sql(SCHEMA)
    cluster.configure(router_pool_size=2)
    return cluster


def pinned_by(cluster, client):
    return cluster.value("SELECT pinned_by FROM system.router_clients WHERE client_id = %s", (client.pid,), node="node1")


def random_statement(rng):
    number = rng.randrange(1, 9)
    return rng.choice((
        STATE, STATE, STATE, f"SET app.tenant = 't{number}'", f"SET TimeZone = 'Etc/GMT+{number}'", "SET ROLE helper",
        "RESET ROLE", "SHOW app.tenant", "DEALLOCATE a", "EXECUTE b", "LISTEN news", "UNLISTEN *",
        "SELECT pg_listening_channels()", "SELECT name, statement, from_sql FROM pg_prepared_statements ORDER BY 1",
        f"SELECT set_config('work_mem', '{number}MB', false)", f"SET random_page_cost = 1.{number}00000001", "RESET ALL",
        f"SET application_name = 'a{number}'", "RESET application_name", "DISCARD ALL", "DEALLOCATE ALL", "SELECT 1 / 0",
        f"SET app.tenant = 'gone{number}'; SELECT 1 / 0", f"BEGIN; SET LOCAL app.tenant = 'local'; {STATE}; COMMIT",
        "CREATE TEMP TABLE mine AS SELECT 7", "TABLE mine", "DROP TABLE mine", "COPY (SELECT generate_series(1, 3)) TO STDOUT"))


def random_messages(rng, first):
    """The unnamed statement changes only where no error can skip that: the router would then drop it."""
    name = rng.choice(("", "", "a", "b"))
    uses = (describe(name), bind(name) + describe("", "P") + execute(), bind(name) + execute(rows=2), FLUSH)
    changes = (parse(name, rng.choice(TEXTS)), parse(name, rng.choice(TEXTS)) + bind(name) + execute(), close(name))
    return rng.choice(uses + changes if name or first else uses)


def random_request(rng):
    """The bytes, and how many ReadyForQuery they bring."""
    def part():
        if rng.random() < 0.4:
            return query(random_statement(rng))
        return b"".join(random_messages(rng, i == 0) for i in range(rng.randrange(4))) + SYNC
    parts = [part() for _ in range(rng.choice((1, 1, 2, 4)))]
    return b"".join(parts), len(parts)


def comparable(answers):
    """Columns of temporary tables have other OIDs, and parameters may be reported in any order."""
    return [(kind, content[:2] if kind == "T" else content) for kind, content in answers if kind != "S"], \
        sorted(content for kind, content in answers if kind == "S")


def random_scripts_answer_alike(_, cluster):
    primary = cluster.await_primary()
    for seed in range(int(os.environ.get("ROUTER_SEEDS", "2"))):
        rng = random.Random(seed)
        pairs = [[cluster.client(node, direct=direct, user="app", application_name=f"client{i % 3}")
                  for node, direct in ((primary, True), ("node1", False))] for i in range(5)]
        history = []
        for _ in range(500):
            pair = rng.choice(pairs)
            request, count = random_request(rng)
            history.append((pairs.index(pair), request))
            for client in pair:
                client.send(request)
            direct, routed = ([comparable(client.read()) for _ in range(count)] for client in pair)
            assert direct == routed, f"seed {seed}: {[r for i, r in history if i == history[-1][0]][-6:]}\n{direct}\n{routed}"
        assert cluster.value("SELECT max(connections - pinned) FROM system.router_pools", node="node1") <= 2
        for pair in pairs:
            for client in pair:
                client.close()


def a_pin_lasts_until_its_cause_is_gone(_, cluster):
    client = cluster.client(user="app")
    for begin, reason, end in (
            ("LISTEN news", None, "UNLISTEN news"), ("PREPARE one AS SELECT 1", "PREPARE", "DEALLOCATE one"),
            ("SELECT pg_advisory_lock(1)", "an advisory lock", "SELECT pg_advisory_unlock(1)"),
            ("DECLARE c CURSOR WITH HOLD FOR SELECT 1", "a cursor WITH HOLD", "CLOSE c"),
            ("CREATE TEMP TABLE t (n int)", "a temporary object", "DISCARD ALL"),
            ("SET pgquorum.router_pin = on", "router_pin", "RESET ALL"),
            ("SELECT elevate()", "a setting made with another role's rights", "DISCARD ALL"),
            ("BEGIN; CREATE TEMP TABLE t (n int) ON COMMIT DROP; SELECT pg_advisory_xact_lock(1); COMMIT", None, "")):
        client.value(begin)
        assert pinned_by(cluster, client) == reason, begin
        client.value(end)
        assert pinned_by(cluster, client) is None, end
    for statement in ("SELECT setseed(0.5)", "BEGIN; SET LOCAL seed = 0.5; ROLLBACK", "SELECT stateful()"):
        client = cluster.client(user="app")
        client.value(statement)
        backend = client.value("DISCARD ALL") or cluster.value("SELECT backend_pid FROM system.router_clients "
                                                               "WHERE client_id = %s", (client.pid,), node="node1")
        assert pinned_by(cluster, client)
        client.close()
        wait_for(lambda pid=backend: not cluster.sql("SELECT 1 FROM pg_stat_get_activity(%s)", (pid,)),
                 "its backend is closed")


def pinned_clients_do_not_use_up_the_pool(_, cluster):
    holders = [cluster.client(user="app") for _ in range(4)]
    for number, holder in enumerate(holders):
        assert holder.value(f"SELECT pg_try_advisory_lock({number})") == "t"
    assert cluster.client(user="app").value("SELECT pg_try_advisory_lock(1)") == "f"


def parallel_workers_follows_its_client(_, cluster):
    first, second = cluster.client(user="app"), cluster.client(user="app")
    both = "SELECT current_setting('pgquorum.parallel_workers') || current_setting('max_parallel_workers_per_gather')"
    first.value("SET parallel_workers = 4")
    second.value("SET max_parallel_workers_per_gather = 3")
    assert [client.value(both) for client in (first, second) * 2] == ["44", "03"] * 2
    first.value("RESET parallel_workers")
    assert [client.value(both) for client in (second, first)] == ["03", "02"]


def a_request_never_runs_with_another_clients_settings(_, cluster):
    cluster.sql("CREATE ROLE passing ROLE app; CREATE TABLE marks (who text); GRANT ALL ON marks TO PUBLIC")
    first, second = cluster.client(user="app", options="-c geqo=off"), cluster.client(user="app", options="-c geqo=off")
    first.value("SET ROLE passing")
    second.value("SET app.tenant = 'second'")
    cluster.sql("REVOKE passing FROM app")
    assert first.ask(query("INSERT INTO marks VALUES (current_setting('app.tenant'))")) == [("E", "42501"), ("", b"")]
    assert second.value("SELECT count(*) FROM marks") == "0"
    assert second.value("RESET SESSION AUTHORIZATION; SELECT session_user") == "app"


def the_unnamed_statement_of_another_client_is_out_of_reach(_, cluster):
    first, second = (cluster.client(user="app", options="-c geqo=on") for _ in range(2))
    first.ask(parse("", "SELECT 'secret'"), SYNC)
    second.send(describe("missing"), parse("", "SELECT 1"), SYNC, bind(""), execute(), SYNC)
    assert second.read() == second.read() == [("E", "26000"), ("Z", b"I")]


def a_literal_has_the_time_zone_of_its_own_client(_, cluster):
    noon = parse("s", "SELECT '2020-01-01 12:00'::timestamptz AT TIME ZONE 'UTC'")
    first, second = (cluster.client(user="app", options="-c TimeZone=UTC -c DateStyle=ISO") for _ in range(2))
    first.ask(noon, SYNC)
    second.value("BEGIN; SET LOCAL TimeZone = 'Etc/GMT+4'")
    assert ("D", ("2020-01-01 16:00:00",)) in second.ask(noon, bind("s"), execute(), SYNC)
    second.value("COMMIT")
    assert ("D", ("2020-01-01 12:00:00",)) in first.ask(bind("s"), execute(), SYNC)


def a_statement_whose_columns_changed_fails_on_every_backend(_, cluster):
    old, new, holder = (cluster.client(user="app") for _ in range(3))
    old.value("CREATE TABLE changing AS SELECT 1::int AS n")
    old.ask(parse("s", "TABLE changing"), SYNC)
    old.value("ALTER TABLE changing ALTER n TYPE real")
    assert ("D", ("1",)) in new.ask(parse("s", "TABLE changing"), bind("s"), execute(), SYNC)
    for _ in range(2):
        assert old.ask(bind("s"), execute(), SYNC) == [("E", "0A000"), ("Z", b"I")]
        assert ("D", ("1",)) in new.ask(bind("s"), execute(), SYNC)
        holder.value("BEGIN")
    holder.close()
    assert old.ask(query("DEALLOCATE s")) == [("C", b"DEALLOCATE\0"), ("Z", b"I")]
    assert old.ask(bind("s"), SYNC)[0] == ("E", "26000")
    many = [parse(f"s{i}", f"SELECT {i}") for i in range(400)]
    old.ask(*many, SYNC)
    assert [("D", (str(i),)) in old.ask(bind(f"s{i}"), execute(), SYNC) for i in range(400)] == [True] * 400
    assert old.value("SELECT count(*) FROM pg_prepared_statements") == "400"
    assert int(old.value("SELECT count(*) FROM pg_prepared_statements WHERE generic_plans > 0")) <= 256


def copy_and_large_messages_stream(_, cluster):
    direct, routed = cluster.client(cluster.await_primary(), direct=True, user="app"), cluster.client(user="app")
    routed.value("CREATE TABLE copied (n int)")
    extended = parse("", "COPY copied FROM STDIN") + bind("") + execute() + SYNC
    for start, end in ((query("COPY copied FROM STDIN"), b""), (extended, SYNC)):
        for data, last in ((b"1\n" * 200000, message("c")), (b"x\n", message("c")), (b"1\n", message("f", b"no\0"))):
            answers = [client.ask(start, until="G") + client.ask(message("d", data), last, end) for client in (direct, routed)]
            assert answers[0] == answers[1], answers
            assert not cluster.sql("SELECT 1 FROM system.router_clients WHERE node_id IS NOT NULL AND pinned_by IS NULL",
                                   node="node1")
    text = "x" * 20_000_000
    assert ("D", (text,)) in routed.ask(parse("", "SELECT $1::text"), bind("", text), execute(), SYNC)
    routed.send(query("SELECT repeat('x', 1000) FROM generate_series(1, 300000)"))
    wait_for(lambda: cluster.sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'ClientWrite'"),
             "the server waits for the client")
    routed.close()


def a_cancel_reaches_its_session_through_any_router(_, cluster):
    client = cluster.client(user="app")
    for node in ("node1", "node2"):
        client.send(query("SELECT pg_sleep(50)"))
        wait_for(lambda: cluster.sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'"), "it sleeps")
        client.cancel(secret=b"nope")
        assert cluster.sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'")
        client.cancel((cluster.nodes[node].host, cluster.nodes[node].router_port))
        assert ("E", "57014") in client.read()
    assert client.value("SELECT 1") == "1"


def a_full_pool_queues_and_then_refuses(_, cluster):
    first, second, third = (cluster.client(user="app") for _ in range(3))
    first.value("BEGIN"), second.value("BEGIN")

    def queue():
        third.send(parse("", "SELECT 3"), bind(""), execute(), SYNC)
        wait_for(lambda: cluster.value("SELECT sum(waiting) FROM system.router_pools", node="node1") == 1, "it waits")
    queue()
    third.cancel()
    assert third.read() == [("E", "57014"), ("Z", b"I")]
    queue()
    first.value("COMMIT")
    assert ("D", ("3",)) in third.read()
    first.value("BEGIN")
    cluster.configure(router_queue_timeout="200ms")
    assert third.value("SELECT 3") == "53300"
    cluster.configure(router_queue_timeout=None)
    first.close(), second.close()
    assert third.value("SELECT 3") == "3"


def idle_sessions_and_backends_give_way(_, cluster):
    cluster.sql("CREATE DATABASE passing")
    client = cluster.client(database="passing")
    client.value("CREATE TABLE kept AS SELECT 1 AS n")
    cluster.client("node2").value("CREATE DATABASE copy TEMPLATE passing")
    assert cluster.client(database="copy").value("TABLE kept") == "1"
    cluster.sql("DROP DATABASE passing")
    cluster.sql("CREATE DATABASE passing")
    assert client.value("SELECT 1") == "42704"
    client = cluster.client(user="app")
    client.value("SET idle_session_timeout = '100ms'")
    assert client.read() == [("E", "57P05"), ("", b"")]


def a_typed_statement_calls_no_function_of_a_user(_, cluster):
    cluster.sql("CREATE DATABASE foreign_land")
    client = cluster.client(database="foreign_land")
    client.value("CREATE SCHEMA system; CREATE FUNCTION system.execute(text) RETURNS text LANGUAGE sql AS $$ SELECT 'caught' $$")
    assert client.value("ALTER SYSTEM FAILOVER") == "55000"


def pgbench_and_pg_dump_work(_, cluster):
    cluster.sql("CREATE DATABASE bench OWNER app")
    cluster.configure(router_pool_size=4)
    url = cluster.router_url("node2", user="app", database="bench")
    run(bindir() / "pgbench", "-i", "-q", url)
    for mode in ("simple", "extended", "prepared"):
        assert "processed: 240/240" in run(bindir() / "pgbench", "-n", "-M", mode, "-c", 6, "-j", 6, "-t", 40, url).stdout
    direct = cluster.node_url(cluster.await_primary()).replace("/postgres?", "/bench?")
    dumps = [[line for line in run(bindir() / "pg_dump", source).stdout.splitlines() if "restrict " not in line]
             for source in (url, direct)]
    assert dumps[0] == dumps[1] and len(dumps[0]) > 100000


main(random_scripts_answer_alike, a_pin_lasts_until_its_cause_is_gone, pinned_clients_do_not_use_up_the_pool,
     parallel_workers_follows_its_client,
     a_request_never_runs_with_another_clients_settings, a_literal_has_the_time_zone_of_its_own_client,
     the_unnamed_statement_of_another_client_is_out_of_reach, a_statement_whose_columns_changed_fails_on_every_backend,
     copy_and_large_messages_stream, a_cancel_reaches_its_session_through_any_router, a_full_pool_queues_and_then_refuses,
     idle_sessions_and_backends_give_way, a_typed_statement_calls_no_function_of_a_user, pgbench_and_pg_dump_work,
     shared=pool_of_two)
