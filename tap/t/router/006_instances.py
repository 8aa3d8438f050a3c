#!/usr/bin/python3
"""With query_routing = all_instances, writes spread over the fusion instances, and the rest goes to the primary."""
import concurrent.futures
import threading

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import bindir, pgquorum, run
from pgquorum_tap.instances import RoutedInstances
from pgquorum_tap.outcomes import extended
from pgquorum_tap.protocol import query

SCHEMA = """CREATE TABLE shared (id serial, port text DEFAULT current_setting('port')); CREATE TABLE plain (n int) USING heap;
CREATE FUNCTION quiet_insert() RETURNS int LANGUAGE plpgsql AS $$
  BEGIN INSERT INTO plain VALUES (0); RETURN 1; EXCEPTION WHEN OTHERS THEN RETURN 0; END $$"""
INSERT = "INSERT INTO shared DEFAULT VALUES"


def all_instances(test):
    cluster = test.cluster(RoutedInstances, settings={"default_table_access_method": "fusion"})
    cluster.sql(SCHEMA)
    for value, routing in (("off", "primary"), ("on", "all_instances")):
        cluster.sql(f"ALTER SYSTEM SET connection_load_balancing = {value}")
        assert [cluster.value(f"SHOW {name}") for name in ("connection_load_balancing", "query_routing")] == [value, routing]
    cluster.configure(query_routing="all_instances")
    return cluster


def writer(cluster, nodes, router="node1"):
    for node in cluster.nodes:
        cluster.sql("SELECT system.set_node_weight(%s, %s)", (node, int(node in nodes)))
    cluster.await_told()
    client = cluster.client(router)
    client.value("SET read_your_writes = off")
    cluster.await_caught_up()
    wait_for(lambda: {cluster.node_of_port(client.value(f"{INSERT} RETURNING port")) for _ in range(6)} == set(nodes),
             f"{nodes} write")
    return client


def begin_on(cluster, client, node):
    wait_for(lambda: cluster.node_of_port(client.value("BEGIN; SHOW port")) == node or client.value("END"), f"{node} begins")


def count(cluster, table):
    return cluster.value(f"SELECT count(*) FROM {table}")


def affinity(cluster, client, router="node1"):
    return cluster.value("SELECT affinity FROM system.router_clients WHERE client_id = %s", (client.pid,), node=router)


def set_affinity(cluster, value):
    for node in cluster.nodes:
        cluster.sql(f"ALTER SYSTEM SET pgquorum.fusion_affinity = {value}", node=node)
        cluster.sql("SELECT pg_reload_conf()", node=node)
        wait_for(lambda n=node: cluster.value("SHOW pgquorum.fusion_affinity", node=n) == value, "the reload")


def unmodified_pgbench_uses_every_instance(_, cluster):
    url = cluster.router_url("node2", user=cluster.owner_role)
    run(bindir() / "pgbench", "-i", "-q", "-I", "dtgvp", url)
    writer(cluster, cluster.nodes)

    def least_share(*options):
        ask = "SELECT write_transactions FROM system.router_stats ORDER BY node_id"
        before = cluster.sql(ask, node="node2")
        assert "processed: 300/300" in run(bindir() / "pgbench", "-n", "-M", "prepared", "-c3", "-t100", *options, url).stdout
        return min(now - earlier for (now,), (earlier,) in zip(cluster.sql(ask, node="node2"), before))
    set_affinity(cluster, "off")  # its one branch is hot
    assert least_share() > 30
    set_affinity(cluster, "on")
    assert cluster.value("SELECT sum(delta) = (SELECT sum(bbalance) FROM pgbench_branches) FROM pgbench_history")
    assert least_share("--builtin=simple-update") > 30
    assert count(cluster, "pgbench_history") == 600


def the_rest_goes_to_the_primary_once(_, cluster):
    for requests, plain, shared in (
            (["CREATE TABLE more ()"], 0, 0), (["SELECT quiet_insert()"], 1, 0),
            ([f"{INSERT}; SELECT pg_current_xact_id()"], 0, 1), (["SELECT pg_current_wal_lsn()"], 0, 0),
            (["BEGIN", "INSERT INTO plain VALUES (1)", "COMMIT"], 1, 0),
            (["BEGIN ISOLATION LEVEL SERIALIZABLE", INSERT, "COMMIT"], 0, 1),
            (["SELECT pg_advisory_lock(1)", "BEGIN", "SELECT 1", "DROP TABLE more", "COMMIT", "SELECT pg_advisory_unlock(1)"], 0,
             0)):
        client = writer(cluster, ["node2"])  # one that has run DDL stays on the primary
        before = count(cluster, "plain"), count(cluster, "shared")
        assert not [answer for sql in requests for answer in client.ask(query(sql)) if answer[0] == "E"], requests
        assert (count(cluster, "plain"), count(cluster, "shared")) == (before[0] + plain, before[1] + shared), requests


