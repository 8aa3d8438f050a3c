#!/usr/bin/python3
"""The coordinator computes keys and parameters ahead of the rows, but fails only for those that the query needs."""
from pgquorum_tap import main
from pgquorum_tap.sharding import AdminSession
from pgquorum_tap.tenants import EVENTS, logging_groups, requests, rows_sent, same_error, tickets
from pgquorum_tap.twins import Twins

OBJECTS = """
CREATE FUNCTION given(text) RETURNS boolean STABLE LANGUAGE plpgsql AS 'BEGIN RETURN length($1) > 0; END';
CREATE FUNCTION number(text) RETURNS integer STABLE LANGUAGE plpgsql AS 'BEGIN RETURN $1; END';
CREATE FUNCTION allowed(text) RETURNS boolean STABLE LANGUAGE sql AS 'SELECT count(*) * length($1) > 0 FROM notes';
CREATE VIEW later WITH (security_barrier) AS SELECT * FROM tickets WHERE id > 1;"""


def a_test_of_a_value_guards_its_conversion(test, cluster):
    twins = tickets(cluster, "searcher")
    for condition, value in (("tenant = 1 AND ($1 = '' OR opened < $1::timestamptz)", "2030-01-05"),
                             ("opened < $1::timestamptz AND $1 <> ''", "2030-01-05"),
                             ("NOT ($1 <> '' AND (id = 200 OR opened < $1::timestamptz))", "2030-01-05"),
                             ("id > 1 AND ascii($1) > 0 AND ($1::int = 0 OR title = concat('topic', $1))", "3"),
                             ("length($1) = 0 OR opened < $1::timestamptz", "2030-01-05"),
                             ("$1 <> '' AND tenant = $1::int AND EXISTS (SELECT FROM notes WHERE tenant = tickets.tenant)", "3"),
                             ("$1 <> '' AND tenant = $1::int", "3")):
        query = f"SELECT count(*) FROM tickets WHERE {condition}"
        twins.script(f"DEALLOCATE ALL; PREPARE q (text) AS {query}")
        for argument in ("''", f"'{value}'", "NULL"):
            assert rows_sent(twins, f"EXECUTE q ({argument})") <= 2
        twins.script(f"SELECT ({query.replace('$1', 'v')}) FROM unnest(ARRAY['', '{value}', NULL]) v")
    twins.script("""
        EXECUTE q ('x') -- 22P02
        PREPARE change (text) AS UPDATE tickets SET opened = $1::timestamptz WHERE $1 <> '' RETURNING *
        EXECUTE change ('')
        EXECUTE change ('2030-01-05')
        SET plan_cache_mode = force_generic_plan; PREPARE scan (text) AS SELECT * FROM tickets WHERE $1 <> '' AND tenant = $1::int
        EXECUTE scan ('')
        EXECUTE scan ('3')
        PREPARE nested (text) AS SELECT * FROM notes LEFT JOIN
            (SELECT id, title FROM tickets WHERE $1 <> '' AND tenant = $1::int) t USING (id) FOR SHARE OF notes
        EXECUTE nested ('3')
        PREPARE lax (text) AS UPDATE tickets SET title = 100 / greatest(length(concat($1, 1)), 0) WHERE $1 <> ''
        EXECUTE lax ('')""")
    twins.same("EXECUTE nested ('')")  # PostgreSQL 18 fails too


def a_cursor_reads_a_setting_as_an_index_scan_does(test, cluster):
    tickets(cluster, "setter").script("""
        BEGIN; SET enable_seqscan = off; SET enable_bitmapscan = off; SET app.t = 1
        DECLARE c CURSOR FOR SELECT tenant, current_setting('app.t') FROM tickets WHERE tenant = current_setting('app.t')::int
        FETCH 2 FROM c
        SET app.t = 2
        FETCH ALL FROM c
        COMMIT""")


def a_changed_key_is_not_sought_in_the_former_chunk(test, cluster):
    twins = tickets(cluster, "switcher")
    for columns in ("id", "count(*)"):
        query = f"SELECT {columns} FROM tickets WHERE tenant = current_setting('app.t')::int AND id = 1"
        outcomes = set()
        for tenant in range(1, 7):
            twins.script(f"BEGIN; SET app.t = 1; DECLARE c CURSOR FOR {query}; SET app.t = {tenant}")
            outcomes.add(str(twins.spread.outcome("FETCH ALL FROM c")))
            twins.script("ROLLBACK")
        assert outcomes == {"[(1,)]", "0A000"}, outcomes


