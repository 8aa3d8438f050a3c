"""The same tables twice, ordinary and distributed, and statements that must do the same to both."""
import re

from .sharding import Session

SCHEMA = """
CREATE TABLE a (k int, n int, v numeric(8, 2), s varchar(8), e public.mood, UNIQUE (k, n));
CREATE TABLE b (dropped int, k bigint, n int, v numeric(8, 2), s text COLLATE "C", e public.mood);
ALTER TABLE b DROP dropped;
CREATE TABLE by_n (LIKE a); CREATE TABLE by_s (LIKE a); CREATE TABLE other_count (LIKE a); CREATE TABLE empty (LIKE a);
CREATE TABLE ref (LIKE a); CREATE TABLE here (LIKE a);
CREATE INDEX ON b (k); CREATE INDEX ON by_n (k);
CREATE VIEW grouped (k, n, v, s, e) AS SELECT k, count(*)::int, sum(v), min(s), e FROM a GROUP BY k, e;
"""
ROWS = {"a": 120, "b": 80, "by_n": 50, "by_s": 30, "other_count": 25, "empty": 0, "ref": 15, "here": 12}
KEYS = {"a": "k", "b": "k", "by_n": "n", "by_s": "s", "empty": "k", "ref": None}
FILL = """INSERT INTO {0} SELECT nullif(i * 7 % 23, 3), nullif(i % 11, 4), nullif(i * 37 % 101, 5) / 4.0,
          (ARRAY['a', 'B', 'é', '', 'o''k', NULL, 'b'])[1 + i % 7], (enum_range(NULL::public.mood))[i % 4]
          FROM generate_series({1}, {1} * 2 - 1) i"""


class Twins:
    """A role without superuser rights owns the schemas NAME_plain and NAME_spread."""

    def __init__(self, cluster, name, script, keys, chunks=4):
        cluster.sql(f"CREATE ROLE {name} LOGIN; GRANT CREATE ON DATABASE postgres TO {name}")
        self.plain, self.spread = Session(cluster, user=name), Session(cluster, user=name)
        for session, schema in ((self.plain, f"{name}_plain"), (self.spread, f"{name}_spread")):
            session(f"""CREATE SCHEMA {schema}; GRANT USAGE ON SCHEMA {schema} TO PUBLIC; SET search_path = {schema};
                        SET jit = off; SET pgquorum.distributed_query_threshold = 0; {script}""")
        for table, key in keys.items():
            self.plain(f"ANALYZE {table}")
            self.spread(f"SELECT system.distribute_table('{table}', '{key}', {chunks})" if key
                        else f"SELECT system.create_reference_table('{table}')")

    def same(self, statement):
        """Returns the rows, command tag or SQLSTATE. Only a final ORDER BY makes the order count."""
        self.plain.error = self.spread.error = None
        wanted, got = self.plain.outcome(statement), self.spread.outcome(statement)
        if isinstance(wanted, list) and isinstance(got, list) and not re.search(r"ORDER BY[^()]*$", statement):
            wanted, got = sorted(wanted, key=repr), sorted(got, key=repr)
        assert wanted == got, f"{statement}\n{self.spread.error or ''}\n{str(wanted)[:600]}\n{str(got)[:600]}"
        return wanted

    def script(self, text):
        """One statement a line, or more if indented further. One that must fail ends with "-- SQLSTATE"."""
        for statement in re.split(r"\n {0,8}(?=\S)", text.strip()):
            outcome = self.same(statement)
            expected = re.search(r"-- (\w{5})$", statement)
            assert outcome == expected[1] if expected else not self.plain.error, (statement, outcome, self.plain.error)


def random_twins(cluster, schema=SCHEMA):
    cluster.sql("""CREATE TYPE mood AS ENUM ('sad', 'fine'); ALTER TYPE mood ADD VALUE 'angry' BEFORE 'sad';
                   CREATE FUNCTION own(bigint) RETURNS bigint LANGUAGE plpgsql IMMUTABLE AS 'BEGIN RETURN $1 % 5; END'""")
    twins = Twins(cluster, "chance", schema + ";".join(FILL.format(*pair) for pair in ROWS.items()) + "; ANALYZE here", KEYS)
    twins.spread("SELECT system.distribute_table('other_count', 'k', 3)")
    return twins


