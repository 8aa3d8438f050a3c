#!/usr/bin/python3
"""GIN, hash, GiST and BRIN indexes find what a heap table has, also beside writers and after a crash."""
import concurrent.futures
import contextlib

import psycopg2

from pgquorum_tap import main
from pgquorum_tap.fusion import FusionServer
from pgquorum_tap.index_methods import SCHEMA, changes, compare_searches, create_indexes


def one_server(test):
    server = test.cluster(FusionServer, settings={"maintenance_work_mem": "1MB", "jit": "off"})
    server.sql(SCHEMA)
    return server


@contextlib.contextmanager
def session(server, first):
    with contextlib.closing(server.connect()) as link, link.cursor() as cursor:
        cursor.execute(first)
        yield cursor


def sqlstate(run, query):
    try:
        run(query)
    except psycopg2.Error as error:
        return error.pgcode
    return None


def searches_agree_with_heap(_, server):
    def write(start):
        for first in range(start, start + 1000, 50):
            server.sql(changes("item", first, first + 49))
    server.sql(changes("item", 1, 1000))
    with concurrent.futures.ThreadPoolExecutor() as pool:
        written = pool.map(write, (1001, 2001))
        create_indexes(server, "CONCURRENTLY")
        server.sql("VACUUM item")
        list(written)
    server.sql(changes("plain", 1, 3000))
    compare_searches(server, 1)
    server.sql("ALTER INDEX index_12_ SET (pages_per_range = 3)")
    for table in ("item", "plain"):
        server.sql(f"DELETE FROM {table} WHERE span << '[300,301)'")
        server.sql(f"VACUUM {table}")
    with session(server, "BEGIN; " + changes("item", 5001, 5200)):
        for table in ("item", "plain"):
            server.sql(changes(table, 3001, 4000))
        server.kill_all()
    compare_searches(server, 2)
    assert server.sql("SELECT * FROM system.fusion_check()") == []
    server.sql("DROP TABLE item")


def large_builds_and_long_values(_, server):
    server.sql("""CREATE TABLE large USING fusion AS SELECT ARRAY[i::text, 'all'] a, i::text t FROM generate_series(1, 15000) i;
                  CREATE INDEX ON large USING gin (a); CREATE INDEX ON large USING hash (t); CREATE INDEX ON large USING brin (t);
                  ALTER TABLE large ALTER t SET STORAGE EXTERNAL;
                  INSERT INTO large VALUES (ARRAY[repeat('x', 20000)], repeat('x', 20000))""")
    for condition, count in (("a @> '{all}'", 15000), ("a @> '{}'", 15001), ("a @> '{all,14999}'", 1), ("t >= 'x'", 1),
                             ("a @> ARRAY[repeat('x', 20000)]", 1), ("t = repeat('x', 20000)", 1)):
        assert server.value(f"SET enable_seqscan = off; SET work_mem = 64; SELECT count(*) FROM large WHERE {condition}") == count
    assert sqlstate(server.sql,
                    "INSERT INTO large SELECT ARRAY[string_agg(md5(i::text), '')] FROM generate_series(1, 200) i") == "54000"
    assert server.sql("SELECT * FROM system.fusion_check()") == []
    server.sql("DROP TABLE large")


def write_skew_is_found_through_each_method(_, server):
    for method in ("gin", "hash", "gist", "brin"):
        server.sql(f"CREATE TABLE skew (n int) USING fusion; CREATE INDEX ON skew USING {method} (n)")
        read = "BEGIN ISOLATION LEVEL SERIALIZABLE; SET LOCAL enable_seqscan = off; SELECT FROM skew WHERE n = "
        with session(server, read + "1") as one, session(server, read + "2") as two:
            one.execute("INSERT INTO skew VALUES (2); COMMIT")
            assert sqlstate(two.execute, "INSERT INTO skew VALUES (1); COMMIT") == "40001", method
        server.sql("DROP TABLE skew")


def the_check_misses_no_method(_, server):
    wanted = "CREATE OR REPLACE FUNCTION wanted(int) RETURNS bool IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN {}; END'"
    server.sql(wanted.format("false") + "; CREATE TABLE lacking USING fusion AS SELECT 1 AS n")
    methods = ("brin", "gin", "gist", "hash")
    for method in methods:
        server.sql(f"CREATE INDEX {method} ON lacking USING {method} (n) WHERE wanted(n)")
    server.sql(wanted.format("true"))
    assert server.sql("SELECT * FROM system.fusion_check() ORDER BY 1") == [(name, "no entry for row (0,1)") for name in methods]
    server.sql("DROP TABLE lacking")


