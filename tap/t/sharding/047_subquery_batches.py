#!/usr/bin/python3
"""Correlated subqueries that the coordinator evaluates read their rows in batches, and nobody can tell."""
from pgquorum_tap import main
from pgquorum_tap.protocol import SYNC, Client, bind, execute, parse
from pgquorum_tap.sharding import in_background
from pgquorum_tap.tenants import EVENTS, in_batches, logging_groups, rows_sent, same_locks, second_sessions, tickets
from pgquorum_tap.waiting import wait_for

PICKS = """
CREATE TABLE picks AS SELECT i, nullif(i % 8, 0) tenant, i % 198 + 1 id, 'topic' || i % 9 topic FROM generate_series(1, 600) i;
ALTER TABLE picks ADD PRIMARY KEY (i); ANALYZE picks; CREATE SEQUENCE drawn;"""
OWN = "FROM tickets t WHERE t.tenant = p.tenant"
COUNT = f"(SELECT count(*) {OWN} AND t.id <= p.id)"
TITLE = f"(SELECT title {OWN} AND t.id = p.id)"
FAILS = f"(SELECT max(t.id / (i - 6)) {OWN})"  # for the sixth pick


def subqueries_run_in_batches(test, cluster):
    twins = tickets(cluster, "asker", PICKS + EVENTS, events="tenant")
    queries = (
        f"SELECT p.*, {COUNT}, coalesce({TITLE}, topic) FROM picks p",
        f"SELECT p::text, ctid, {TITLE} FROM picks p WHERE i > 9 AND {COUNT} > 50 AND ({TITLE} < 'topic7' OR i < 99)",
        f"SELECT CASE WHEN i <> 6 THEN {FAILS} END, i = 6 OR {FAILS} > 0, coalesce(tenant, {FAILS}) FROM picks p",
        f"SELECT CASE tenant WHEN 6 THEN 0 WHEN 2 THEN {FAILS} ELSE -{FAILS} END, tenant <> 6 AND {FAILS} > 0 FROM picks p",
        f"SELECT * FROM picks p WHERE i = 6 OR {FAILS} > 0",
        f"SELECT count(*) FROM picks p WHERE {COUNT} % 3 = 1",
        f"SELECT i, CASE WHEN EXISTS (SELECT {OWN} AND t.id > i AND t.id < 9) THEN topic END FROM picks p",
        f"SELECT i, topic IN (SELECT title {OWN} AND t.id < 7), ARRAY(SELECT t.id {OWN} ORDER BY 1 LIMIT 2) FROM picks p",
        "SELECT i, (SELECT count(*) FROM tickets WHERE title = topic) FROM picks",
        "SELECT i, (SELECT n FROM events e WHERE (e.tenant, day) = (p.tenant, id)) FROM picks p",
        "SELECT id, (SELECT title FROM tickets t WHERE (t.tenant, t.id) = (p.id % 5, p.tenant)) FROM notes p",
        f"SELECT id, (SELECT title {OWN} AND t.id = min(p.i)) FROM picks p GROUP BY ROLLUP (id, tenant) HAVING {COUNT} > 9",
        f"SELECT q.i, {TITLE} FROM picks q LEFT JOIN picks p ON p.i = q.i * 2 WHERE {COUNT} < q.id",
        f"WITH p AS MATERIALIZED (TABLE picks) SELECT {COUNT} + (SELECT max(i) FROM p) FROM p UNION ALL SELECT {COUNT} FROM p",
        f"SELECT i, {TITLE} FROM picks p ORDER BY i LIMIT 200",
        f"SELECT i, {COUNT} FROM picks p ORDER BY topic, i LIMIT 100 OFFSET 9",
        f"SELECT id, {COUNT} > 999 FROM picks p ORDER BY id FETCH FIRST 100 ROWS WITH TIES",
        f"SELECT i FROM picks p WHERE {COUNT} > 50 ORDER BY i LIMIT 100",
        f"SELECT ARRAY(SELECT {COUNT} FROM picks p ORDER BY topic, i LIMIT k) FROM (VALUES (5), (0), (90), (9)) v (k)",
        f"SELECT (SELECT max(n) FROM (SELECT (SELECT count(*) {OWN} AND t.id < k) n FROM picks p OFFSET 0) s)"
        " FROM (VALUES (5), (90)) v (k)",
        f"SELECT sum({COUNT}), avg({COUNT} + i), count(DISTINCT {TITLE}), sum({FAILS}) FILTER (WHERE i < 6) FROM picks p",
        f"SELECT topic, string_agg({TITLE}, ',' ORDER BY i) FROM picks p GROUP BY ROLLUP (topic) HAVING max({COUNT}) > 9",
        f"SELECT ARRAY(SELECT sum((SELECT count(*) {OWN} AND t.id < k)) FROM picks p GROUP BY topic ORDER BY 1)"
        " FROM (VALUES (5), (90)) v (k)",
        f"SELECT i, {COUNT} + rank() OVER (PARTITION BY topic ORDER BY id), lag(id) OVER (ORDER BY i) FROM picks p",
        f"SELECT p.i, q.i FROM picks q JOIN picks p ON p.i = q.id * 2 AND {COUNT} < q.i",
        f"UPDATE picks p SET (id, topic) = (SELECT t.id + 1, title {OWN} AND t.id = p.id) WHERE id < 190 RETURNING *",
        f"UPDATE picks p SET topic = {TITLE} WHERE {COUNT} > 20 RETURNING *",
        "UPDATE tickets p SET votes = (SELECT sum(votes) + 1 FROM tickets t WHERE t.id = p.id) WHERE id < 120 RETURNING *",
        f"INSERT INTO tickets SELECT tenant, -i, {COUNT} FROM picks p WHERE tenant > 0 RETURNING *",
        f"DELETE FROM picks p WHERE {COUNT} > 200 RETURNING *")
    plans = {query: str(twins.spread(f"EXPLAIN VERBOSE {query}")) for query in queries}
    in_batches(cluster, twins, *queries)
    for query, plan in plans.items():
        assert "Distributed Subquery" in plan, (query, plan)
    twins.script(f"SET plan_cache_mode = force_generic_plan; PREPARE q AS SELECT i, {COUNT} FROM picks p WHERE id > $1")
    in_batches(cluster, twins, "EXECUTE q (0)", "EXECUTE q (9)")