def any_test_guards_all_that_it_skips(test, cluster):
    twins = tickets(cluster, "skipper", OBJECTS + EVENTS, events="tenant")
    twins.script("""
        PREPARE q (int) AS SELECT count(*) FROM tickets WHERE id > 0 OR 10 / $1 > 1; EXECUTE q (0) -- 22012
        SET plan_cache_mode = force_generic_plan""")
    for shape in ("SELECT id FROM later WHERE {} AND tenant = $1::int AND id < 4",
                  "SELECT count(*) FROM tickets WHERE {} AND tenant = ANY (ARRAY[number($1), 2])",
                  "SELECT count(*) FROM (SELECT * FROM tickets WHERE {} AND tenant = $1::int) t",
                  "SELECT count(*) FROM notes FULL JOIN (SELECT id FROM tickets WHERE {} AND tenant = $1::int) t USING (id)",
                  "SELECT CASE WHEN {} THEN (SELECT count(*) FROM tickets WHERE tenant = $1::int) END",
                  "SELECT {} AND EXISTS (SELECT FROM tickets WHERE tenant = $1::int)",
                  "SELECT count(*) FROM notes WHERE tenant = 1 AND (NOT {} OR id > number($1))",
                  "SELECT count(*) FILTER (WHERE {} AND id > number($1)) FROM notes",
                  "SELECT sum(id + 100 / greatest(number($1), 0)), number(0 || $1) FROM notes WHERE {}",
                  "SELECT id % number($1), count(*) FROM notes WHERE {} GROUP BY 1 HAVING id % number($1) < 2",
                  "SELECT count(*) FROM notes n WHERE {} AND EXISTS"
                  " (SELECT FROM tickets t WHERE t.tenant = n.tenant AND $1::text > '' AND t.id = n.id * number($1))",
                  "SELECT tenant FROM notes GROUP BY 1 HAVING NOT {} OR count(*) > number($1)",
                  "SELECT count(*) FROM notes WHERE id < 0 OR (id = 1 OR NOT {}) OR id = number($1)",
                  "SELECT count(*) FROM tickets WHERE CASE WHEN {} THEN $1::int > 0 AND opened <> now() END",
                  "SELECT count(*) FROM events WHERE n > number($1) AND {}",
                  "UPDATE tickets SET votes = number($1) WHERE {} AND tenant = number($1) AND id < 4 RETURNING *"):
        for guard in ("$1 <> ''", "trim($1) <> ''", "given($1)"):
            query = shape.format(guard)
            twins.script(f"DEALLOCATE ALL; PREPARE q (text) AS {query}")
            for argument in ("('3')", "('')", "(NULL)", "('x') -- 22P02"):
                twins.script(f"EXECUTE /* {query} */ q {argument}")
            if query.startswith("SELECT"):
                twins.script(f"SELECT * FROM unnest(ARRAY['3', '', NULL]) v, LATERAL ({query.replace('$1', 'v')} OFFSET 0) s")
    twins.script("""
        SELECT count(*) FROM tickets WHERE 'all' = 'all' OR opened > to_timestamp('all', 'YYYY')
        SELECT (SELECT count(*) FROM tickets WHERE abs(n) = 1 OR opened > now() + n * interval '999999y')
          FROM generate_series(1, 1) n
        SELECT (SELECT id FROM tickets WHERE id < 0 ORDER BY v::int > 0 AND title > concat(v) LIMIT 1) FROM unnest(ARRAY['']) v
        PREPARE kind (text, text) AS SELECT count(*) FROM tickets WHERE $1 = 'id' AND id = number($2)
        EXECUTE kind (NULL, 'x')
        SELECT (SELECT count(*) FROM notes WHERE id < 0 AND (10 / v::int > 1 OR id = number(v))) FROM unnest('{0}'::text[]) v""")


