#!/usr/bin/python3
"""The servers know each routed client, and its state is its own on every backend. node1 is the primary."""
import random
import re

from pgquorum_tap import main, wait_for
from pgquorum_tap.protocol import SYNC, bind, close, execute, parse, query
from pgquorum_tap.routing import Routed

ENDED = [("E", "57P01"), ("", b"")]


def small_pool(test):
    cluster = test.cluster(Routed, own_roles=True, settings={"log_line_prefix": "%m [%p] %r "})
    cluster.sql("CREATE USER app; CREATE USER stranger")
    cluster.sql("CREATE DATABASE shop OWNER app TEMPLATE template0 ENCODING UTF8")
    cluster.configure(router_pool_size=2)
    return cluster


def app(cluster, node="node1", **options):
    return cluster.client(node, user="app", database="shop", **options)


def await_event(cluster, client, event):
    wait_for(lambda: cluster.sql("SELECT 1 FROM pg_stat_activity WHERE pid = %s AND wait_event = %s", (client.pid, event)), event)


def a_client_has_one_id_and_its_own_address(_, cluster):
    clients = [app(cluster, "node2", application_name=f"named{i}") for i in range(70)]
    own = ("SELECT concat_ws(' ', pid, client_port, inet_client_port(), application_name, state) FROM pg_stat_activity "
           "WHERE pid = pg_backend_pid() AND client_addr = inet_client_addr()")
    for i, client in enumerate(clients[:3]):
        port = client.socket.getsockname()[1]
        assert client.value(own) == f"{client.pid} {port} {port} named{i} active"
    assert client.value("SET jit_above_cost = 0; SELECT pg_backend_pid() FROM generate_series(1, 2)") == str(client.pid)
    client.value("SELECT 1 / 0")
    wait_for(lambda: f"({port}) ERROR:  division by zero" in cluster.log_since("node1"), "the log names the client")
    named = "SELECT pid FROM pg_stat_activity WHERE application_name LIKE 'named%' ORDER BY 1"
    for node in cluster.data_nodes():
        wait_for(lambda n=node: cluster.sql(named, node=n) == sorted((c.pid,) for c in clients), f"{node} lists each once")
    assert cluster.client(user="stranger").value("SELECT count(client_addr) FROM pg_stat_activity WHERE usename = 'app'") == "0"
    for client in clients:
        client.close()
    wait_for(lambda: not cluster.sql(named), "they are gone")


def locks_and_signals_use_that_id(_, cluster):
    holder, waiter, other = app(cluster), app(cluster, "node2"), app(cluster, "node3")
    holder.value("CREATE TABLE locked (n int)")
    holder.value("BEGIN; LOCK locked")
    for function, answer in (("cancel", [("E", "57014"), ("Z", b"I")]), ("terminate", ENDED)):
        waiter.send(query("INSERT INTO locked VALUES (1)"))
        await_event(cluster, waiter, "relation")
        assert cluster.sql("SELECT pid, pg_blocking_pids(pid) FROM pg_locks WHERE NOT granted") == [(waiter.pid, [holder.pid])]
        assert cluster.client(user="stranger").value(f"SELECT pg_{function}_backend({waiter.pid})") == "42501"
        assert other.value(f"SELECT pg_{function}_backend({waiter.pid}{', 30000' * (answer is ENDED)})") == "t"
        assert waiter.read() == answer
    assert holder.value("COMMIT; SELECT count(*) FROM locked") == "0"
    assert other.value(f"SELECT pg_cancel_backend({holder.pid})") == "t" and holder.value("SELECT 1") == "1"
    root = cluster.client()
    assert other.value(f"SELECT pg_terminate_backend({root.pid})") == "42501"
    wait_for(lambda: cluster.value("SELECT pg_terminate_backend(%s)", (holder.pid,), node="node3"), "a standby ends an idle one")
    assert holder.read() == ENDED
    assert other.ask(query("SELECT pg_terminate_backend(pg_backend_pid())"))[-2:] == ENDED