def aggregates_with_filters_and_windows_run_them_in_batches(test, cluster):
    twins = tickets(cluster, "summer", PICKS)
    in_batches(
        cluster, twins,
        f"SELECT sum({FAILS}) FILTER (WHERE i % 6 > 0), array_agg({TITLE} ORDER BY i) FILTER (WHERE tenant > 1) FROM picks p",
        f"SELECT id, count(*) FILTER (WHERE {COUNT} > 9) FROM picks p GROUP BY 1"
        f" HAVING sum({FAILS}) FILTER (WHERE {COUNT} <> 7) > 0",
        f"SELECT i, sum({COUNT}) OVER (PARTITION BY topic ORDER BY id), max({TITLE}) OVER () FROM picks p",
        f"SELECT i, avg({FAILS}) FILTER (WHERE i <> 6) OVER (ORDER BY i ROWS BETWEEN 2 PRECEDING AND 1 FOLLOWING) FROM picks p")
    twins.script(f"""
        SELECT lag({FAILS}) OVER (ORDER BY i) FROM picks p WHERE i <= 6
        SELECT sum({FAILS}) OVER (ORDER BY i ROWS BETWEEN 2 PRECEDING AND 1 PRECEDING) FROM picks p WHERE i <= 6
        SELECT sum({FAILS}) OVER (ORDER BY i DESC ROWS BETWEEN 1 FOLLOWING AND 2 FOLLOWING) FROM picks p WHERE i <= 6
        SELECT sum({FAILS}) OVER (ROWS CURRENT ROW EXCLUDE CURRENT ROW) FROM picks p WHERE i <= 6
        SELECT sum({FAILS}) OVER (ORDER BY i) FROM picks p ORDER BY i LIMIT 5
        SELECT * FROM (SELECT sum({FAILS}) OVER w, rank() OVER w FROM picks p WINDOW w AS (ORDER BY i)) s WHERE rank < 5""")