def a_bad_value_fails_only_if_a_row_needs_it(test, cluster):
    """Each statement needs $1 unless $2 is empty."""
    twins = tickets(cluster, "deferrer", OBJECTS)
    for query in ("UPDATE tickets SET votes = number($1) WHERE allowed($2) AND id = 1",
                  "UPDATE tickets SET votes = number($1) WHERE tenant = 1 AND id = length($2) RETURNING *",
                  "UPDATE tickets SET votes = concat($1)::int WHERE tenant = 1 AND id = length($2)",
                  "SELECT sum(id * number($1)) FROM tickets WHERE allowed($2)",
                  "SELECT CASE WHEN given($2) THEN max(id + number($1)) END FROM notes WHERE tenant = length($2)",
                  "SELECT id FROM tickets WHERE tenant = 1 AND (id > length($2) OR id * number($1) > id) FOR UPDATE",
                  "SELECT (SELECT count(*) FROM notes WHERE v = '' OR id * number($1) > id) FROM unnest(ARRAY['', $2]) v",
                  "SELECT (SELECT count(*) FROM tickets WHERE tenant = n AND (id < 0 OR votes > number(v)))"
                  " FROM (VALUES (1, '1'), (length($2), $1)) o(n, v)",
                  "SELECT count(*) FROM tickets WHERE tenant = 1 AND ((SELECT NOT given($2)) OR id > (SELECT number($1)))",
                  "SELECT id FROM tickets WHERE (SELECT NOT given($2)) OR tenant = (SELECT number($1))",
                  "SELECT id FROM tickets WHERE ascii((SELECT $2)) = 0 OR tenant = (SELECT number($1))",
                  "SELECT id FROM tickets WHERE CASE WHEN id = length($2) THEN tenant > (SELECT number($1)) END",
                  "SELECT id FROM tickets WHERE id > length($2) OR ((SELECT $1)::int > 1 AND id >= (SELECT 1))",
                  "SELECT id FROM tickets WHERE id > length($2) OR id * number((SELECT $1)) > id",
                  "SELECT (SELECT count(*) FROM notes WHERE tenant = length($2) AND id <> number(v)) FROM unnest(ARRAY[$1]) v"):
        for mode in ("custom", "generic"):
            twins.script(f"SET plan_cache_mode = force_{mode}_plan; DEALLOCATE ALL; PREPARE q (text, text) AS {query}")
            for arguments in ("('x', '')", "('3', 'y')", "('x', 'y') -- 22P02"):
                twins.script(f"EXECUTE /* {mode}: {query} */ q {arguments}")


def a_case_without_else_is_computed_as_a_guard(test, cluster):
    twins = tickets(cluster, "chooser")
    for kind in ("", "IS TRUE", "IS NOT TRUE", "IS FALSE", "IS NOT FALSE", "IS UNKNOWN", "IS NOT UNKNOWN"):
        twins.script(f"SELECT b, (SELECT count(*) FROM tickets WHERE id = CASE WHEN b {kind} THEN 1 END)"
                     " FROM unnest(ARRAY[true, false, NULL]) b")


def a_deferred_error_is_raised_as_it_was(test, cluster):
    twins = tickets(cluster, "reporter", OBJECTS + """
        CREATE FUNCTION refuse(text) RETURNS integer STABLE LANGUAGE plpgsql AS 'BEGIN RAISE USING DETAIL = $1; END';""")
    same_error(twins, "SELECT max(refuse('first')) FILTER (WHERE id < 0), max(refuse('second')) FROM tickets", "P0001")
    assert "refuse(text)" in twins.spread.error.diag.context
    same_error(twins, "SELECT (SELECT count(*) FROM tickets WHERE tenant = n AND id + refuse(n::text) > 0)"
                      " FROM generate_series(-3, 1) n", "P0001")
    twins.script("SELECT count(*) FROM tickets WHERE tenant = 77 AND votes > number('x') -- 22P02")  # in an estimate


def a_later_batch_can_raise_a_deferred_error(test, cluster):
    twins = Twins(cluster, "fetcher", "CREATE TABLE wide AS SELECT n, repeat('x', 1000) filler FROM generate_series(1, 8000) n",
                  {"wide": "n"}, chunks=4)
    late = 0
    for row in range(1, 9):
        twins.script(f"BEGIN; DECLARE c CURSOR FOR SELECT * FROM wide WHERE n <> {row} OR n * concat('x')::int > n")
        if twins.spread.outcome("FETCH c") != "22P02":
            late += 1
            twins.script("MOVE ALL c -- 22P02")
        twins.script("ROLLBACK")
    assert late > 0