class Statements:
    """Random ones for random_twins(). Every table expression has the columns k, n, v, s and e."""

    def __init__(self, chance):
        self.chance = chance
        self.aliases = 0

    def pick(self, *choices):
        choice = self.chance.choice(choices)
        return choice() if callable(choice) else choice

    def number(self):
        return self.chance.randrange(12)

    def column(self, scope):
        return f"{self.pick(*scope)}.{self.pick('k', 'k', 'k', 'n')}"

    def table(self, depth):
        if depth == 0 or self.chance.random() < 0.75:
            return self.pick("a", "a", "a", "b", "b", "b", "ref", "grouped", *ROWS)
        source, scope = self.source(depth - 1)
        key, t = self.column(scope), self.pick(*scope)
        rest = f"{t}.v, {t}.s, {t}.e {source}"
        return "(SELECT {})".format(self.pick(
            f"{key} k, {t}.n, {rest}", f"DISTINCT {key} k, {t}.n, {rest}",
            f"{key} k, {t}.n, {rest} ORDER BY 1, 2, 3, 4, 5 LIMIT 9", f"{key} k, {t}.n, {rest} UNION ALL TABLE ref",
            f"{key} k, rank() OVER (PARTITION BY {self.column(scope)} ORDER BY {t}.v) n, {rest}",
            f"{key} k, count(*) n, sum({t}.v) v, max({t}.s) s, {t}.e {source} GROUP BY 1, 5"))

    def subquery(self, scope, depth):
        source, own = self.source(depth - 1, joins=self.pick(0, 0, 1))
        tied = f"{source} AND {self.column(own)} = {self.column(scope)}"
        negation = self.pick("", "NOT")
        return self.pick(f"{negation} EXISTS (SELECT {tied})",
                         f"{scope[0]}.v < (SELECT avg({own[0]}.v) {self.pick(tied, source)})",
                         f"{self.column(scope)} {negation} IN (SELECT {self.column(own)} {source})")

    def condition(self, scope, depth):
        t, c, n = self.pick(*scope), self.column(scope), self.number
        if depth > 0 and self.chance.random() < 0.3:
            return self.subquery(scope, depth)
        return self.pick(
            "true", "true", f"{c} = {n()}", f"{n()} = {c}", f"{c} IN ({n()}, {n()}, NULL)", f"{c} > {n()}", f"{c} IS NULL",
            f"{c} = public.own({n()})", f"public.own({c}) > 1", f"{c} = {n()}.0", f"{t}.v * 2 > {c}", f"{t}.s = 'o''k'",
            f"{t}.s IN ('a', 'é')", f"{t}.s < 'b'", f"{t}.s COLLATE \"en-x-icu\" < 'b'", f"{t}.e <> 'sad'", f"{t}.e < 'fine'",
            f"CASE {t}.s WHEN 'a' THEN 1 ELSE coalesce({c}, 0) END < 9", f"{c} IS DISTINCT FROM {self.column(scope)}",
            lambda: f"({self.condition(scope, depth)} {self.pick('AND', 'OR')} {self.condition(scope, depth)})")

    def source(self, depth, joins=None):
        """FROM … WHERE …, and its aliases."""
        text, scope = "FROM", []
        for _ in range(1 + (self.pick(0, 0, 1, 1, depth) if joins is None else joins)):
            self.aliases += 1
            alias = f"x{self.aliases}"
            entry = f"{self.table(depth)} {alias}"
            if scope:
                kind = self.pick("", "", "", "LEFT", "RIGHT", "FULL")
                more = f" AND {self.condition(scope + [alias], 0)}" if kind != "FULL" and self.chance.random() < 0.3 else ""
                entry = f"{kind} JOIN {entry} ON {self.column(scope)} = {self.column([alias])}{more}"
            text += " " + entry
            scope.append(alias)
        return f"{text} WHERE {self.condition(scope, depth)}", scope

    def query(self):
        source, scope = self.source(2)
        t, c, d = self.pick(*scope), self.column(scope), self.column(scope)
        total = self.pick("count(*)", f"avg({t}.v)", f"avg({d})", f"sum({d}) + count({t}.s)", f"min({t}.s)", f"max({t}.e)",
                          f"count(DISTINCT {d})", f"bool_and({d} > 2)", f"avg({t}.v::real) FILTER (WHERE {d} > 3)",
                          f"array_agg({d} ORDER BY {d})", "public.own(count(*))")
        group = self.pick(c, c, f"{t}.s", f"{t}.e", f"{c} % 3", f"public.own({c})")
        end = self.pick("", "", "ORDER BY 1, 2", f"ORDER BY 2 DESC, 1 LIMIT {self.number()} OFFSET {self.pick(0, 3)}")
        return "SELECT " + self.pick(
            f"{group}, {t}.v {source} {end}", f"DISTINCT {group}, {d} {source} {end}", f"{total}, 1 {source}",
            f"{group}, {total} {source} GROUP BY 1 {self.pick('', 'HAVING count(*) > 2')} {end}",
            f"{c}, {total} {source} GROUP BY {self.pick(c, f'ROLLUP ({c})')} {end}",
            f"DISTINCT ON ({c}) {c}, {t}.v {source} ORDER BY 1, 2 LIMIT 7",
            f"{c}, sum({t}.v) OVER (PARTITION BY {d}) {source} {end}", lambda: f"{c}, {self.subquery(scope, 1)} {source} {end}")

    def change(self, table):
        where = f"WHERE {self.condition(['t'], 1)}"
        joined = f"{self.table(1)} u {where} AND {self.column(['t'])} = {self.column(['u'])}"
        return self.pick(
            f"UPDATE {table} t SET v = t.v / 3 + 1, e = 'fine' {self.pick(where, 'FROM ' + joined)}",
            f"DELETE FROM {table} t {self.pick(where, 'USING ' + joined)}",
            f"INSERT INTO {table} AS t SELECT * FROM {self.pick(table, 'a')} t {where} ON CONFLICT DO NOTHING",
        ) + self.pick("", " RETURNING t.*")
