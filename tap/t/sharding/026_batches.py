#!/usr/bin/python3
"""What runs at the coordinator asks the groups in batches, with the results, locks and errors of ordinary tables."""
import contextlib
import os
import random

from pgquorum_tap import main, wait_for
from pgquorum_tap.sharding import AdminSession, Session, await_lock_waits, in_background
from pgquorum_tap.tenants import (EVENTS, KINDS, in_batches, logging_groups, rows_sent, same_error, same_locks,
                                  second_sessions, tickets)
from pgquorum_tap.twins import SCHEMA, Statements, random_twins

MERGE = """MERGE INTO tickets t USING (SELECT 1 tenant, generate_series({}) id) s ON (t.tenant, t.id) = (s.tenant, s.id)
           WHEN MATCHED AND s.id % 4 = 0 THEN DO NOTHING WHEN MATCHED AND s.id % 4 = 1 THEN DELETE
           WHEN MATCHED THEN UPDATE SET votes = votes + 1, id = t.id + t.id % 2 * 1000
           WHEN NOT MATCHED THEN INSERT VALUES (1, s.id)""".format


def joins_lock_and_change_in_batches(test, cluster):
    twins = tickets(cluster, "joiner", KINDS, kinds=None)
    vote = "UPDATE tickets t SET votes = votes + 1"
    in_batches(cluster, twins, f"{vote} FROM notes n WHERE (n.tenant, n.id) = (t.tenant, t.id) RETURNING *",
               f"{vote} FROM generate_series(1, 3) WHERE tenant = 2", f"{vote} WHERE to_char(opened, 'DD') < '04'",
               "UPDATE tickets SET id = -id WHERE tenant = 3 AND id > 100", MERGE("101, 400"),
               "WITH old AS (DELETE FROM notes WHERE id > 50 RETURNING *) INSERT INTO notes SELECT 4, id FROM old",
               "SELECT * FROM tickets JOIN notes USING (tenant, id) JOIN kinds USING (id) FOR UPDATE",
               "SELECT id FROM tickets ORDER BY id, tenant LIMIT 200 FOR SHARE SKIP LOCKED",
               "SELECT * FROM generate_series(1, 600) i, LATERAL (SELECT max(id) FROM tickets WHERE tenant = i % 7 AND id < i) s",
               "INSERT INTO kinds SELECT generate_series(201, 400)", "UPDATE kinds SET n = n + 1",
               "INSERT INTO kinds SELECT generate_series(301, 500) ON CONFLICT (id) DO UPDATE SET n = 0",
               "UPDATE kinds SET id = -id WHERE id % 2 = 0", "DELETE FROM kinds WHERE id % 3 = 0",
               "SET enable_hashjoin = off; SET enable_mergejoin = off; SET enable_material = off; " + MERGE("301, 500"))
    twins.script(f"""
        RESET enable_hashjoin
        SELECT sum(length(s)) FROM generate_series(1, 9) i, LATERAL (SELECT repeat(title, 30 * i) s FROM tickets
          WHERE tenant = 2 LIMIT 999) large
        MERGE INTO tickets USING notes n ON tickets.id = n.id WHEN MATCHED THEN UPDATE SET votes = 0 -- 21000
        UPDATE tickets SET id = 1 WHERE id > 290 -- 23505
        WITH one AS ({vote} WHERE id < 9 RETURNING id) {vote} WHERE id < 12 AND (SELECT count(*) FROM one) > 0
        SELECT * FROM tickets LEFT JOIN kinds USING (id)
        TABLE notes""")