def deferring_costs_little_for_each_outer_row(test, cluster):
    twins = tickets(cluster, "repeater", OBJECTS)
    AdminSession(cluster)("GRANT pg_read_all_stats TO repeater")
    query = "SELECT (SELECT count(*) FROM tickets WHERE tenant = 1 AND {}) FROM generate_series(1, 50) n"

    def savepoints():
        return sum(group.log_since("node1").count("SAVEPOINT") for group in cluster.groups.values())
    before = savepoints()
    twins.script(query.format("id = number(allowed(n::text)::int::text)"))
    twins.script(query.format("id = n AND (votes > 1 OR allowed('x'))"))
    assert savepoints() - before < 10
    policy = "SELECT id FROM tickets WHERE allowed('') OR id = {} OR votes = {}"
    assert requests(cluster, twins, policy.format("(SELECT 1)", "(SELECT 2)")) <= requests(cluster, twins, policy.format(1, 2))
    before = savepoints()
    twins.script(f"BEGIN; {query.format('(votes > 1 OR allowed(n::text))')}")
    assert savepoints() - before >= 50
    twins.script("SELECT count(*) FROM pg_backend_memory_contexts WHERE name = 'CurTransactionContext'")
    twins.script("COMMIT")


def a_bad_outer_row_does_not_end_a_parallel_plan(test, cluster):
    twins = tickets(cluster, "gatherer", OBJECTS + """
        CREATE TABLE staged AS SELECT n, CASE WHEN n < 7 THEN '1' ELSE 'x' END v FROM generate_series(1, 9000) n;
        ALTER FUNCTION number PARALLEL SAFE; ANALYZE staged;""")
    twins.script("SET parallel_setup_cost = 0; SET parallel_tuple_cost = 0; SET min_parallel_table_scan_size = 0")
    query = "SELECT (SELECT max(id + number(v)) FROM tickets WHERE tenant = n) FROM staged WHERE n < 9"
    assert "Gather" in str(twins.spread(f"EXPLAIN {query}"))
    twins.script(query)


def groups_and_windows_are_computed_whatever_uses_them(test, cluster):
    tickets(cluster, "grouper", OBJECTS).script("""
        SELECT count(*) FROM notes WHERE tenant = 1
          GROUP BY id < 9 OR id > number('20') HAVING 1 = 1 OR (id < 9 OR id > number('20'))
        SELECT count(*) FROM tickets WHERE tenant = 1 GROUP BY id BETWEEN 1 AND 5 HAVING id BETWEEN 1 AND 5 AND count(*) > 0
        SELECT coalesce(t.id, n.id), count(*) FROM tickets t FULL JOIN notes n USING (tenant, id) GROUP BY id
        SELECT count(*) FROM tickets t FULL JOIN notes n USING (tenant, id)
          GROUP BY tenant, id % number('3') HAVING 1 = 0 OR coalesce(t.id, n.id) % number('3') > 0
        SELECT t.title FROM tickets t FULL JOIN notes n USING (tenant, id)
          GROUP BY t.tenant, t.id, id % number('3') HAVING 1 = 0 OR coalesce(t.id, n.id) % number('3') > 0
        SELECT (SELECT n + 1 > 0 OR ntile(greatest(extract(day FROM d)::int, 0)) OVER () > 0
          FROM tickets WHERE tenant = 1 AND id = 1) FROM (VALUES (1, now()), (2, now())) o (n, d)""")


