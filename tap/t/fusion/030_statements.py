#!/usr/bin/python3
"""Every utility statement and form of ALTER TABLE does with fusion tables what it does with heap tables, or is refused with
nothing changed and a hint that works. The cases are in 030_statements.cases; PostgreSQL's headers say what they must cover."""
import collections
import contextlib
import pathlib
import re

import psycopg2

from pgquorum_tap import main
from pgquorum_tap.cluster import major_version, run
from pgquorum_tap.fusion import FusionServer, connect_to
from pgquorum_tap.tap import Unfit

FIXTURES = {
    "t": """CREATE TABLE t (id int PRIMARY KEY, n int, v text); CREATE INDEX t_n ON t (n);
            INSERT INTO t SELECT i, i % 10,
              CASE i WHEN 60 THEN (SELECT string_agg(md5(j::text), '') FROM generate_series(1, 600) j)
              ELSE 'row ' || i END FROM generate_series(1, 60) i""",
    "c": "CREATE TABLE c (id int REFERENCES t); INSERT INTO c VALUES (1), (2)",
    "p": """CREATE TABLE p (id int PRIMARY KEY, n int) PARTITION BY RANGE (id);
            CREATE TABLE p1 PARTITION OF p FOR VALUES FROM (0) TO (30);
            CREATE TABLE p2 PARTITION OF p FOR VALUES FROM (30) TO (100);
            INSERT INTO p SELECT id, n FROM t""",
    "m": "CREATE MATERIALIZED VIEW m AS SELECT id, v FROM t; CREATE UNIQUE INDEX m_id ON m (id)",
}
STATE = """
SELECT c.relname, c.relkind, c.relpersistence, c.relowner, c.relacl::text, c.reloptions, c.reltablespace, c.relreplident,
  obj_description(c.oid, 'pg_class'), pg_get_indexdef(c.oid),
  (SELECT (indisvalid, indisclustered, indisreplident)::text FROM pg_index WHERE indexrelid = c.oid),
  ARRAY(SELECT inhparent::regclass::text FROM pg_inherits WHERE inhrelid = c.oid),
  ARRAY(SELECT conname || ' ' || pg_get_constraintdef(oid) FROM pg_constraint
        WHERE conrelid = c.oid ORDER BY 1),
  CASE WHEN c.relkind IN ('r', 'm') AND c.relispopulated THEN
    query_to_xml(format('SELECT md5(string_agg(x::text, '''' ORDER BY x::text)) FROM ONLY %s x', c.oid::regclass),
                 false, true, '')::text END
FROM pg_class c WHERE c.relnamespace::regnamespace::text IN ('s', 'elsewhere') ORDER BY 1"""
# Whatever a case has made of t, these have the same outcome on both sides.
PROBES = ("INSERT INTO t (id) VALUES (1000)", "INSERT INTO t (id) VALUES (1000)", "DELETE FROM t WHERE id = 7",
          "SET enable_seqscan = off; SELECT id FROM t WHERE id > 0 ORDER BY id")
NOT_FUSION = """SELECT relname FROM pg_class JOIN pg_am a ON a.oid::bigint = relam::bigint
                WHERE relnamespace = 's'::regnamespace AND relkind <> 'I' AND amname NOT LIKE 'fusion%'"""

# Commands that the cases need not show.
OTHER_COMMANDS = re.compile("|".join((
    # They concern no table and no index.
    r"\w+ (AGGREGATE|CAST|CONVERSION|LANGUAGE|LARGE OBJECT|ROLE|SERVER|SYSTEM|TEXT SEARCH \w+|TRANSFORM|USER MAPPING)",
    "ALTER FOREIGN DATA WRAPPER|IMPORT FOREIGN SCHEMA",
    # The server reports them under another tag, or has no syntax for them.
    r"\?\?\?|\w+ CONSTRAINT|ALTER ACCESS METHOD|CREATE ROUTINE|CLOSE|DISCARD|COPY FROM|CREATE TABLE AS|SELECT .*|EXECUTE",
    "SECURITY LABEL",  # fails without a provider
    r"\w+ DATABASE|\w+ SUBSCRIPTION")))  # 031_databases, 032_replication
# Subcommands that the grammar does not produce for a table.
OTHER_SUBCOMMANDS = re.compile(r"AT_(\w+Recurse|ReAdd\w+|AddIndex\w*|AddColumnToView|CookedColumnDefault|CheckNotNull"
                               r"|ReplaceRelOptions)")

Case = collections.namedtuple("Case", "title lines")
Outcome = collections.namedtuple("Outcome", "sqlstate tag rows")


def read_cases():
    cases = []
    for line in pathlib.Path(__file__).with_suffix(".cases").read_text(encoding="utf-8").splitlines():
        if line.startswith("== "):
            cases.append(Case(line[3:], []))
        elif versions := re.match(r"@(\d+)-(\d*) (.*)", line):
            if int(versions[1]) <= major_version() <= int(versions[2] or major_version()):
                cases[-1].lines.append(versions[3])
        elif line and not line.startswith("#"):
            cases[-1].lines.append(line)
    return cases