def a_role_can_be_locked_out(_, cluster):
    cluster.sql("CREATE USER clerk")
    clients = [cluster.client(node, user="clerk") for node in cluster.data_nodes() * 2]
    assert {client.value("SELECT 1") for client in clients} == {"1"}
    cluster.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'clerk'")
    assert all(client.read() == ENDED for client in clients)
    wait_for(lambda: not cluster.sql("SELECT 1 FROM pg_stat_activity WHERE usename = 'clerk'"), "it has no session", timeout=30)


def a_cancel_that_has_returned_hits_nothing_later(_, cluster):
    client = app(cluster, "node2")
    client.value("BEGIN")
    for node in ("node2", "node3") * 10:
        client.cancel((cluster.nodes[node].host, cluster.nodes[node].router_port))
        assert client.value("SELECT 1 FROM pg_sleep(0.02)") == "1"


def defaults_are_those_of_the_login(_, cluster):
    state = "SELECT concat_ws(' ', current_setting('search_path'), current_setting('work_mem'), current_setting('a.b', true))"
    cluster.sql("CREATE USER released; ALTER ROLE released SET work_mem = '7MB'")
    old = [cluster.client(user="released") for _ in range(2)]
    before = old[0].value(f"BEGIN; {state}")
    cluster.sql("ALTER ROLE released RESET ALL; ALTER ROLE released SET search_path = v2; ALTER ROLE released SET a.b = 1")
    seen = [before, old[1].value(state), old[1].value(f"RESET ALL; {state}")]
    assert seen == [cluster.value("SHOW search_path") + " 7MB"] * 3, seen
    assert cluster.client(user="released").value(state) == "v2 4MB 1"


def sequence_values_are_those_of_a_direct_session(_, cluster):
    statements = ("SELECT nextval('plain')", "SELECT nextval('cached')", "SELECT currval('plain')", "SELECT currval('cached')",
                  "INSERT INTO numbered DEFAULT VALUES", "SELECT currval('numbered_id_seq')", "SELECT setval('plain', 50)",
                  "SELECT setval('cached', 900)", "SELECT setval('cached', 7, false)", "TRUNCATE numbered RESTART IDENTITY",
                  "ALTER SEQUENCE cached RESTART", "SELECT 1 / 0", "DISCARD SEQUENCES") + ("SELECT lastval()",) * 4
    sides = []
    for schema in ("direct", "routed"):
        sides.append([app(cluster, direct=schema == "direct", options=f"-c search_path={schema}") for _ in range(4)])
        sides[-1][0].value(f"CREATE SCHEMA {schema}; CREATE SEQUENCE plain START 100; CREATE SEQUENCE cached CACHE 5 START 500;"
                           "CREATE TABLE numbered (id int GENERATED ALWAYS AS IDENTITY)")
    rng, history = random.Random(1), []
    for _ in range(600):
        history.append((rng.randrange(4), ";".join(rng.choices(statements, k=rng.choice((1, 1, 3))))))
        direct, routed = (side[history[-1][0]].ask(query(history[-1][1])) for side in sides)
        assert direct == routed, (history[-12:], direct, routed)


def cached_plans_have_their_clients_settings(_, cluster):
    app(cluster).value("""CREATE SCHEMA a CREATE TABLE t (n int); CREATE SCHEMA b CREATE TABLE t (n numeric);
        SET check_function_bodies = off;
        CREATE FUNCTION hour() RETURNS int LANGUAGE plpgsql AS $$
          BEGIN RETURN extract(hour FROM '2020-01-01 12:00'::timestamptz AT TIME ZONE 'UTC'); END $$;
        CREATE FUNCTION in_tokyo() RETURNS int LANGUAGE sql SET TimeZone = 'Asia/Tokyo' AS 'SELECT hour()';
        CREATE FUNCTION half() RETURNS text LANGUAGE plpgsql AS $$ DECLARE x t.n%TYPE = 1.5; BEGIN RETURN x; END $$;
        CREATE FUNCTION claimed() RETURNS text IMMUTABLE LANGUAGE sql AS $$ SELECT current_setting('app.tenant') $$;
        CREATE FUNCTION tenant() RETURNS text LANGUAGE plpgsql AS 'BEGIN RETURN claimed(); END'""")
    cases = (("", "SELECT in_tokyo()", "3"), ("", "SELECT hour()", "12"), ("SET TimeZone = 'Etc/GMT+1'", "SELECT hour()", "13"),
             ("", "SELECT hour()", "12"), ("", "SELECT set_config('TimeZone', 'Etc/GMT+2', true); SELECT hour()", "14"),
             ("SET search_path = a", "SELECT public.half()", "2"), ("", "SET LOCAL search_path = b; SELECT public.half()", "1.5"),
             ("SET app.tenant = 1", "SELECT tenant()", "1"), ("SET app.tenant = 2", "SELECT tenant()", "2"),
             ("", "SET LOCAL app.tenant = 3; SELECT tenant()", "3"), ("", "SET LOCAL app.tenant = 4; SELECT tenant()", "4"))
    clients = [app(cluster, options="-c TimeZone=UTC") for _ in cases]
    for client, (setting, _, _) in zip(clients, cases):
        client.value(setting)
    for client, (_, sql, expected) in list(zip(clients, cases)) * 2:
        assert client.value(sql) == expected, sql