def only_postgresqls_locks_are_taken(test, cluster):
    twins = tickets(cluster, "locker", KINDS + EVENTS, kinds=None, events="tenant")
    join = "SELECT id FROM tickets t JOIN kinds USING (id) WHERE tenant = 1 ORDER BY id"
    pairs = list(zip((twins.plain, twins.spread), second_sessions(cluster, "locker")))
    for statement in (MERGE("101, 120"), f"{join} LIMIT 5 OFFSET 2 FOR UPDATE", f"{join} LIMIT 9 FOR SHARE OF t",
                      f"DECLARE c CURSOR FOR {join} FOR UPDATE; FETCH 3 FROM c",
                      "SELECT FROM kinds WHERE id < 9 FOR UPDATE",
                      "UPDATE tickets SET id = id + id % 2 * 1000 WHERE id < 20",
                      "UPDATE notes SET id = id + id % 4 WHERE id < 30", "UPDATE events SET day = day + day % 2 * 500"):
        same_locks(cluster, twins, statement, "id FROM tickets WHERE tenant = 1", "id FROM kinds", "tenant, day FROM events")

    # While a statement waits for a row, it holds no later one.
    def waits():
        return any(server.sql("SELECT 1 FROM pg_locks WHERE NOT granted AND locktype = 'transactionid'")
                   for server in (cluster, *cluster.groups.values()))
    ordered = "SELECT tenant, id, votes FROM tickets t JOIN kinds USING (id) WHERE id < 9 ORDER BY id, tenant"
    for statement in (f"{ordered} FOR UPDATE OF t", f"{join} FOR UPDATE OF t",
                      f"SET transaction_isolation = 'repeatable read'; {join} FOR SHARE OF t"):
        outcomes = []
        for holder, other in pairs:
            holder("BEGIN; UPDATE tickets SET votes = votes + 1 WHERE tenant = 1 AND id = 5")
            done = in_background(other.outcome, statement)
            wait_for(waits, "it waits")
            holder("SELECT FROM tickets WHERE id > 5 FOR UPDATE NOWAIT; UPDATE tickets SET votes = 7 WHERE id = 7; COMMIT")
            outcomes.append(done.result())
        assert outcomes[0] == outcomes[1], statement


def a_partitioned_table_works_like_another(test, cluster):
    twins = tickets(cluster, "dater", EVENTS + """
        CREATE TABLE marks (tenant int, day int, FOREIGN KEY (tenant, day) REFERENCES events ON DELETE CASCADE)""",
                    events="tenant", marks="tenant")
    twins.plain, twins.spread = second_sessions(cluster, "dater")
    total = "SELECT count(*), sum(n) FROM"
    joined = f"{total} tickets t LEFT JOIN events e ON (e.tenant, day) = (t.tenant, id)"
    for query in (f"{total} events WHERE tenant = 1", f"{total} events", f"{total} events WHERE tenant = 1 AND day < 0",
                  f"{joined} AND day > 150 WHERE t.tenant = 2", f"{joined} WHERE day IS NULL",
                  "SELECT * FROM events WHERE tenant = 1 ORDER BY day DESC LIMIT 2"):
        assert rows_sent(twins, query) <= 2, query
    twins.script(f"SET plan_cache_mode = force_generic_plan; PREPARE since AS {total} events WHERE tenant = 1 AND day >= $1")
    for day, unions in ((150, 0), (50, 1)):
        twins.script(f"EXECUTE since({day})")
        assert twins.spread.scans(f"EXECUTE since({day})")[0]["Remote SQL"].count("UNION") == unions
    in_batches(cluster, twins, "UPDATE events SET n = n + 1", "SELECT * FROM events WHERE tenant = 1 FOR UPDATE",
               "INSERT INTO events SELECT 1, generate_series(50, 300) ON CONFLICT (tenant, day) DO UPDATE SET n = 0 RETURNING *",
               "INSERT INTO marks SELECT 1, generate_series(1, 300)", "DELETE FROM events WHERE tenant = 1 AND day % 2 = 0")
    twins.script("""
        INSERT INTO marks VALUES (1, 1), (1, 102), (1, 103) -- 23503
        UPDATE events SET day = day + 500 WHERE tenant = 1 -- 23503
        UPDATE tickets t SET title = n FROM events e WHERE (e.tenant, day) = (t.tenant, id) AND day < 9 RETURNING *
        SELECT n, count(*) FROM events WHERE tenant = 1 GROUP BY tenant, day
        TABLE marks
        DROP TABLE marks; CREATE TABLE rest PARTITION OF events DEFAULT""")
    in_batches(cluster, twins, "UPDATE events SET day = day + 1900 WHERE tenant = 1", "EXECUTE since(150)", "TABLE events")


