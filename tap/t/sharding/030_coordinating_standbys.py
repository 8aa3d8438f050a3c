#!/usr/bin/python3
"""With query_routing = all_instances, standbys coordinate what stays at one group, and the rest goes to the primary."""
import io

from pgquorum_tap import main, wait_for
from pgquorum_tap.coordinators import Coordinators
from pgquorum_tap.sharding import AdminSession, Bank, HeldTransfer, Session, await_lock_waits, in_background

SCHEMA = """
CREATE TABLE tenants (id int PRIMARY KEY, n int NOT NULL DEFAULT 0 CHECK (n >= 0));
CREATE TABLE notes (tenant int, id serial, cached bigint GENERATED ALWAYS AS IDENTITY (CACHE 50),
                    port text DEFAULT current_setting('port'));
CREATE TABLE plain (n int); CREATE TABLE rates AS SELECT 2 AS rate;
INSERT INTO tenants SELECT generate_series(1, 40);
SELECT system.distribute_table('tenants', 'id', 4); SELECT system.distribute_table('notes', 'tenant', 4);
SELECT system.create_reference_table('rates');
ALTER TABLE notes ADD FOREIGN KEY (tenant) REFERENCES tenants;
CREATE FUNCTION quiet_notify() RETURNS int LANGUAGE plpgsql AS $$
  BEGIN NOTIFY news; RETURN 1; EXCEPTION WHEN OTHERS THEN RETURN 0; END $$"""


def coordinators(test):
    cluster = test.cluster(Coordinators)
    cluster.sql(SCHEMA)
    cluster.keys = [cluster.key_at("tenants", group) for group in cluster.groups]
    return cluster


def standby(cluster):
    cluster.await_coordinating()
    return Session(cluster, "node2")


def bump(key):
    return f"UPDATE tenants SET n = n + 1 WHERE id = {key}"


def a_standby_gives_the_primarys_results(_, cluster):
    key = cluster.keys[0]
    upsert = f"INSERT INTO tenants VALUES ({key}) ON CONFLICT"
    merge = f"MERGE INTO tenants USING (SELECT) s ON id = {key} WHEN"
    script = ["BEGIN READ WRITE", f"{bump(key)} RETURNING n", f"SELECT * FROM tenants, rates WHERE id = {key}",
              f"INSERT INTO notes VALUES ({key}), ({key})", "SAVEPOINT s", f"INSERT INTO tenants VALUES ({key})", "ROLLBACK TO s",
              f"UPDATE tenants SET n = -1 WHERE id = {key}", "ROLLBACK TO s",
              f"DELETE FROM tenants WHERE id = {key}", "ROLLBACK TO s",
              f"SELECT n FROM tenants WHERE id = {key} FOR UPDATE", f"DELETE FROM notes WHERE tenant = {key}", "ROLLBACK",
              "BEGIN", f"{upsert} DO NOTHING", f"{upsert} (id) DO UPDATE SET n = 5 RETURNING n",
              f"{merge} MATCHED THEN DELETE", f"WITH new AS ({upsert} DO NOTHING RETURNING n) TABLE new",
              f"{merge} MATCHED THEN UPDATE SET n = 6", f"SELECT n FROM tenants WHERE id = {key}", "ROLLBACK",
              "INSERT INTO notes VALUES (99)", "BEGIN READ ONLY", bump(key), "ROLLBACK",
              "BEGIN", "TABLE rates", *(f"SELECT n FROM tenants WHERE id = {each}" for each in cluster.keys), "COMMIT"]
    results = [[session.outcome(statement) for statement in script] for session in (Session(cluster), standby(cluster))]
    assert results[0] == results[1], results


