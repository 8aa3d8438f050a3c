"""A fusion table with GIN, hash, GiST and BRIN indexes, seeded rows for it, and searches to compare with a heap table."""
import contextlib
import random

SCHEMA = """
CREATE EXTENSION pg_trgm; CREATE EXTENSION btree_gin; CREATE EXTENSION btree_gist;
CREATE FUNCTION draw(seed int, salt int, below int) RETURNS int IMMUTABLE RETURN abs(hashint8(seed * 1000::int8 + salt) % below);
CREATE TABLE plain (id int, n int, tags int[], doc jsonb, words text, lexemes tsvector, span int4range, place point) USING heap;
CREATE FUNCTION items(first int, last int) RETURNS SETOF plain LANGUAGE sql AS $$
  SELECT i, nullif(draw(i, 1, 50), 0),
    CASE WHEN i % 31 > 0 THEN ARRAY(SELECT nullif(draw(i, 10 + k, 3 * k * k), 7) FROM generate_series(1, draw(i, 2, 5)) k) END,
    CASE WHEN i % 37 = 0 THEN '{}' WHEN i % 37 > 1 THEN jsonb_build_object('team', draw(i, 3, 50), 'k' || i % 50, i % 2) END,
    words, to_tsvector('simple', words),
    CASE WHEN i % 41 > 0 THEN int4range(draw(i, 4, 500), draw(i, 4, 500) + draw(i, 5, 9)) END,
    CASE WHEN i % 43 > 0 THEN point(draw(i, 6, 50), draw(i, 7, 500)) END
  FROM generate_series(first, last) i,
    LATERAL (SELECT string_agg('word' || draw(i, 20 + k, 200), ' ') FROM generate_series(1, draw(i, 8, 4)) k) w (words) $$;
CREATE TABLE item (LIKE plain) USING fusion;
"""
# An index, and what only it can answer.
SEARCHES = {
    "gin (tags, n)": ["tags @> ARRAY[{a} % 3, {b} % 12]", "tags && ARRAY[{a}, {b}, NULL]", "tags <@ ARRAY[0, 1, {a}]",
                      "tags @> '{{}}'", "tags = '{{}}'", "tags && '{{}}'", "tags @> '{{1}}' AND n < {a} AND n >= {b} / 2",
                      "tags = ARRAY[1, NULL]", "tags @> '{{}}' AND n = {a}"],
    "gin (doc)": ["doc ? 'k{a}'", "doc ?| '{{k{a},k{b}}}'", "doc ?& '{{team,k{a}}}'", "doc @> '{{}}'"],
    "gin ((doc - 'k0') jsonb_path_ops)": ["doc - 'k0' @> '{{\"team\": {a}}}'", "doc - 'k0' @@ '$.team == {a} || $.k{b} == 1'"],
    "gin (lexemes)": ["lexemes @@ 'word{a} | word{b}'", "lexemes @@ 'word1:* & !word{a}'", "lexemes @@ '!word{a}'",
                      "lexemes @@ 'w:* <-> word{a}'", "lexemes @@ '!word1:*' AND lexemes @@ 'word{b}'"],
    "gin (words gin_trgm_ops)": ["words LIKE '%rd{a} wo%'", "words ~ 'd({a}|{b})$'", "words % 'ord{a}'", "words LIKE '%1%'"],
    "gin (tags) WHERE id % 62 = 0": ["id % 62 = 0"],
    "hash (upper(words))": ["upper(words) = 'WORD{a}'", "upper(words) IN ('WORD{a}', 'WORD{b}', NULL)"],
    "hash ((n % 3))": ["n % 3 = {a}::int8 % 3"],
    "gist (span, (-n))": ["span @> {a}", "span && '[{a},99)' AND -n > -{b}", "span = 'empty'", "span IS NULL", "-n IS NULL"],
    "gist (place) INCLUDE (id)": ["place <@ box '({a},0),({b},99)'", "place IS NOT NULL", "ORDER BY place <-> '({a},{b})'"],
    "gist (circle(place, n))": ["ORDER BY circle(place, n) <-> point '(-99,{a})'"],
    "gist (lower(words) gist_trgm_ops (siglen = 200))": ["lower(words) LIKE '%rd{a} %'", "ORDER BY lower(words) <-> 'rd{a}'"],
    "brin (id, nullif(id / 300, 2)) WITH (pages_per_range = 1)": [
        "id BETWEEN {a} * 50 AND {a} * 60", "nullif(id / 300, 2) IS NULL", "nullif(id / 300, 2) IS NOT NULL"],
    "brin ((id / 2) int4_bloom_ops (n_distinct_per_range = 3000), (-id) int4_minmax_multi_ops, int4range(id, id + 3))"
    " WITH (pages_per_range = 4)": ["id / 2 = {a} * 20", "-id > -{a} * 50 AND -id < -{b}", "int4range(id, id + 3) @> {a} * 50"],
}


def create_indexes(server, how=""):
    for number, definition in enumerate(SEARCHES):
        server.sql(f"CREATE INDEX {how} index_{number}_ ON item USING {definition}")


def changes(table, first, last):
    """Inserts these rows, and then updates and deletes some of them."""
    own = f"id BETWEEN {first} AND {last}"
    return (f"INSERT INTO {table} SELECT * FROM items({first}, {last});"
            f"UPDATE {table} SET tags = tags || n, place = place + '(1,1)' WHERE {own} AND id % 5 = 0;"
            f"DELETE FROM {table} WHERE {own} AND id % 7 = 0")


def compare_searches(server, seed, node=None):
    chance = random.Random(seed)
    with contextlib.closing(server.connect(node)) as link, link.cursor() as cursor:
        def rows(query):
            cursor.execute(query)
            return cursor.fetchall()
        cursor.execute("SET jit = off; SET enable_seqscan = off; SET enable_sort = off; SET work_mem = 64")
        for number, searches in enumerate(SEARCHES.values()):
            for search in searches:
                text = search.format(a=chance.randrange(50), b=chance.randrange(50))
                distance = text.partition("ORDER BY ")[2]
                columns = "id" if "place" in text else "id, words"  # only that index can return its columns
                query = (f"SELECT {distance} FROM item {text} LIMIT 300" if distance
                         else f"SELECT {columns} FROM item WHERE {text}")
                arrange = list if distance else sorted
                expected = arrange(rows(query.replace("FROM item", "FROM plain")))
                assert f"index_{number}_" in str(rows(f"EXPLAIN {query}")), rows(f"EXPLAIN {query}")
                for off in ("enable_bitmapscan", "enable_indexscan"):
                    assert arrange(rows(f"SET LOCAL {off} = off; {query}")) == expected, (off, query)