def a_limit_bounds_the_sort_below(test, cluster):
    twins = tickets(cluster, "sorter", PICKS)
    ordered = f"(SELECT topic, i, {COUNT} n FROM picks p ORDER BY 1, 2)"
    for query in (f"{ordered} LIMIT 5", f"SELECT n + 1 FROM {ordered} s LIMIT 5", f"{ordered} UNION ALL {ordered} LIMIT 5",
                  f"{ordered} UNION ALL {ordered} ORDER BY 1, 2 LIMIT 5 OFFSET 2"):
        twins.script(query)
        plan = str(twins.spread(f"EXPLAIN ANALYZE {query}"))
        assert "Distributed Subquery" in plan and "top-N" in plan and "quicksort" not in plan, plan
    twins.script(f"SELECT * FROM {ordered} s WHERE n % 7 = 1 LIMIT 5")


def the_inner_side_may_be_a_join(test, cluster):
    twins = tickets(cluster, "joiner", PICKS)
    side = "(SELECT id FROM {} t WHERE t.tenant = p.{} AND t.id < 9 ORDER BY id LIMIT 5)".format
    join = f"(SELECT sum(a.id * b.id) FROM {side('tickets', 'tenant')} a LEFT JOIN {side('notes', 'id')} b USING (id))"
    methods = ("hashjoin", "mergejoin", "nestloop")
    for method in methods:
        twins.script("; ".join(f"SET enable_{other} = {other == method}" for other in methods))
        in_batches(cluster, twins, f"SELECT i, {join} FROM picks p WHERE i < 200",
                   f"SELECT * FROM picks p, LATERAL {join} j WHERE i < 200")
        twins.script(f"""
            SELECT * FROM picks p, LATERAL (SELECT sum(b.id) FROM {side('notes', 'tenant')} a
              LEFT JOIN tickets b ON (b.tenant, b.id) = (a.id, p.id)) j WHERE i < 20""")


def only_what_postgresql_evaluates_can_fail(test, cluster):
    twins = tickets(cluster, "doubter", PICKS)
    twins.script(f"""
        SELECT {FAILS} FROM picks p -- 22012
        SELECT (SELECT id {OWN} AND t.id < i - 3) FROM picks p WHERE i < 20 -- 21000
        SELECT (SELECT id {OWN} AND t.id < i - 3) FROM picks p ORDER BY i LIMIT 5
        SELECT {FAILS} FROM picks p ORDER BY i LIMIT 5
        SELECT i::money, sum({FAILS}) FROM picks p GROUP BY GROUPING SETS ((i::money), (topic)) LIMIT 2
        SELECT {COUNT} / (i - 6) FROM picks p ORDER BY i LIMIT 5
        SELECT {COUNT} FROM picks p WHERE 1 / (i - 6) < 9 LIMIT 5
        SELECT {COUNT} FROM picks p WHERE i < 6 OR id > (SELECT i FROM picks) LIMIT 5
        SELECT {COUNT}, CASE WHEN i % 6 > 0 THEN {FAILS} END, {COUNT} = 7 OR {FAILS} > 0 FROM picks p WHERE i < 20
        SELECT {FAILS} FROM picks p WHERE {COUNT} <> 7
        SELECT (SELECT max(t.id / (i - 6)) {OWN} AND i <> 6) FROM picks p WHERE i < 20
        SELECT n, nextval('drawn'), {COUNT} FROM (SELECT *, nextval('drawn') n FROM picks WHERE i < 20) p
        UPDATE picks p SET (id, topic) = (SELECT t.id + 1, title {OWN} AND t.id = p.id), tenant = {COUNT}
          WHERE i < 9 RETURNING *""")
    same_locks(cluster, twins, f"SELECT (SELECT title {OWN} AND t.id = p.id FOR UPDATE) FROM picks p LIMIT 5",
               "tenant, id FROM tickets")
    twins.script(f"""
        SET plan_cache_mode = force_generic_plan; SET enable_sort = off
        PREPARE q (int) AS SELECT i FROM picks p WHERE (i < 6 OR id > 1 / $1) AND {COUNT} >= 0 ORDER BY i LIMIT 5
        EXECUTE q (0)""")
    same_locks(cluster, twins, f"SELECT {COUNT} FROM picks p ORDER BY i LIMIT 5 FOR UPDATE", "i FROM picks")


