#!/usr/bin/python3
"""Waits across instances fail nobody whom one server would let finish, and the queue of calls has its bound."""
import concurrent.futures
import threading

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import pgquorum
from pgquorum_tap.instance_clients import Client, clients, pool, silenced, three_instances
from pgquorum_tap.metrics import await_metrics
from pgquorum_tap.sharding import Session


def await_queue(cluster, node, table, length=1):
    query = f"SELECT count(*) FROM pg_locks WHERE relation = '{table}'::regclass AND NOT granted"
    wait_for(lambda: cluster.value(query, node=node) >= length, f"{length} wait for {table} at {node}")


def a_cycle_through_a_queue_is_reordered(_, cluster):
    """The locker waits for the first writer, that for a row of the second, and that behind the locker."""
    cluster.sql("""CREATE FUNCTION zero() RETURNS int RETURN 0; CREATE TABLE queued (n int DEFAULT zero());
                   CREATE TABLE one_row AS SELECT 0 AS n""", user="app")
    for places, lock in (((0, 1, 1), "LOCK queued"), ((0, 1, 2), "LOCK queued"), ((0, 2, 1), "ALTER TABLE queued ADD m int"),
                         ((0, 1, 0), "CREATE INDEX ON queued (n)"), ((1, 1, 0), "LOCK queued IN SHARE MODE"),
                         ((0, 1, 0), "DROP FUNCTION zero CASCADE")):
        with clients(cluster, *places) as (locker, first, second):
            first("BEGIN; INSERT INTO queued VALUES (1)")
            second("BEGIN; UPDATE one_row SET n = n + 1")
            locked = locker.waits_in(f"BEGIN; {lock}")
            await_queue(cluster, first.node, "queued")
            updated = first.waits_in("UPDATE one_row SET n = n + 1")
            second("INSERT INTO queued VALUES (2); COMMIT")
            assert updated.result() == "UPDATE 1" and not locked.done(), (places, lock)
            first("COMMIT")
            assert locked.result().split()[0] in lock, (places, locked.result())
            for client in first, second:
                client.fails("SELECT 1; LOCK queued IN ROW EXCLUSIVE MODE NOWAIT", "55P03")
            locker("COMMIT")


def a_waiter_passes_a_queue_whose_cycle_leaves_the_instance(_, cluster):
    with clients(cluster, 0, 0, 0, 1) as (locker, reader, passer, remote):
        locker("CREATE TABLE passed (); CREATE TABLE two_rows AS SELECT generate_series(1, 2) AS n")
        reader("BEGIN; TABLE passed")
        remote("BEGIN; DELETE FROM two_rows WHERE n = 1")
        passer("BEGIN; DELETE FROM two_rows WHERE n = 2")
        outcomes = [locker.waits_in("BEGIN; LOCK passed; COMMIT"), reader.waits_in("DELETE FROM two_rows WHERE n = 1; COMMIT"),
                    remote.waits_in("DELETE FROM two_rows WHERE n = 2; COMMIT")]
        passer("TABLE passed; COMMIT")
        assert [outcome.result() for outcome in outcomes] == ["COMMIT"] * 3


def requests_from_before_and_after_a_promotion_do_not_deadlock(_, cluster):
    """They visit the two standbys in opposite orders."""
    cluster.sql("CREATE TABLE crossed ()", user="app")
    near, far = sorted(cluster.standbys(), key=cluster.incarnation)
    reader, before, after = Client(cluster, near), Client(cluster, near), Client(cluster, far)
    reader("BEGIN; TABLE crossed")
    outcomes = [before.waits_in("BEGIN; LOCK crossed; COMMIT")]
    await_queue(cluster, near, "crossed")
    after("TABLE crossed")
    former = cluster.await_primary()
    pgquorum("cluster", "switchover", far, "--url", cluster.node_url(far))
    assert cluster.await_primary(other_than=former) == far
    after("CREATE TABLE taken_over ()")
    outcomes.append(after.waits_in("BEGIN; LOCK crossed; COMMIT"))
    await_queue(cluster, near, "crossed", 2)
    reader("COMMIT")
    assert [outcome.result() for outcome in outcomes] == ["COMMIT"] * 2
    cluster.await_instances()