def a_transaction_that_has_only_read_moves_unseen(_, cluster):
    cluster.sql("""CREATE FUNCTION undone() RETURNS void LANGUAGE plpgsql SET work_mem = '8MB' AS $$
                     BEGIN PERFORM set_config('work_mem', '9MB', true); END $$""")
    state = "SELECT concat_ws(' ', now(), current_setting('app.tenant'), current_setting('work_mem'), lastval())"
    client = writer(cluster, ["node2"])
    for steps, where in (
            ([], "node2"),
            (["SELECT nextval('shared_id_seq')", "SET CONSTRAINTS ALL DEFERRED", "DO 'BEGIN PERFORM 1; END'"], "node2"),
            (["UPDATE shared SET port = '' WHERE id < 0"], "node2"),
            (["SELECT set_config('app.tenant', 'it''s', true)", "SAVEPOINT a", "SET work_mem = '7MB'"], "node2"),
            (["SAVEPOINT a", "SELECT set_config('app.tenant', '8', true)", "ROLLBACK TO a"], "node2"),
            (["SAVEPOINT a", "SET work_mem = '8MB'", "SELECT 1 / 0", "ROLLBACK TO a"], "node1"), (["SELECT undone()"], "node1"),
            (["DECLARE c CURSOR FOR TABLE shared"], "node1"), (["LOCK shared IN ROW SHARE MODE"], "node1"),
            (["SELECT pg_advisory_xact_lock(1)"], "node1")):
        begin_on(cluster, client, "node2")
        for sql in ("SET LOCAL app.tenant = 7", *steps):
            assert client.value(sql) != "40001", sql
        assert cluster.node_of_port(client.value("SHOW port")) == where, steps
        before, rows = client.value(state), count(cluster, "plain")
        assert client.value("INSERT INTO plain VALUES (1) RETURNING n") == "1", steps
        assert client.value(f"{state}; COMMIT") == before and count(cluster, "plain") == rows + 1, steps


def a_setting_from_before_the_begin_of_a_batch_moves(_, cluster):
    client = writer(cluster, ["node2"])
    batch = extended("SELECT set_config('app.tenant', '7', true)", "BEGIN")
    wait_for(lambda: client.ask(batch) and (cluster.node_of_port(client.value("SHOW port")) == "node2" or client.value("END")),
             "node2 begins")
    assert client.value("INSERT INTO plain VALUES (1) RETURNING current_setting('app.tenant', true); END") == "7"


def a_write_a_row_lock_or_a_snapshot_is_not_left_behind(_, cluster):
    client = writer(cluster, ["node2"])
    for sql in (INSERT, f"DO 'BEGIN {INSERT}; END'", "SELECT 1 FROM shared LIMIT 1 FOR UPDATE",
                "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT 1"):
        begin_on(cluster, client, "node2")
        client.value(sql)
        assert [client.value(sql) for sql in ("INSERT INTO plain VALUES (1)", "ROLLBACK")] == ["40001", None], sql


def a_transaction_that_has_written_notifies_locks_and_sets_a_sequence(_, cluster):
    cluster.sql("CREATE SEQUENCE placed")
    client, listener = writer(cluster, ["node2"]), cluster.routed()
    listener.cursor().execute("LISTEN jobs")
    begin_on(cluster, client, "node2")
    drawn = client.value(f"{INSERT} RETURNING id")
    assert [client.value(sql) for sql in ("NOTIFY jobs", "LOCK shared", "SELECT setval('placed', 7)", "COMMIT")] == \
        [None, None, "7", None]
    assert client.value("SELECT currval('placed') || ' ' || lastval()") == f"7 {drawn}"
    wait_for(lambda: listener.poll() or listener.notifies, "the notification")
    assert [str(heard.pid) for heard in listener.notifies] == [client.value("SELECT pg_backend_pid()")]
    listener.close()


def a_listen_and_a_lock_that_need_the_primary_move_unseen(_, cluster):
    cluster.sql("CREATE VIEW shown AS TABLE shared")
    for sql in ("LOCK plain", "LOCK shown IN SHARE MODE", "LOCK shared, plain", "LISTEN moved"):
        client = writer(cluster, ["node2"])
        begin_on(cluster, client, "node2")
        client.value("SELECT count(*) FROM shared")
        assert [client.value(sql), cluster.node_of_port(client.value("SHOW port; COMMIT"))] == [None, "node1"], sql
    assert client.value("SELECT pg_listening_channels(); UNLISTEN moved") == "moved"