def cursors_and_merge_joins_keep_their_position(test, cluster):
    twins = tickets(cluster, "walker", PICKS)
    twins.script(f"""
        BEGIN; DECLARE c CURSOR FOR SELECT i, {COUNT} FROM picks p; FETCH 5 FROM c
        DELETE FROM picks WHERE CURRENT OF c RETURNING i
        FETCH BACKWARD 2 FROM c
        COMMIT; SET enable_hashjoin = off; SET enable_nestloop = off; SET enable_material = off; SET enable_sort = off
        CREATE INDEX ON picks (id)
        SELECT p.i, q.i FROM picks q LEFT JOIN picks p ON p.id = q.id AND {COUNT} > 2 WHERE q.id < 9""")


def current_of_finds_the_row_that_a_portal_has_returned(test, cluster):
    twins = tickets(cluster, "driver", PICKS + """
        CREATE TABLE parent AS SELECT * FROM picks WHERE i < 7; CREATE TABLE child () INHERITS (parent);
        INSERT INTO child SELECT * FROM picks WHERE i >= 7; CREATE INDEX ON picks (id, tenant);""")
    info = twins.plain.connection.info
    for table, query in (("picks", f"SELECT i, {COUNT} FROM picks p"),
                         ("picks", f"SELECT {COUNT} FROM picks p ORDER BY id"),
                         ("picks", f"SELECT {TITLE} FROM picks p WHERE {COUNT} > 3"),
                         ("picks", f"SELECT {COUNT} FROM picks p WHERE i % 2 = 0"),
                         ("picks", f"SELECT {COUNT} FROM (TABLE picks LIMIT 99) p"),
                         ("parent", f"SELECT {COUNT} FROM parent p")):
        deleted = {"plain": [], "spread": []}
        for kind, rows in deleted.items():
            client = Client(info.host, info.port, user="driver", database="postgres")
            client.value(f"BEGIN; SET search_path = driver_{kind}; SET enable_sort = off")
            client.ask(parse("", query), bind("", portal="c"), SYNC)
            for _ in range(3):
                client.ask(execute("c", 5), SYNC)
                rows.append(client.value(f"DELETE FROM {table} WHERE CURRENT OF c RETURNING 'row ' || i"))
            client.close()
        assert deleted["plain"] == deleted["spread"] and deleted["plain"][-1].startswith("row"), (query, deleted)
    in_batches(cluster, twins, f"SELECT i, {COUNT} FROM parent p",
               f"BEGIN; DECLARE c NO SCROLL CURSOR WITH HOLD FOR SELECT i, {COUNT} FROM parent p; FETCH 200 FROM c")
    twins.script("DELETE FROM parent WHERE CURRENT OF c RETURNING i\nCOMMIT\nFETCH ALL FROM c")