def statements_are_the_clients_own(_, cluster):
    first, second = app(cluster), app(cluster)
    listing = "SELECT string_agg(concat(name, parameter_types, from_sql), ' ') FROM pg_prepared_statements"
    first.value(f"CREATE TABLE amounts (n int); CREATE VIEW listed AS {listing}")
    first.ask(parse("add", "INSERT INTO amounts VALUES ($1)"), SYNC)
    second.value("ALTER TABLE amounts ALTER n TYPE bigint")
    assert second.value("TABLE listed") is None and second.value("EXECUTE add(1)") == second.value("DEALLOCATE add") == "26000"
    second.ask(parse("add", "INSERT INTO amounts VALUES ($1)"), SYNC)
    assert "E" not in dict(first.ask(bind("add", "1"), execute(), SYNC))
    for request in (parse("add", "SELECT 1"), bind("add")):
        assert first.ask(request, SYNC)[0][0] == "E" and b'statement "add"' in first.last_report
    assert first.value("PREPARE add AS SELECT 1") == "42P05"
    assert first.value("EXECUTE add(2); SELECT sum(n) FROM amounts") == "3"
    assert [client.value("TABLE listed") for client in (first, second)] == ["add{integer}f", "add{bigint}f"]
    first.ask(close("add"), SYNC)
    assert first.value("EXECUTE add(2)") == "26000"
    name = "n" * 70
    first.send(parse(name, "SELECT 1"), SYNC, query(f"SELECT 1; DEALLOCATE {name}"), parse(name, "SELECT length('é')"), SYNC)
    assert "E" not in dict(first.read() + first.read() + first.read())
    first.value("SET client_encoding = LATIN1")
    second.value("DEALLOCATE ALL")
    assert ("D", ("2",)) not in first.ask(bind(name), execute(), SYNC)


def sql_and_the_protocol_share_their_names(_, cluster):
    requests = (parse("empty", "") + SYNC, query("EXECUTE empty"), query("PREPARE taken AS SELECT 1"),
                parse("taken", "SELECT 2") + SYNC, parse("free", "SELECT 3") + bind("free") + execute() + SYNC,
                bind("taken") + execute() + SYNC, query("DEALLOCATE ALL"))
    direct, routed = app(cluster, direct=True), app(cluster)
    for request in requests:
        assert routed.ask(request) == direct.ask(request), request


def a_literal_keeps_its_text_and_has_no_other_clients_time(_, cluster):
    first, second = (app(cluster, options="-c escape_string_warning=off") for _ in range(2))
    for test in ("= 'now'", "= $q$now$q$", "= ANY ('{now}')", "<@ tstzrange '[now,now]'"):
        first.value(f"CREATE OR REPLACE FUNCTION frozen() RETURNS bool LANGUAGE plpgsql AS $$ BEGIN RETURN now() {test}; END $$")
        assert [client.value("SELECT frozen()") for client in (first, second)] == ["t", "t"], test
    first.ask(parse("escape", r"SELECT length('\n')"), SYNC)
    first.value("SET standard_conforming_strings = off")
    second.value("DEALLOCATE ALL")
    assert first.ask(bind("escape"), execute(), SYNC)[0] == ("E", "0A000")