def a_change_just_after_a_promotion_waits_outside_replay(_, cluster):
    cluster.sql("CREATE TABLE early ()", user="app")
    slow, successor = cluster.standbys()
    reader, changer = Client(cluster, slow), Client(cluster, successor)
    reader("BEGIN; TABLE early")
    cluster.sql("SELECT pg_wal_replay_pause()", node=slow)  # holds the takeover back
    former = cluster.await_primary()
    switched = pool.submit(pgquorum, "cluster", "switchover", successor, "--url", cluster.node_url(successor))
    assert cluster.await_primary(other_than=former) == successor
    outcome = pool.submit(changer.outcome, "ALTER TABLE early ADD n int")
    wait_for(lambda: cluster.sql("SELECT 1 FROM pg_locks WHERE relation = 'early'::regclass", node=successor), "it has begun")
    cluster.sql("SELECT pg_wal_replay_resume()", node=slow)
    await_queue(cluster, slow, "early")
    waiters = "SELECT backend_type FROM pg_locks JOIN pg_stat_activity USING (pid) WHERE NOT granted"
    assert cluster.sql(waiters, node=slow) == [("pgquorum fusion lock",)]
    reader("COMMIT")
    assert outcome.result() == "ALTER TABLE" and switched.result()
    cluster.await_instances()


def a_cascading_drop_lets_a_writer_draw(_, cluster):
    cluster.sql("CREATE ROLE leaver; GRANT leaver TO app")
    insert, draw = "INSERT INTO doomed.t SELECT", "SELECT nextval('doomed.t_k_seq')"
    with clients(cluster, 0, 1) as (primary, writer):
        for use, drop in ((insert, "DROP SCHEMA doomed CASCADE"), (insert, "DROP OWNED BY leaver CASCADE"),
                          (insert, "DROP TYPE doomed.shape CASCADE"), (draw, "DROP TABLE doomed.t"),
                          (draw, "TRUNCATE doomed.t RESTART IDENTITY")):
            cluster.sql("DROP SCHEMA IF EXISTS doomed CASCADE; CREATE SCHEMA doomed AUTHORIZATION leaver; SET ROLE leaver;"
                        "CREATE TYPE doomed.shape AS (k int); CREATE TABLE doomed.t (k serial);"
                        "ALTER TABLE doomed.t OF doomed.shape")
            writer(f"BEGIN; {use}")
            outcome = primary.waits_in(drop)
            writer(f"{use} FROM generate_series(1, 100); COMMIT")
            assert outcome.result().split()[0] in drop, (drop, outcome.result())
        cluster.sql("CREATE SCHEMA guarded CREATE TABLE t (); GRANT USAGE ON SCHEMA guarded TO app;"
                    "GRANT SELECT ON guarded.t TO app")
        writer("BEGIN; TABLE guarded.t")
        primary.fails("DROP SCHEMA guarded CASCADE", "42501")


def locks_on_catalogs_wait_outside_replay(_, cluster):
    with clients(cluster, 0, 1) as (beside, reader):
        admin = Session(cluster, beside.node, user="postgres")
        beside("SET statement_timeout = '20s'")
        for catalog in "pg_ts_dict", "pg_shdescription":
            rows = reader(f"BEGIN; TABLE {catalog}")
            outcome = pool.submit(admin.outcome, f"VACUUM FULL {catalog}")
            await_queue(cluster, reader.node, catalog)
            beside("CREATE TYPE passing AS ENUM (); DROP TYPE passing")
            assert reader(f"TABLE {catalog}") == rows and not outcome.done()
            reader("COMMIT")
            assert outcome.result() == "VACUUM" and sorted(reader(f"TABLE {catalog}")) == sorted(rows)
        count = reader("BEGIN; SELECT count(*) FROM pg_class")
        admin("SET lock_timeout = 300")
        admin.fails("VACUUM FULL pg_class", "55P03")
        reader("COMMIT")
        admin("RESET lock_timeout")
        admin("VACUUM FULL pg_class, pg_attribute, pg_authid, pg_database")
        assert reader("SELECT count(*) FROM pg_class") == count


