#!/usr/bin/python3
"""A group derives from the text of a fragment the collations and casts that one server would use."""
from itertools import product

from pgquorum_tap import main
from pgquorum_tap.sharding import Sharded
from pgquorum_tap.tap import Unfit
from pgquorum_tap.tenants import rows_sent
from pgquorum_tap.twins import Twins


def a_group_uses_the_same_collations(test, cluster):
    if not cluster.value("SELECT count(*) FROM pg_collation WHERE collname = 'en-x-icu'"):
        raise Unfit("the server has no ICU")
    twins = Twins(cluster, "collator", """CREATE TABLE words (k int, plain text, s text COLLATE "C", u text COLLATE "en-x-icu");
                  INSERT INTO words SELECT 1, w, w, w FROM unnest('{a, B, c, D}'::text[]) w""", {"words": "k"})
    # The database's own order is unlike that of one column at least.
    for column, value in product(("s", "u", "s || u"), ("""'b' COLLATE "default" """, """lower(concat('b') COLLATE "default")""",
                                                        """concat('b' COLLATE "C")::name""")):
        for shape in ("{} < {}", "{} < ANY (ARRAY[{}])", "({}, k) < ({}, 0)", "least({}, {}) = 'b'", "coalesce({}, {}) < 'b'",
                      "btrim({}, {}) < 'b'", "CASE WHEN k = 1 THEN {} ELSE {} END < 'b'", "ARRAY[{}, {}] < '{{b}}'"):
            condition = shape.format(column, value)
            twins.script(f"SELECT s FROM words WHERE {condition}")
            twins.script(f"UPDATE words SET s = s WHERE {condition} RETURNING s")
        twins.script(f"SELECT string_agg({column}, {value}) < 'b', lag({column}, 0, {value}) OVER () < 'b'"
                     " FROM words WHERE k = 1 GROUP BY s, u")
    for column in ("s", "u"):
        both = f"SELECT w FROM (SELECT plain w FROM words UNION ALL SELECT {column} FROM words) x"
        twins.script(f"""
        {both} WHERE w < 'b'
        SELECT w FROM (SELECT ARRAY[plain] w FROM words UNION ALL SELECT ARRAY[{column}] FROM words) x WHERE w[1] < 'b'
        {both} ORDER BY w LIMIT 2
        SELECT s FROM words ORDER BY CASE WHEN concat(1) = '1' THEN plain ELSE {column} END LIMIT 1""")
    twins.script('SELECT s FROM words WHERE k = 1 ORDER BY (s || u) COLLATE "default" LIMIT 2 FOR UPDATE')
    twins.script("""CREATE VIEW bytewise AS SELECT k, s, plain COLLATE "C" AS w FROM words
        UPDATE bytewise SET s = s WHERE w < s COLLATE "en-x-icu" OR w < 'b' COLLATE "en-x-icu" RETURNING s""")
    for condition in ("""s < 'z' AND u <= s COLLATE "C" """, "plain::varchar IN ('a', 'c')", "s = ANY (ARRAY[plain::varchar])",
                      "CASE WHEN k > 0 THEN plain ELSE s END < 'z'", """s ILIKE '%' || plain COLLATE "en-x-icu" """):
        assert rows_sent(twins, f"SELECT count(*) FROM words WHERE k = 1 AND {condition}") == 1, condition
    assert rows_sent(twins, "SELECT rank('b') WITHIN GROUP (ORDER BY plain) FROM words WHERE k = 1") == 1
    twins.script("""SELECT rank(s || u || concat('b' COLLATE "default")) WITHIN GROUP (ORDER BY plain)"""
                 " FROM words WHERE k = 1 GROUP BY s, u")


def a_group_uses_the_same_casts(test, cluster):
    cluster.sql("""CREATE CAST (bigint AS text) WITH FUNCTION to_hex(bigint); CREATE CAST (text AS bytea) WITHOUT FUNCTION;
                   CREATE CAST (smallint AS bool) WITH INOUT; CREATE CAST (varchar AS int) WITH INOUT;
                   CREATE CAST (int AS text) WITH INOUT AS IMPLICIT;
                   CREATE CAST (bigint AS varchar) WITH FUNCTION to_hex(bigint)""")
    twins = Twins(cluster, "caster", r"""CREATE TABLE items (k int, code char(3), n bigint, flag smallint, s text, v varchar);
                  INSERT INTO items VALUES (1, '', 255, 1, '\x41', '7'), (1, 'x', 16, 0, 'A', '8')""", {"items": "k"})
    for cast in ("code::varchar", "(n > 20)::varchar", 'code::"char"', "n::text", "v::int"):
        assert rows_sent(twins, f"SELECT array_agg({cast} ORDER BY n) FROM items WHERE k = 1") == 1, cast
    twins.script("""SELECT n FROM items WHERE length(s::bytea) = 1
        SELECT n FROM items WHERE length(s::varchar(9)::text::bytea) = 1
        SELECT n FROM items WHERE flag::bool
        SELECT n FROM items WHERE k = 1 AND s NOT IN (SELECT k FROM items WHERE k = 1)
        SELECT n FROM items WHERE CASE k WHEN s THEN false ELSE true END
        SELECT array_agg(n::varchar ORDER BY n) FROM items WHERE k = 1
        UPDATE items SET n = length(s::bytea) WHERE k = 1 RETURNING n""")
    twins.same("""SELECT (SELECT count(*) FROM items WHERE k = 1 AND CASE WHEN n < 0 THEN flag = wide::smallint END)
                    FROM generate_series(32767, 32768) wide""")
    # Some minor releases print the count without the parentheses that a cast would need.
    assert "int8($" in str(twins.spread("EXPLAIN VERBOSE SELECT n FROM items WHERE k = 1 ORDER BY n FETCH FIRST 1 ROW WITH TIES"))


main(a_group_uses_the_same_collations, a_group_uses_the_same_casts, shared=lambda test: test.cluster(Sharded))