def guards_cost_no_index_and_no_pushdown(test, cluster):
    twins = tickets(cluster, "saver")
    twins.script("""
        SET plan_cache_mode = force_generic_plan
        PREPARE q (text) AS SELECT count(*) FROM tickets WHERE $1 = '' OR title LIKE lower(concat($1, '%'))""")
    assert "(SELECT $" not in str(twins.spread("EXPLAIN VERBOSE EXECUTE q ('x')"))
    for condition in ("id = coalesce((SELECT 5), id)", "CASE (SELECT 1) WHEN 1 THEN id = 5 END"):
        assert "Filter" not in twins.spread.scans(f"SELECT id FROM tickets WHERE {condition}")[0]
    for subquery in ("count(*) FROM tickets WHERE tenant = n AND (n % 2 = 0 OR opened > now() - interval '1 day')",
                     "count(*) FROM tickets WHERE tenant = n AND (n % 2 = 0 OR opened > concat('2030-1-', n)::timestamptz)",
                     "bool_or(opened > timestamptz '2030-01-01' + n * interval '1d') FROM tickets WHERE tenant = n AND n%3 > 0"):
        assert rows_sent(twins, f"SELECT (SELECT {subquery}) FROM generate_series(1, 2) n") == 2


def a_key_counts_if_any_use_of_it_does(test, cluster):
    twins = tickets(cluster, "counter", OBJECTS)
    twins.script("""
        PREPARE q (text, boolean, boolean) AS
          SELECT count(*), (SELECT count(*) FROM notes WHERE $3 AND tenant = number($1))
          FROM tickets WHERE $2 AND tenant = number($1)
        EXECUTE q ('x', false, false)""")
    for tenant in range(1, 7):
        for tests in ("true, false", "false, true"):
            assert rows_sent(twins, f"EXECUTE q ('{tenant}', {tests})") == 1


def a_skipped_key_leaves_the_transaction_as_it_was(test, cluster):
    twins = tickets(cluster, "keeper", OBJECTS)
    twins.script("""
        SET plan_cache_mode = force_generic_plan
        PREPARE q (text) AS UPDATE tickets SET votes = votes + 1
          WHERE id < 3 AND ($1 = '' OR EXISTS (SELECT FROM notes WHERE tenant = $1::int)) RETURNING *""")
    for level in ("READ COMMITTED", "REPEATABLE READ"):
        twins.script(f"""
        BEGIN ISOLATION LEVEL {level}; EXECUTE q ('')
        DECLARE c CURSOR FOR SELECT sum(votes) FROM tickets; EXECUTE q ('')
        EXECUTE q ('3')
        FETCH c
        COMMIT; SELECT sum(votes) FROM tickets""")


def only_the_error_of_a_key_is_held_back(test, cluster):
    twins = tickets(cluster, "quitter", """
        CREATE FUNCTION fail(text) RETURNS integer STABLE LANGUAGE plpgsql AS 'BEGIN RAISE USING ERRCODE = $1; END';
        CREATE FUNCTION sought(integer) RETURNS integer STABLE LANGUAGE plpgsql AS 'BEGIN PERFORM FROM notes; RETURN $1; END';
        CREATE FUNCTION checked(integer) RETURNS integer STABLE LANGUAGE plpgsql
          AS 'BEGIN PERFORM FROM tickets WHERE $1 > 0 AND tenant = sought($1); RETURN $1; END';""")
    twins.script("""
        SET plan_cache_mode = force_generic_plan
        INSERT INTO tickets SELECT 1, checked(i) FROM generate_series(1, 2) i -- 23505
        PREPARE q (text) AS SELECT id FROM tickets WHERE $1 < '23' AND tenant = fail($1)
        EXECUTE q ('22000') -- 22000
        EXECUTE q ('28000')""")
    assert twins.spread.outcome("EXECUTE q ('57014')") == "57014"  # a cancellation


main(a_test_of_a_value_guards_its_conversion, any_test_guards_all_that_it_skips, a_key_counts_if_any_use_of_it_does,
     a_skipped_key_leaves_the_transaction_as_it_was, only_the_error_of_a_key_is_held_back, guards_cost_no_index_and_no_pushdown,
     groups_and_windows_are_computed_whatever_uses_them, a_bad_value_fails_only_if_a_row_needs_it,
     a_deferred_error_is_raised_as_it_was, a_bad_outer_row_does_not_end_a_parallel_plan,
     deferring_costs_little_for_each_outer_row, a_case_without_else_is_computed_as_a_guard,
     a_later_batch_can_raise_a_deferred_error,
     a_cursor_reads_a_setting_as_an_index_scan_does, a_changed_key_is_not_sought_in_the_former_chunk, shared=logging_groups)