def a_listener_misses_no_notification_of_a_standby_in_a_switchover(_, cluster):
    def send():
        sent = []
        while not done.is_set():
            sent.append(str(len(sent)))
            sender.cursor().execute(f"{INSERT}; NOTIFY turns, '{sent[-1]}'")
        return sent
    listener, sender, done = cluster.routed("node3"), cluster.connect("node3"), threading.Event()
    listener.cursor().execute("LISTEN turns")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        sending = pool.submit(send)
        try:
            for node in ("node2", "node1"):
                pgquorum("cluster", "switchover", node, "--url", cluster.node_url("node3"))
                cluster.await_healthy()
                cluster.await_instances()
        finally:
            done.set()
    wait_for(lambda: listener.cursor().execute("SELECT 1") or len(listener.notifies) >= len(sending.result()), "all arrive")
    assert [heard.payload for heard in listener.notifies] == sending.result()
    listener.close()
    sender.close()


def no_notification_is_repeated_or_sent_by_a_reader(_, cluster):
    client, reader = writer(cluster, ["node2"]), cluster.client(read=True)
    assert client.value("DO 'BEGIN NOTIFY news; COMMIT; INSERT INTO plain VALUES (1); END'") == "25006"
    for sql in ("NOTIFY news", "SELECT pg_notify('news', '')", "SELECT setval('shared_id_seq', 9000)"):
        begin_on(cluster, reader, "node2")
        assert [reader.value(sql), reader.value("END")] == ["25006", None], sql


def work_on_the_same_hot_pages_stays_on_one_instance(_, cluster):
    writer(cluster, cluster.nodes)
    cluster.sql(";".join(f"CREATE TABLE hot_{name} AS SELECT 0 n" for name in "abc"))
    routers = zip("aabbcc", ("node1", "node2", "node2", "node3", "node3", "node1"))  # none sees all tables
    clients = [(name, cluster.client(node)) for name, node in routers]

    def places(sql):
        return {(name, client.value(sql.format(name))) for name, client in clients for _ in range(9)}

    def each_has_its_own():
        found = places("UPDATE hot_{} SET n = n + 1 RETURNING current_setting('port')")
        return len(found) == len({port for _, port in found}) == 3
    wait_for(each_has_its_own, "each table has an instance of its own")
    assert affinity(cluster, clients[0][1]) == "hot pages"
    wait_for(lambda: len(places("SHOW port")) == 9, "other work is spread again")
    assert affinity(cluster, clients[0][1]) is None


def a_migration_stays_on_the_primary(_, cluster):
    client = writer(cluster, ["node2"])
    for sql in ("CREATE TABLE versions (n int)", "BEGIN", "INSERT INTO versions VALUES (1)", "CREATE TABLE step ()", "COMMIT"):
        assert client.value(sql) is None, sql
    assert affinity(cluster, client) == "schema change"


def restore_first_primary(cluster):
    cluster.start("node1")
    cluster.await_instances()
    cluster.await_healthy()
    cluster.sql("SELECT system.failover('node1')", node="node1")
    cluster.await_routers()
    cluster.await_instances()


def hot_tables_get_new_instances_after_a_failover(_, cluster):
    writer(cluster, cluster.nodes)
    cluster.sql(";".join(f"CREATE TABLE busy_{name} AS SELECT 0 n" for name in "abc"))
    clients = [(name, cluster.client(node)) for name in "abc" for node in ("node2", "node3")]

    def dealt_to(nodes):
        found = {(name, client.value(f"UPDATE busy_{name} SET n = n + 1 RETURNING current_setting('port')"))
                 for name, client in clients for _ in range(9)}
        return len(found) == 3 and {port for _, port in found} == {str(cluster.nodes[node].port) for node in nodes}
    wait_for(lambda: dealt_to(cluster.nodes), "each table has an instance")
    cluster.kill("node1")
    cluster.await_instances(["node2", "node3"])
    wait_for(lambda: dealt_to(["node2", "node3"]), "the routers agree again")
    restore_first_primary(cluster)


