#!/usr/bin/python3
"""Rows are read ahead across partitions, below a LIMIT and beside ordinary tables, and nobody can tell."""
from pgquorum_tap import main
from pgquorum_tap.sharding import await_lock_waits, in_background
from pgquorum_tap.tenants import (EVENTS, KINDS, in_batches, logging_groups, requests, same_error, same_locks,
                                  second_sessions, tickets)
from pgquorum_tap.twins import Twins


def upserts_alternate_between_partitions(test, cluster):
    twins = tickets(cluster, "mixer", EVENTS, events="tenant")
    upsert = """INSERT INTO events SELECT 1, i / 2 + i % 2 * 150, i FROM generate_series({}) i
                ON CONFLICT (tenant, day) DO {}""".format
    add = "UPDATE SET n = events.n + excluded.n RETURNING *"
    in_batches(cluster, twins, upsert("0, 199", add), upsert("0, 400", "NOTHING RETURNING *"))
    same_locks(cluster, twins, upsert("0, 20", "UPDATE SET n = 0 WHERE false"), "tenant, day FROM events")
    twins.script(f"{upsert('0, 400', add)} -- 21000\nTABLE events")


def nested_loops_look_up_in_batches(test, cluster):
    twins = tickets(cluster, "looper", EVENTS + """
        CREATE TABLE picks AS SELECT i, i % 6 + 1 tenant, i % 198 + 1 id FROM generate_series(1, 6000) i;
        ALTER TABLE picks ADD PRIMARY KEY (i); ANALYZE picks; CREATE SEQUENCE drawn""", events="tenant")
    twins.script("SET enable_hashjoin = off; SET enable_mergejoin = off; SET enable_material = off; SET enable_memoize = off")
    last = "LATERAL (SELECT max(title) FROM tickets WHERE tenant = p.tenant AND id <= p.id) t"
    join = "SELECT i, title FROM picks p LEFT JOIN tickets USING (tenant, id)"
    dated = "SELECT i, n FROM picks p LEFT JOIN events e ON (e.tenant, day) = (p.tenant, id)"
    queries = (f"{join} ORDER BY i LIMIT 200", f"SELECT * FROM picks p, {last} ORDER BY i LIMIT 200",
               f"{join} WHERE i < 200 UNION ALL {join} WHERE i > 5800", f"{dated} WHERE i < 300", f"{dated} ORDER BY i LIMIT 200",
               f"WITH w AS MATERIALIZED ({join} WHERE i < 200) TABLE w",
               f"SELECT (SELECT max(title) FROM ({join} WHERE i > k ORDER BY i LIMIT 60) s) FROM (VALUES (0), (100)) v (k)")
    for query in queries:
        assert "Distributed Lookup" in str(twins.spread(f"EXPLAIN {query}")), twins.spread(f"EXPLAIN {query}")
    in_batches(cluster, twins, *queries, f"DECLARE c CURSOR FOR {join} ORDER BY i; MOVE 150 IN c; FETCH 50 FROM c")
    twins.script(f"""
        SELECT * FROM (SELECT *, 1 / (i - 6) FROM picks ORDER BY i OFFSET 0) p, {last} LIMIT 5
        SELECT * FROM picks p, LATERAL (SELECT max(id / (i - 6)) FROM tickets WHERE tenant = p.tenant) t ORDER BY i LIMIT 5
        SELECT * FROM (SELECT *, nextval('drawn') FROM picks ORDER BY i) p, {last} LIMIT 5
        SELECT nextval('drawn')
        SELECT * FROM picks p, {last} WHERE i < 6 OR id > (SELECT i FROM picks) ORDER BY i LIMIT 5
        SELECT * FROM picks p, LATERAL (SELECT sum(CASE WHEN tenant = 1 THEN 1e308::float8 END) FROM tickets
                                        WHERE tenant = p.tenant) t ORDER BY i LIMIT 5
        SET enable_memoize = on""")
    same_locks(cluster, twins, f"SELECT * FROM (SELECT * FROM picks ORDER BY i FOR UPDATE) p, {last} LIMIT 5",
               "i FROM picks WHERE i < 20")
    for query in (join, dated):
        assert "Memoize" in str(twins.spread(f"EXPLAIN {query}")), twins.spread(f"EXPLAIN {query}")
        assert requests(cluster, twins, query) < 20, "only the first batch has new keys"