def the_rest_needs_the_primary(_, cluster):
    one, other = cluster.keys
    session, client = standby(cluster), Session(cluster.by_routers(), "node1")
    for statement in (f"{bump(one)}; {bump(other)}", "SELECT count(*) FROM tenants", f"{bump(one)}; TABLE plain",
                      "UPDATE rates SET rate = 2", f"{bump(one)}; SELECT quiet_notify()", "SELECT nextval('notes_id_seq')",
                      f"SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; {bump(one)}",
                      f"SELECT pg_advisory_xact_lock(1); {bump(one)}"):
        before = cluster.value("SELECT sum(n) FROM tenants")
        assert session.fails(statement, "0A000").message_primary.endswith("on a standby")
        for _ in range(3):
            assert client(statement) != [(0,)]
        assert cluster.value("SELECT sum(n) FROM tenants") == before + 3 * statement.count("n + 1"), statement
    session.fails("INSERT INTO plain VALUES (1)", "25006")
    twice = f"MERGE INTO tenants USING generate_series(1, 2) ON id = {one} WHEN MATCHED THEN UPDATE SET n = 1"
    standby(cluster).fails(twice, "0A000")


def routers_spread_transactions(_, cluster):
    one, other = cluster.keys
    client = Session(cluster.by_routers(), "node1")
    rows = []

    def all_nodes_insert():
        rows.extend(client(f"INSERT INTO notes VALUES ({one}) RETURNING id, cached, port"))
        assert client("SELECT currval('notes_id_seq')") == [rows[-1][:1]]
        client(f"UPDATE tenants SET n = 7 WHERE id + 0 = {one}")
        rows.extend(client(f"INSERT INTO notes VALUES ({one}) RETURNING id, cached, port")[0] for _ in range(3))
        return len({port for _, _, port in rows[-3:]}) == 3
    wait_for(all_nodes_insert, "all nodes insert")
    assert rows == cluster.sql(f"SELECT id, cached, port FROM notes WHERE tenant = {one} ORDER BY id")
    assert len({cached for _, cached, _ in rows}) == len(rows)

    def begins_on_standby():
        client("ROLLBACK")
        client("BEGIN")
        return cluster.node_of_port(client("SHOW port")[0][0]) != "node1"
    wait_for(begins_on_standby, "a standby begins")
    client(bump(one))
    client.fails(bump(other), "40001")
    for statement in ("ROLLBACK", "BEGIN", bump(one), bump(other), "COMMIT"):
        client(statement)
    assert cluster.value(f"SELECT n FROM tenants WHERE id = {one}") == 8


def equally_busy_routers_keep_to_their_nodes(_, cluster):
    clients = {node: Session(cluster.by_routers(), node) for node in cluster.nodes}
    where = f"SELECT current_setting('port') FROM tenants WHERE id = {cluster.keys[0]}"

    def strays():
        return sum(cluster.node_of_port(client(where)[0][0]) != node for _ in range(20) for node, client in clients.items())
    wait_for(lambda: strays() == 0, "no transaction leaves its node")
    wait_for(lambda: len({clients["node2"](where)[0] for _ in range(60)}) == 3, "the only busy router spreads again")


def a_commit_does_not_overtake_a_prepared_one(_, cluster):
    bank = Bank(cluster)
    session, transfer = standby(cluster), HeldTransfer(bank)
    write = f"INSERT INTO probe VALUES ({cluster.key_at('probe', 'shard1')})"
    session.fails(f"SET pgquorum.shard_timeout = 100; {write}", "08006")
    transfer.release()
    session(write)
    transfer.done.result(60)
    assert len(cluster.sql("DELETE FROM probe RETURNING id")) == 1


def a_copy_of_an_ordinary_table_is_fresh(_, cluster):
    client = Session(cluster.by_routers(), "node1")
    with cluster.replay_paused("node2"):
        cluster.sql("INSERT INTO plain VALUES (7)")
        for _ in range(6):
            client.connection.cursor().copy_expert("COPY plain TO STDOUT", copied := io.StringIO())
            assert copied.getvalue() == "7\n"