def a_reading_transaction_moves_to_a_new_primary(_, cluster):
    client = writer(cluster, ["node2"], router="node2")
    begin_on(cluster, client, "node2")
    began = client.value("SET LOCAL app.tenant = 7; SELECT now() FROM shared LIMIT 1")
    cluster.kill("node1")
    assert client.value("INSERT INTO plain VALUES (current_setting('app.tenant')::int) RETURNING now()") == began
    assert client.value("COMMIT; SELECT count(*) FROM plain WHERE n = 7") == "1"
    restore_first_primary(cluster)


def a_dump_has_all_rows(_, cluster):
    cluster.sql("CREATE UNLOGGED TABLE scratch USING heap AS SELECT 'unlogged row'")
    writer(cluster, ["node2"])
    url = cluster.router_url("node2", user=cluster.owner_role)
    assert "unlogged row" in run(bindir() / "pg_dump", "-n", "public", "-T", "pgbench*", url).stdout


def a_client_gets_no_sequence_value_of_another(_, cluster):
    first, second = writer(cluster, ["node2"]), cluster.client()
    second.value("SET read_your_writes = off")
    for call in ("lastval()", "currval('shared_id_seq')"):
        assert first.value(f"{INSERT} RETURNING {call} = id") == "t"
        assert second.value(f"INSERT INTO shared (id) VALUES ({call}) RETURNING id") == "55000"


def a_clients_values_ascend_over_all_instances(_, cluster):
    client = writer(cluster, cluster.nodes)
    draw = "SELECT string_agg(nextval('shared_id_seq')::text, ' ') FROM generate_series(1, {})"
    values = [int(value) for count in (1, 2, 40, 1) * 6 for value in client.value(draw.format(count)).split()]
    assert values == sorted(set(values)), values


def a_request_that_has_committed_is_not_repeated(_, cluster):
    client = writer(cluster, ["node3"])
    before = count(cluster, "shared")
    assert client.value(f"BEGIN; {INSERT}; COMMIT; CREATE TABLE late ()") == "25006"
    assert count(cluster, "shared") == before + 1
    for expected in ("40001", None):
        answers = [client.value(sql) for sql in ("BEGIN", f"{INSERT} RETURNING 1", "CREATE TABLE late ()", "COMMIT")]
        assert answers == [None, "1", expected, None]
    client = writer(cluster, ["node3"])
    before = count(cluster, "shared")
    client.send(query(f"BEGIN; {INSERT}; COMMIT; SELECT pg_sleep(50)"))
    wait_for(lambda: cluster.sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'", node="node3"), "it sleeps")
    cluster.kill("node3")
    assert client.read()[-2:] == [("E", "08007"), ("", b"")]
    assert count(cluster, "shared") == before + 1


def a_session_outlives_its_instance(_, cluster):
    client = writer(cluster, ["node3"])
    client.value("SET work_mem = '7MB'")
    cluster.kill("node3")
    cluster.await_instances(["node1", "node2"])
    assert client.value(f"{INSERT} RETURNING current_setting('work_mem')") == "7MB"
    cluster.start("node3")
    cluster.await_instances()


def a_higher_quorum_holds_an_eviction_back(_, cluster):
    cluster.sql("ALTER SYSTEM SET quorum_percentage = 0.7")
    cluster.pause("node3")
    cluster.await_log("node1", "too few voters answer")
    cluster.kill("node3")
    assert cluster.value("SELECT state FROM system.fusion_members WHERE node_name = 'node3'") == "member"
    cluster.sql("ALTER SYSTEM SET quorum_percentage = 0.5")
    cluster.await_instances(["node1", "node2"])
    cluster.start("node3")
    cluster.await_instances()


main(unmodified_pgbench_uses_every_instance, the_rest_goes_to_the_primary_once, a_client_gets_no_sequence_value_of_another,
     a_transaction_that_has_only_read_moves_unseen, a_write_a_row_lock_or_a_snapshot_is_not_left_behind, a_dump_has_all_rows,
     no_notification_is_repeated_or_sent_by_a_reader, a_setting_from_before_the_begin_of_a_batch_moves,
     a_transaction_that_has_written_notifies_locks_and_sets_a_sequence,
     work_on_the_same_hot_pages_stays_on_one_instance, a_migration_stays_on_the_primary,
     hot_tables_get_new_instances_after_a_failover,
     a_reading_transaction_moves_to_a_new_primary, a_clients_values_ascend_over_all_instances,
     a_listen_and_a_lock_that_need_the_primary_move_unseen, a_listener_misses_no_notification_of_a_standby_in_a_switchover,
     a_session_outlives_its_instance, a_higher_quorum_holds_an_eviction_back, a_request_that_has_committed_is_not_repeated,
     shared=all_instances)