def an_outer_value_fails_only_if_a_row_reaches_it(test, cluster):
    twins = tickets(cluster, "divider")
    outer = "FROM (VALUES (7, 0, 'x('), (1, 5, '20300105')) p (tenant, n, v)"  # the first has no tickets
    for subquery in (f"sum(t.id * (100 / n)) {OWN}",
                     f"count(*) {OWN} AND CASE WHEN votes > 0 THEN t.id = v::int ELSE title = v END",
                     f"title {OWN} AND CASE WHEN t.id = 3 THEN 100 / n > 0 END",
                     f"max(CASE WHEN t.id > 999 THEN 100 / (n - 5) END) {OWN} AND t.id = ANY (ARRAY[n, 9])",
                     f"count(*) {OWN} AND title ~ v",
                     f"t.id / n {OWN} GROUP BY 1 HAVING t.id / n > 3 ORDER BY 1 LIMIT 1",
                     f"max(opened - v::timestamptz) {OWN}",
                     f"count(*) FILTER (WHERE opened < v::timestamptz) {OWN}",
                     f"t.id {OWN} ORDER BY opened - v::timestamptz LIMIT 1",
                     f"v::date + t.id {OWN} ORDER BY t.id LIMIT 1",
                     f"sum(s.id * (100 / m)) FROM (SELECT t.id, n m {OWN}) s",
                     f"count(*) {OWN} AND (t.id / greatest(votes, length(concat(n))) > 1 OR n = 5)",
                     "sum(t.id / n) FROM tickets t LIMIT n"):
        twins.script(f"SELECT (SELECT {subquery}) {outer}")
        twins.script(f"SELECT * {outer}, LATERAL (SELECT {subquery}) s")
    twins.script(f"""
        SELECT (SELECT sum(t.id * (100 / (n - 5))) {OWN}) {outer} -- 22012
        SELECT (SELECT t.id FROM tickets t ORDER BY 1 LIMIT 1 OFFSET -n) {outer} -- 2201X
        SELECT (SELECT t.id FROM tickets t ORDER BY 1 LIMIT -n OFFSET 1) {outer} -- 2201W""")
    for condition in ("opened > now() - n * interval '1 day'", "t.id = ANY (ARRAY[n, 3])"):
        query = f"SELECT (SELECT sum(votes::float) FILTER (WHERE {condition}) {OWN}) {outer}"
        assert rows_sent(twins, query) == 2
        assert "(SELECT $" not in str(twins.spread(f"EXPLAIN VERBOSE {query}"))


def a_changed_row_gets_its_own_answer(test, cluster):
    for name, keys in (("waiter", {}), ("spreader", {"picks": "i"})):
        twins = tickets(cluster, name, PICKS, **keys)
        for statement in (f"UPDATE picks p SET topic = {TITLE} WHERE i < 30 AND {COUNT} < 99 RETURNING *",
                          f"UPDATE picks p SET (topic) = {TITLE} WHERE i < 30 RETURNING *",
                          f"SELECT i, {TITLE} FROM picks p WHERE i < 30 AND {COUNT} < 99 FOR UPDATE"):
            assert "Distributed Subquery" in str(twins.spread(f"EXPLAIN {statement}"))
            outcomes = []
            for session, other in zip((twins.plain, twins.spread), second_sessions(cluster, name)):
                other("BEGIN; UPDATE picks SET id = id + i * 6 WHERE i IN (3, 9, 20)")
                done = in_background(session, statement)
                wait_for(lambda: any(server.value("SELECT count(*) FROM pg_locks WHERE NOT granted")
                                     for server in (cluster, *cluster.groups.values())), "a session waits for a lock")
                other("COMMIT")
                outcomes.append(sorted(done.result()))
            assert outcomes[0] == outcomes[1], statement


main(subqueries_run_in_batches, the_inner_side_may_be_a_join, only_what_postgresql_evaluates_can_fail,
     aggregates_with_filters_and_windows_run_them_in_batches, a_limit_bounds_the_sort_below,
     current_of_finds_the_row_that_a_portal_has_returned, an_outer_value_fails_only_if_a_row_reaches_it,
     cursors_and_merge_joins_keep_their_position, a_changed_row_gets_its_own_answer, shared=logging_groups)