def foreign_keys_act_in_batches(test, cluster):
    twins = tickets(cluster, "pruner", """
        CREATE TABLE replies (tenant int, id int, PRIMARY KEY (tenant, id),
                              FOREIGN KEY (tenant, id) REFERENCES tickets ON DELETE CASCADE ON UPDATE CASCADE);
        CREATE TABLE likes (k int, tenant bigint, id int, FOREIGN KEY (tenant, id) REFERENCES replies ON DELETE SET NULL (id));
        INSERT INTO replies SELECT tenant, id FROM tickets WHERE id % 3 > 0;
        INSERT INTO likes SELECT id, * FROM replies WHERE tenant < 5""", replies="tenant", likes="k")
    in_batches(cluster, twins, "UPDATE notes SET id = id + 1", "DELETE FROM tickets WHERE tenant = 1 AND id > 100",
               "INSERT INTO notes VALUES (1, 1); UPDATE notes SET hidden = true", "DELETE FROM tickets WHERE id > 270",
               "SET transaction_isolation = 'repeatable read'; DELETE FROM tickets WHERE tenant = 2 AND id > 100")
    for statement in ("DELETE FROM tickets WHERE tenant = 3 AND id > 97", "UPDATE notes SET id = id + 2 WHERE tenant = 1"):
        same_error(twins, statement, "23503")
    for session, other in zip((twins.plain, twins.spread), second_sessions(cluster, "pruner")):
        for child, sqlstate in (("notes VALUES (3, 150)", "23503"), ("replies VALUES (4, 150)", "40001")):
            session("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM tickets LIMIT 1")
            other(f"INSERT INTO {child}")
            session.fails(f"DELETE FROM tickets WHERE tenant = {child[-7]} AND id > 100", sqlstate)
            session("ROLLBACK")
    twins.script("""
        UPDATE tickets SET id = -id WHERE tenant = 5 AND id > 260
        BEGIN; SET CONSTRAINTS ALL DEFERRED; INSERT INTO notes VALUES (1, 700), (1, 701); UPDATE notes SET hidden = false
        COMMIT -- 23503
        BEGIN; SET CONSTRAINTS ALL DEFERRED; DELETE FROM tickets WHERE tenant = 6 AND id < 9
        SAVEPOINT s; DELETE FROM notes; SET CONSTRAINTS ALL IMMEDIATE; ROLLBACK TO s
        COMMIT -- 23503
        CREATE TABLE seen (n int)
        CREATE FUNCTION watch() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN
          INSERT INTO seen SELECT count(*) FROM replies; RETURN NULL; END$$
        CREATE TRIGGER watch AFTER DELETE ON tickets FOR EACH ROW EXECUTE FUNCTION watch()
        DELETE FROM tickets WHERE tenant = 6 AND id > 260 AND id % 3 > 0
        TABLE seen
        TABLE replies
        TABLE likes""")


def upserts_wait_only_for_triggers_that_look(test, cluster):
    twins = tickets(cluster, "stamper", "ALTER TABLE tickets ADD twice int GENERATED ALWAYS AS (votes * 2) STORED")
    stamp = "CREATE OR REPLACE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN {}; RETURN NEW; END$$".format
    upsert = """INSERT INTO tickets AS t (tenant, id, votes) SELECT 1, i, i FROM generate_series({}) i
                ON CONFLICT (tenant, id) DO UPDATE SET votes = t.votes + excluded.twice RETURNING *""".format
    twins.script(stamp("IF NEW.votes % 7 = 0 THEN RETURN NULL; END IF; NEW.title := concat(NEW.title, TG_OP)") +
                 "; CREATE TRIGGER stamp BEFORE INSERT OR UPDATE ON tickets FOR EACH ROW EXECUTE FUNCTION stamp()")
    in_batches(cluster, twins, upsert("200, 400"), f"WITH new AS ({upsert('300, 500')}) TABLE new")
    twins.script(f"""
        {stamp("NEW.title := sum(votes) FROM tickets")}; {upsert("497, 503")}
        CREATE FUNCTION total() RETURNS int LANGUAGE sql AS 'SELECT count(*) FROM tickets WHERE id > 600'
        {stamp("NEW.title := total()")}; {upsert("603, 605")}
        CREATE FUNCTION plus_total(int) RETURNS int LANGUAGE sql AS 'SELECT $1 + count(*) FROM tickets'
        CREATE OPERATOR ## (RIGHTARG = int, FUNCTION = plus_total); {stamp("NEW.title := ## 1")}; {upsert("510, 515")}
        DROP TRIGGER stamp ON tickets; ALTER TABLE tickets ADD CHECK (total() < 6) NOT VALID; {upsert("606, 608")}
        TABLE tickets""")