def a_word_of_time_in_plain_data_leaves_the_plans(_, cluster):
    first, second = app(cluster), app(cluster)
    first.value("""CREATE FUNCTION folded() RETURNS float8 IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN random(); END';
                   CREATE FUNCTION plan_id() RETURNS float8 LANGUAGE plpgsql AS 'BEGIN RETURN folded(); END'""")
    ask = "SELECT plan_id() || ' see you tomorrow'"
    second.value(ask)
    assert first.value(ask) == second.value(ask)


def temp_buffers_are_fixed_only_by_the_clients_own_tables(_, cluster):
    first, second = (app(cluster, options="-c temp_buffers=100") for _ in range(2))
    fill = "CREATE TEMP TABLE t ON COMMIT DROP AS SELECT generate_series(1, 50000) n"
    first.value(fill)
    assert first.value("SET temp_buffers = 400") == "22023"
    plan = second.value(f"SET temp_buffers = 400; {fill}; EXPLAIN (ANALYZE, BUFFERS, FORMAT YAML) TABLE t")
    assert re.search(r"Local Hit Blocks: 2\d\d\s+Local Read Blocks: 0", plan), plan
    assert second.value(f"{fill}; SELECT sum(n) FROM t") == "1250025000"


def a_privileged_default_does_not_change_under_a_client(_, cluster):
    cluster.sql("CREATE USER loader; ALTER ROLE loader SET session_replication_role = replica")
    client, *holders = (cluster.client(user="loader") for _ in range(3))
    for change, answer in (("SET log_statement = ddl", "replica"), ("RESET session_replication_role", "55000")):
        cluster.sql(f"ALTER ROLE loader {change}")
        holders[answer == "replica"].value("SET pgquorum.router_pin = on")  # takes the pool's only backend
        assert client.value("SHOW session_replication_role") == answer


def a_replication_origin_stays_with_its_client(_, cluster):
    cluster.sql("SELECT pg_replication_origin_create('import')")
    job, other = cluster.client(), cluster.client()
    job.value("SELECT pg_replication_origin_session_setup('import')")
    assert [client.value("SELECT pg_replication_origin_session_is_setup()") for client in (other, job)] == ["f", "t"]


def a_lock_taken_in_a_lost_transaction_ends_its_client(_, cluster):
    job, plain = app(cluster, "node3"), app(cluster, "node3")
    job.value("BEGIN; SELECT pg_advisory_lock(42)")
    plain.value("BEGIN; SELECT pg_advisory_xact_lock(43)")
    loader = app(cluster, "node2")
    loader.value(";".join(f"CREATE SEQUENCE s{i}; SELECT nextval('s{i}')" for i in range(100)))
    loader.value("BEGIN;" + "SELECT nextval('s0');" * 1000 + "SELECT setval('s1', 7)")
    cluster.kill("node1")
    assert job.read() == ENDED and loader.value("SELECT 1") == "40001"
    assert loader.value("ROLLBACK; SELECT concat_ws(' ', lastval(), currval('s1'), currval('s2'))") == "1001 7 1"
    assert plain.value("SELECT 1") == "40001" and plain.value("ROLLBACK; SELECT pg_backend_pid()") == str(plain.pid)


main(a_client_has_one_id_and_its_own_address, locks_and_signals_use_that_id, a_cancel_that_has_returned_hits_nothing_later,
     defaults_are_those_of_the_login, sequence_values_are_those_of_a_direct_session, cached_plans_have_their_clients_settings,
     statements_are_the_clients_own, a_replication_origin_stays_with_its_client, a_role_can_be_locked_out,
     a_literal_keeps_its_text_and_has_no_other_clients_time, temp_buffers_are_fixed_only_by_the_clients_own_tables,
     a_privileged_default_does_not_change_under_a_client, a_word_of_time_in_plain_data_leaves_the_plans,
     sql_and_the_protocol_share_their_names, a_lock_taken_in_a_lost_transaction_ends_its_client, shared=small_pool)