def joins_lock_ordinary_tables_too(test, cluster):
    twins = tickets(cluster, "holder", KINDS)
    join = "SELECT * FROM kinds k JOIN tickets t USING (id) WHERE tenant = 1"
    owned = "SELECT * FROM kinds k JOIN tickets t ON tenant = k.id WHERE k.id = 1 ORDER BY t.id"
    in_batches(cluster, twins, f"{join} FOR UPDATE", f"{join} FOR SHARE OF t, k", f"{owned} FOR UPDATE",
               f"{owned} FOR UPDATE OF t, k", f"{join} ORDER BY id LIMIT 150 FOR UPDATE SKIP LOCKED")
    others = second_sessions(cluster, "holder")
    for other in others:
        other("BEGIN; UPDATE kinds SET n = 0 WHERE id = 5; SELECT FROM tickets WHERE id = 7 FOR UPDATE")
    for statement in (f"{join} ORDER BY id LIMIT 9 FOR UPDATE SKIP LOCKED", f"{owned} LIMIT 3 FOR SHARE",
                      f"{join} ORDER BY id LIMIT 9 FOR UPDATE OF t, k SKIP LOCKED"):
        same_locks(cluster, twins, statement, "id FROM kinds", "tenant, id FROM tickets")
    twins.script(f"{join} FOR UPDATE NOWAIT -- 55P03")
    outcomes = []
    for session, other in zip((twins.plain, twins.spread), others):
        done = in_background(session, f"{join} AND n > 0 FOR UPDATE")
        await_lock_waits(cluster)
        other("SELECT FROM kinds JOIN tickets USING (id) WHERE id > 5 FOR UPDATE NOWAIT; COMMIT")
        outcomes.append(sorted(done.result()))
    assert outcomes[0] == outcomes[1]


def a_reference_table_may_have_before_triggers(test, cluster):
    twins = tickets(cluster, "keeper", KINDS + """
        CREATE TABLE gone (id int);
        CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN
          INSERT INTO gone VALUES (OLD.id); RETURN CASE WHEN OLD.n % 10 > 0 THEN coalesce(NEW, OLD) END; END$$;
        CREATE TRIGGER keep BEFORE UPDATE OR DELETE ON kinds FOR EACH ROW EXECUTE FUNCTION keep()""", kinds=None)
    same_locks(cluster, twins, "DELETE FROM kinds WHERE id < 30", "id FROM kinds")
    in_batches(cluster, twins, "UPDATE kinds SET id = -id", "DELETE FROM kinds WHERE n > 100",
               "UPDATE kinds SET id = id, n = n + 1000 FROM generate_series(1, 12) WHERE n % 10 > 0",
               "MERGE INTO kinds USING generate_series(1, 90) i ON id = -i WHEN MATCHED THEN DELETE")
    twins.script("UPDATE kinds SET id = 1 -- 23505")
    twins.script("SELECT * FROM tickets t JOIN kinds k ON t.id = abs(k.id)\nTABLE gone")


def a_failing_row_is_shown_as_by_postgresql(test, cluster):
    twins = Twins(cluster, "shower", """
        CREATE TYPE side AS ENUM ('left', 'right'); CREATE TYPE pair AS (a int, b text);
        CREATE TABLE shown (k int, gone int, n int NOT NULL, s text, side side, pair pair, sides side[], at timestamptz);
        ALTER TABLE shown DROP gone; SET timezone = 'Asia/Tokyo';
        INSERT INTO shown VALUES (1, 1, 'a, (b', 'right', (1, repeat('long', 9999)), '{left}', '2030-01-01Z')""", {"shown": "k"})
    same_error(twins, "UPDATE shown SET n = nullif(n, 1) WHERE k = 1", "23502")
    assert "at shard group" in twins.spread.error.diag.context and not twins.spread.error.diag.datatype_name


main(upserts_alternate_between_partitions, nested_loops_look_up_in_batches, joins_lock_ordinary_tables_too,
     a_reference_table_may_have_before_triggers, a_failing_row_is_shown_as_by_postgresql, shared=logging_groups)
