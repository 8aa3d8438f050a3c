#!/usr/bin/python3
"""Queries that mix collations compare and sort at the groups as on one server."""
from itertools import product

from pgquorum_tap import main
from pgquorum_tap.sharding import Sharded
from pgquorum_tap.tenants import rows_sent
from pgquorum_tap.twins import Twins


def a_group_uses_the_same_collations(test):
    cluster = test.cluster(Sharded)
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
        {both} ORDER BY w LIMIT 2
        SELECT s FROM words ORDER BY CASE WHEN concat(1) = '1' THEN plain ELSE {column} END LIMIT 1""")
    twins.script('SELECT s FROM words WHERE k = 1 ORDER BY (s || u) COLLATE "default" LIMIT 2 FOR UPDATE')
    assert rows_sent(twins, """SELECT count(*) FROM words WHERE k = 1 AND s < 'b' AND u < s COLLATE "C" """) == 1


main(a_group_uses_the_same_collations)