def vacuum_truncates_only_what_nobody_reads(_, cluster):
    with clients(cluster, 0, 1) as (primary, reader):
        admin = Session(cluster, primary.node)
        primary("CREATE TABLE emptied (n int PRIMARY KEY) USING heap; INSERT INTO emptied SELECT generate_series(1, 300)")
        primary("BEGIN; INSERT INTO emptied SELECT generate_series(301, 3000);"
                "SELECT lo_create(0) FROM generate_series(1, 500); ROLLBACK")
        owners = {"emptied": primary, "pg_largeobject_metadata": admin}
        pages = "SELECT " + ", ".join(f"pg_relation_size('{table}') / 8192" for table in owners)

        def vacuum(options=""):
            list(pool.map(lambda table: owners[table](f"VACUUM {options} {table}"), owners))
            return primary(pages)
        full = primary(pages)
        assert vacuum("(TRUNCATE off)") == full
        reader("BEGIN; TABLE emptied; TABLE pg_largeobject_metadata")
        assert vacuum() == full
        reader("TABLE emptied; COMMIT")
        wait_for(lambda: vacuum() == [(2, 0)] == reader(pages), "both are cut")
        assert primary("SELECT relpages, reltuples FROM pg_class WHERE relname = 'emptied'") == [(2, 300)]
        assert reader.value("SELECT count(*) FROM emptied") == 300


def autovacuum_truncates_beside_instances(_, cluster):
    with clients(cluster, 0, 1) as (primary, reader):
        primary("CREATE TABLE tended USING heap AS SELECT generate_series(1, 3000) AS n")
        primary("DELETE FROM tended")
        for statement in "ALTER SYSTEM SET autovacuum = on", "ALTER SYSTEM SET autovacuum_naptime = 1", "SELECT pg_reload_conf()":
            cluster.sql(statement)
        wait_for(lambda: reader.value("SELECT pg_relation_size('tended')") == 0, "it is cut", 120)
        for statement in "ALTER SYSTEM SET autovacuum = off", "SELECT pg_reload_conf()":
            cluster.sql(statement)


def a_full_call_queue_refuses_and_recovers(_, cluster):
    """Two setval() keep both helpers busy. The draws of callers that give up stay in the queue."""
    full = threading.Event()

    def draw_until_refused(client):
        client("SET pgquorum.fusion_transfer_timeout = 100")
        while not full.is_set() and (outcome := client.outcome("SELECT nextval('spent')")) == "RX303":
            pass
        full.set()
        return outcome
    with clients(cluster, 0, 2, *[1] * 72) as (primary, third, first, second, *callers):
        primary("CREATE SEQUENCE a; CREATE SEQUENCE b; CREATE SEQUENCE spent MAXVALUE 2; SELECT setval('spent', 2)")
        node = cluster.nodes[primary.node]
        with silenced(cluster, third.node), concurrent.futures.ThreadPoolExecutor(len(callers)) as threads:
            sets = [pool.submit(client, f"SELECT setval('{name}', 7)") for client, name in ((first, "a"), (second, "b"))]
            wait_for(lambda: primary("SELECT a.last_value, b.last_value FROM a, b") == [(7, 7)], "both helpers are busy")
            assert set(threads.map(draw_until_refused, callers)) - {"RX303"} == {"53400"}
            callers[0]("RESET pgquorum.fusion_transfer_timeout")
            for call in "SELECT nextval('a')", "SELECT setval('a', 99)", "NOTIFY refused":
                assert "too many calls" in callers[0].fails(call, "53400").message_primary
        assert [outcome.result() for outcome in sets] == [[(7,)]] * 2
        await_metrics(node, lambda m: m.value("cache_fusion_refused_calls_total") >= 4, "the refusals are counted")
        await_metrics(node, lambda m: m.value("cache_fusion_queued_calls") == 0, "the queue drains", timeout=180)
        assert callers[0].value("NOTIFY served; SELECT nextval('a')") == 8


main(a_cycle_through_a_queue_is_reordered, a_waiter_passes_a_queue_whose_cycle_leaves_the_instance,
     a_cascading_drop_lets_a_writer_draw, locks_on_catalogs_wait_outside_replay, vacuum_truncates_only_what_nobody_reads,
     autovacuum_truncates_beside_instances, a_full_call_queue_refuses_and_recovers,
     requests_from_before_and_after_a_promotion_do_not_deadlock, a_change_just_after_a_promotion_waits_outside_replay,
     shared=three_instances)