def inserts_lead_to_an_analysis(_, cluster):
    admin = AdminSession(cluster)
    admin("ALTER SYSTEM SET autovacuum_naptime = 1")
    admin("SELECT pg_reload_conf()")
    session = standby(cluster)
    session(f"INSERT INTO notes (tenant, id) SELECT {cluster.keys[1]}, generate_series(1, 500)")
    session.connection.close()
    cluster.await_true("SELECT reltuples >= 500 FROM pg_class WHERE oid = 'notes'::regclass")


def a_change_drains_the_standbys(_, cluster):
    key = cluster.keys[0]
    session, primary = standby(cluster), Session(cluster)
    session(f"BEGIN; UPDATE tenants SET n = 5000 WHERE id = {key}")
    primary.fails("SET lock_timeout = 50; LOCK tenants", "55P03")
    primary("ALTER TABLE tenants ADD CHECK (n < 5000)")
    session.fails("COMMIT", "40001")
    standby(cluster).fails(f"UPDATE tenants SET n = 5000 WHERE id = {key}", "23514")


def every_change_outdates_a_standby(_, cluster):
    admin = AdminSession(cluster)
    admin("CREATE ROLE clerk")
    admin("CREATE DATABASE other TEMPLATE template0")
    other, session, write = AdminSession(cluster, dbname="other"), standby(cluster), bump(cluster.keys[0])
    for changer, change in ((admin, "ALTER FUNCTION quiet_notify STRICT"), (admin, "TRUNCATE notes"),
                            (admin, "VACUUM FULL tenants"), (other, "ALTER ROLE clerk NOINHERIT"),
                            (admin, "SELECT setval('notes_cached_seq', 9000)")):
        with cluster.replay_paused("node2"):
            admin("CREATE TEMP TABLE scratch (); DROP TABLE scratch; LOCK plain; ALTER ROLE clerk PASSWORD NULL; ANALYZE tenants")
            session(write)
            session(f"INSERT INTO notes VALUES ({cluster.keys[0]})")
            changer(change)
            assert session.outcome(write) == "40001", change
    cluster.await_coordinating()
    assert session(f"INSERT INTO notes VALUES ({cluster.keys[0]}) RETURNING cached") == [(9001,)]


def a_deadlock_through_a_standby_ends(_, cluster):
    one, other = cluster.keys
    beside = cluster.value(f"""SELECT max(k) FROM generate_series(1, 40) k
                               WHERE system.chunk_of('tenants', k::text) = system.chunk_of('tenants', '{one}')""")
    steps = [(standby(cluster), beside, one), (Session(cluster), other, beside), (Session(cluster), one, other)]
    for session, held, _ in steps:
        session(f"BEGIN; {bump(held)}")
    waits = [in_background(session.outcome, f"{bump(wanted)}; COMMIT") for session, _, wanted in steps[:2]]
    await_lock_waits(cluster.groups["shard1"], 2)
    steps[2][0].fails(bump(other), "40P01")
    assert [wait.result(60) for wait in waits] == ["COMMIT", "COMMIT"]


def the_setting_ends_it(_, cluster):
    session = standby(cluster)
    cluster.configure(query_routing="primary")
    wait_for(lambda: session.outcome("TABLE rates") == "0A000", "the standby refuses")
    wait_for(lambda: not AdminSession(cluster)("TABLE pgquorum_internal.shard_catalog_version"), "changes need no group")
    cluster.configure(query_routing="all_instances")


main(a_standby_gives_the_primarys_results, the_rest_needs_the_primary, routers_spread_transactions, a_change_drains_the_standbys,
     every_change_outdates_a_standby, a_deadlock_through_a_standby_ends, a_commit_does_not_overtake_a_prepared_one,
     a_copy_of_an_ordinary_table_is_fresh, inserts_lead_to_an_analysis, equally_busy_routers_keep_to_their_nodes,
     the_setting_ends_it, shared=coordinators)