def indexes_come_and_go_beside_writers(test, cluster):
    app, writer = Session(cluster), Session(cluster)
    app("CREATE TABLE pairs AS SELECT generate_series(1, 9) id; SELECT system.distribute_table('pairs', 'id', 2)")
    key = cluster.key_at("pairs", "shard1")
    table = cluster.value("SELECT 't' || id FROM pgquorum_internal.shard_table WHERE relid = 'pairs'::regclass")
    indexes = f"SELECT indisvalid FROM pg_index JOIN pg_class ON oid = indrelid WHERE relname = '{table}'"

    @contextlib.contextmanager
    def done_only_at_shard1(statement, valid):
        holder = AdminSession(cluster.groups["shard2"])
        chunk = holder(f"SELECT oid::regclass FROM pg_class WHERE relname = '{table}'")[0][0]
        holder(f"BEGIN; LOCK {chunk} IN ROW EXCLUSIVE MODE")
        done = in_background(app, statement)
        await_lock_waits(cluster.groups["shard2"])
        wait_for(lambda: cluster.groups["shard1"].sql(indexes) == valid, "shard1 is done")
        yield holder
        holder("COMMIT")
        done.result()

    with done_only_at_shard1("CREATE UNIQUE INDEX CONCURRENTLY once ON pairs (id)", [(True,)]):
        insert = f"INSERT INTO pairs VALUES ({key}) ON CONFLICT DO NOTHING RETURNING id"
        assert writer(insert) == writer(f"WITH new AS ({insert}) TABLE new") == []
    with done_only_at_shard1("DROP INDEX CONCURRENTLY once", []) as holder:
        reading, writing = os.pipe()
        with open(reading, "rb") as rows:
            copy = in_background(Session(cluster).connection.cursor().copy_expert, "COPY pairs FROM STDIN", rows)
            with open(writing, "wb") as out:
                cluster.await_true("SELECT count(*) > 0 FROM pg_locks WHERE relation = 'once'::regclass AND mode ~ '^RowEx'")
                holder("COMMIT; BEGIN")
                cluster.await_true("SELECT NOT indislive FROM pg_index WHERE indexrelid = 'once'::regclass")
                out.write(b"20\n20\n")
            copy.result()


def concurrent_writers_lose_nothing(test, cluster):
    twins = tickets(cluster, "racer", KINDS + EVENTS, kinds=None, events="tenant")
    numbers = "generate_series({0}, {0} + 20) i"
    statements = (f"UPDATE tickets SET votes = votes + 1 FROM {numbers} WHERE id = i / 2",
                  f"MERGE INTO tickets USING {numbers} ON (tenant, id) = (1, i) WHEN MATCHED THEN UPDATE SET votes = votes + 2",
                  "UPDATE events SET n = n + 1 WHERE day - 80 BETWEEN {0} AND {0} + 9",
                  f"INSERT INTO kinds SELECT i + 180, 1 FROM {numbers} ON CONFLICT (id) DO UPDATE SET n = kinds.n + 1",
                  "UPDATE kinds SET n = n + 1 WHERE id BETWEEN {0} + 160 AND 200")

    def write(seed):
        chance, session, committed = random.Random(seed), second_sessions(cluster, "racer")[1], []
        for _ in range(30):
            statement = chance.choice(statements).format(chance.randrange(30))
            if session.outcome(statement) != "40P01":
                committed.append(statement)
        return committed
    for writer in [in_background(write, seed) for seed in range(3)]:
        twins.plain(";".join(writer.result()))
    twins.script("SELECT * FROM tickets LEFT JOIN kinds USING (id)\nTABLE events")


def random_statements_agree(test, cluster):
    twins = random_twins(cluster, SCHEMA.replace("UNIQUE (k, n))", "UNIQUE (k, n)) PARTITION BY RANGE (n)") + """
        CREATE TABLE low PARTITION OF a FOR VALUES FROM (0) TO (3); CREATE TABLE rest PARTITION OF a DEFAULT;
        CREATE TABLE high PARTITION OF a FOR VALUES FROM (6) TO (9); ALTER TABLE b ADD CHECK (v < 999);""")
    for seed in range(int(os.environ.get("SEEDS", 4))):
        statements = Statements(random.Random(seed))
        twins.spread(f"SET enable_hashjoin = {seed % 2}; SET enable_mergejoin = {seed % 2}; SET enable_material = {seed % 2}")
        for table in ("a", "b", "ref") * 10:
            for statement in (statements.query(), statements.query(), "BEGIN", statements.change(table), f"TABLE {table}",
                              f"SELECT * {statements.source(0)[0]} FOR UPDATE", "ROLLBACK"):
                twins.same(statement)


main(joins_lock_and_change_in_batches, only_postgresqls_locks_are_taken, a_partitioned_table_works_like_another,
     foreign_keys_act_in_batches, upserts_wait_only_for_triggers_that_look, indexes_come_and_go_beside_writers,
     concurrent_writers_lose_nothing, random_statements_agree, shared=logging_groups)