def an_application_finds_its_methods_and_parameters(_, server):
    with session(server, "CREATE TABLE own USING fusion AS SELECT generate_series(1, 3000) AS n") as app:
        for method in ("btree", "hash", "gist"):
            app.execute(f"""CREATE INDEX loose ON own USING fusion_{method} (n) WITH (fillfactor = 20);
                            CREATE INDEX tight ON own USING {method} (n) WITH (fillfactor = 100);
                            SELECT amname, pg_get_indexdef(c.oid), pg_relation_size('loose') > 2 * pg_relation_size(c.oid)
                            FROM (TABLE pg_class) c JOIN pg_am a ON a.oid = relam WHERE relname = 'tight'""")
            definition = f"CREATE INDEX tight ON public.own USING {method} (n) WITH (fillfactor='100')"
            assert app.fetchall() == [(method, definition, True)]
            app.execute("DROP INDEX loose, tight")
        app.execute("CREATE INDEX quick ON own USING gin (n) WITH (fastupdate = off); ALTER INDEX quick SET (fastupdate = on)")
        assert ["has no effect" in notice for notice in app.connection.notices] == [True]


def set_unlogged_converts_a_table_with_its_indexes(_, server):
    with session(server, """CREATE TABLE lease (id serial PRIMARY KEY, n int) USING fusion;
                            CREATE INDEX ON lease USING gin (n); INSERT INTO lease (n) VALUES (7)""") as app:
        assert sqlstate(app.execute, "ALTER TABLE lease SET UNLOGGED") == "0A000"
        app.execute("SET default_table_access_method = fusion; SET enable_seqscan = off")
        for change, kind in (("UNLOGGED", ("heap", "u")), ("LOGGED, SET ACCESS METHOD fusion", ("fusion", "p"))):
            app.execute(f"""ALTER TABLE lease SET {change}; SELECT amname, relpersistence
                            FROM lease l JOIN pg_class c ON c.oid = l.tableoid JOIN pg_am a ON a.oid = relam WHERE n = 7""")
            assert app.fetchall() == [kind]
        assert ["to heap" in notice for notice in app.connection.notices] == [True]
    assert server.sql("SELECT * FROM system.fusion_check()") == []


def maintenance_functions_work_as_on_heap(_, server):
    for method in ("heap", "fusion"):
        with session(server, f"""CREATE TABLE kept USING {method} AS SELECT 1 AS n;
                CREATE INDEX ranges ON kept USING brin (n); CREATE INDEX terms ON kept USING gin (n);
                CREATE FUNCTION clean() RETURNS bigint RETURN gin_clean_pending_list('terms')""") as app:
            app.execute("""SELECT clean(), brin_summarize_new_values('ranges'), brin_desummarize_range('ranges', 0),
                                  brin_summarize_range('ranges', 0)""")
            assert app.fetchall() == [(0, 0, "", int(method == "heap"))]
            assert len(app.connection.notices) == int(method == "fusion")
            assert sqlstate(app.execute, "SELECT brin_summarize_range('ranges', -1)") == "22003"
            assert sqlstate(app.execute, "SELECT gin_clean_pending_list('ranges')") == "42809"
            with contextlib.closing(server.connect(user=server.account)) as other:
                assert sqlstate(other.cursor().execute, "SET ROLE pg_monitor; SELECT clean()") == "42501"
            app.execute("DROP TABLE kept CASCADE")


def serializable_searches_conflict_by_key(_, server):
    for index, search, other_key in (
            ("hash (n)", "n = {}", None), ("gin ((ARRAY[n::int]))", "ARRAY[n::int] @> ARRAY[{}]", None),
            ("gin (doc)", "doc @> '{}.0'", None), ("gin (words)", "words @@ '{}'", None),
            ("gin (words)", "words @@ '{}:*'", "40001"), ("gin ((ARRAY[n]))", "ARRAY[n] @> ARRAY[{}.0]", "40001")):
        read = f"BEGIN ISOLATION LEVEL SERIALIZABLE; SET LOCAL enable_seqscan = off; SELECT FROM keyed WHERE {search}"
        write = "INSERT INTO keyed VALUES ({0}, '{0}', '{0}'); COMMIT"
        for key, outcome in ((1, "40001"), (3, other_key)):
            server.sql("CREATE TABLE keyed (n numeric, doc jsonb, words tsvector) USING fusion;"
                       f"CREATE INDEX ON keyed USING {index}")
            with session(server, read.format(1)) as one, session(server, read.format(2)) as two:
                one.execute(write.format(2))
                assert sqlstate(two.execute, write.format(key)) == outcome, (search, key)
            server.sql("DROP TABLE keyed")


main(searches_agree_with_heap, large_builds_and_long_values, write_skew_is_found_through_each_method,
     the_check_misses_no_method, an_application_finds_its_methods_and_parameters,
     set_unlogged_converts_a_table_with_its_indexes,
     maintenance_functions_work_as_on_heap,
     serializable_searches_conflict_by_key, shared=one_server)