class Side:
    """A session in the database whose tables have access method `method` by default."""

    def __init__(self, server, method):
        self.method = method
        self.error = None
        self._connection = connect_to(server, method)
        self._file = server.directory / f"{method}.copy"

    def attempt(self, query):
        self.error = None
        with self._connection.cursor() as cursor:
            try:
                cursor.execute(query.format(method=self.method, file=self._file))
            except psycopg2.Error as error:
                self.error = error
                assert error.pgcode and not error.pgcode.startswith("XX"), f"{query}: {error}"
                return Outcome(error.pgcode, None, None)
            return Outcome(None, cursor.statusmessage, cursor.fetchall() if cursor.description else None)

    def run(self, query):
        outcome = self.attempt(query)
        assert outcome.sqlstate is None, f"on {self.method}: {query}: {self.error}"
        return outcome

    def prepare(self, case):
        self.attempt("ROLLBACK")
        self.run("DISCARD ALL")
        self.run("DROP PUBLICATION IF EXISTS everything; DROP SCHEMA IF EXISTS s, elsewhere CASCADE; "
                 "CREATE SCHEMA s; GRANT ALL ON SCHEMA s TO PUBLIC")
        for name, definition in FIXTURES.items():
            if name == "t" or re.search(rf"\b{name}1?\b", " ".join(case.lines)):
                self.run(definition)

    def refuse(self, query, remedy):
        before = self.run(STATE)
        assert self.attempt(query).sqlstate in ("0A000", "22023"), f"not refused: {query}: {self.error}"
        assert "fusion" in self.error.diag.message_primary and self.error.diag.message_hint, f"{query}: {self.error}"
        self.run("ROLLBACK")
        assert self.run(STATE) == before, f"refused, but not without a trace: {query}"
        self.run("ALTER TABLE t SET ACCESS METHOD heap" if remedy == "heap" else remedy)

    def play(self, case):
        """[(query, outcome)]"""
        self.prepare(case)
        course = []
        for line in case.lines:
            query, _, remedy = line.partition(" ==> ")
            if remedy and self.method == "fusion":
                self.refuse(query, remedy)
            if query.startswith("! "):
                course.append((query, self.attempt(query[2:])))
                assert course[-1][1].sqlstate, f"on {self.method}: no error: {query}"
            else:
                course.append((query, self.run(query)))
        return course + [(STATE, self.run(STATE))] + [(query, self.attempt(query)) for query in PROBES]


def compare(case, heap, fusion):
    """The command tags of the case."""
    expected = heap.play(case)
    for (query, wanted), (_, got) in zip(expected, fusion.play(case)):
        assert got == wanted, f"{query}\nheap:   {wanted}\nfusion: {got}"
    assert fusion.run("SELECT * FROM system.fusion_check()").rows == []
    if not re.search("heap|UNLOGGED", " ".join(case.lines)):
        assert fusion.run(NOT_FUSION).rows == []
    return {outcome.tag.rstrip("0123456789 ") for _, outcome in expected if outcome.tag}


def header(name):
    return (pathlib.Path(run("pg_config", "--includedir-server").stdout.strip()) / name).read_text(encoding="utf-8")


def two_databases(test):
    server = test.cluster(FusionServer, settings={"allow_in_place_tablespaces": "on", "max_prepared_transactions": 2,
                                                  "autovacuum": "off", "fsync": "off", "search_path": "s, public",
                                                  "lock_timeout": "20s"})
    for statement in ("CREATE ROLE alice", "CREATE ROLE bob", "CREATE TABLESPACE other LOCATION ''"):
        server.sql(statement)
    sides = []
    for method in ("heap", "fusion"):
        server.sql(f"CREATE DATABASE {method}")
        with contextlib.closing(connect_to(server, method)) as connection:
            connection.cursor().execute(f"CREATE EXTENSION pgquorum; "
                                        f"ALTER DATABASE {method} SET default_table_access_method = {method}")
        sides.append(Side(server, method))
    return sides


def statements_work_or_are_refused(test):
    heap, fusion = two_databases(test)
    tags, failed, unfit = set(), [], []
    for case in read_cases():
        try:
            tags |= compare(case, heap, fusion)
        except AssertionError as error:
            lacking = re.search("^on heap.*(built with lz4|ICU is not supported)", str(error), re.S)
            (unfit if lacking else failed).append(case.title)
            test.note(f"== {case.title}\n{error}")
    assert not failed, failed
    if unfit:
        raise Unfit(f"this build of the server cannot run {unfit}")
    commands = re.findall(r'^PG_CMDTAG\(\w+, "(.*?)"', header("tcop/cmdtaglist.h"), re.M)
    missing = [name for name in commands if name not in tags and not OTHER_COMMANDS.fullmatch(name)]
    assert len(commands) > 150 and not missing, missing


def every_form_of_alter_table_has_a_case(_):
    covered = {word for case in read_cases() for word in case.title.split()}
    subcommands = re.findall(r"^\t(AT_\w+)", header("nodes/parsenodes.h"), re.M)
    missing = [name for name in subcommands if name not in covered and not OTHER_SUBCOMMANDS.fullmatch(name)]
    assert len(subcommands) > 60 and not missing, missing


main(statements_work_or_are_refused, every_form_of_alter_table_has_a_case)
