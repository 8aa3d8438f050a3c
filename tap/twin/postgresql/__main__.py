"""twin.postgresql PGSRC [--suite core|isolation|instances|router] [--only FILE]... [--update] [--keep DIR [--again]]

Runs PostgreSQL's own regression tests on fusion tables and classifies every difference from heap tables
(regress/postgresql/README.md). PGSRC is an unpacked source tree of PostgreSQL 15; nothing of it is kept.

The suite router runs the core tests on heap tables instead, directly and through a router; it needs --suite.

--only runs single files, those of core after the file that fills their tables. --update writes the lists anew. --keep saves
the outputs and logs, and --again classifies what was saved instead of running anything.
"""
import argparse
import contextlib
import dataclasses
import json
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import time

import psycopg2
from pgquorum_tap import fusion as fusion_fixture, instances as instances_fixture, routing

from .. import ROOT, psql as sql
from ..workloads.files import read
from . import instances as spread, report

# Folder of the sources, schedule, and the name of the database, which some tests use.
SUITES = {"core": ("regress", "parallel_schedule", "regression"),
          "isolation": ("isolation", "isolation_schedule", "isolation_regression"),
          "instances": ("isolation", "isolation_schedule", "isolation_regression")}
KEEPS_TEMPORARY_TABLES = {"temp"}  # they are its subject
# They expect a new process for each connection: one without PL/pgSQL loaded, and one more session in pg_stat_database.
NEED_NEW_BACKENDS = {"guc", "stats"}
# Autovacuum would change plans, and count as a test's use of fusion tables. The timeout ends a test that would hang.
SETTINGS = {"max_prepared_transactions": 2, "max_connections": 60, "log_line_prefix": "%m %b[%p] %q%a ", "fsync": "off",
            "autovacuum": "off", "statement_timeout": "300s"}
# As pg_regress sets them.
DATABASE_SETTINGS = ("lc_messages TO 'C'", "lc_monetary TO 'C'", "lc_numeric TO 'C'", "lc_time TO 'C'",
                     "bytea_output TO 'hex'", "timezone_abbreviations TO 'Default'")
PSQL_ENVIRONMENT = {"LC_MESSAGES": "C", "PGTZ": "America/Los_Angeles", "PGDATESTYLE": "Postgres, MDY",
                    "PGOPTIONS": "-c intervalstyle=postgres_verbose", "PGCLIENTENCODING": "UTF8", "PG_DLSUFFIX": ".so"}


def pg_config(env, option):
    program = pathlib.Path(env["PGQUORUM_BINDIR"]) / "pg_config"
    return subprocess.run([program, option], check=True, capture_output=True, text=True).stdout.strip()


class Server:
    """A server of the temporary installation whose tables have access method `method` by default."""

    def __init__(self, env, work, method):
        self.env, self.work, self.method = env, work, method
        self.home, self.database = work / method, "postgres"
        self._bin = pathlib.Path(env["PGQUORUM_BINDIR"])
        self.cluster = fusion_fixture.FusionServer(settings=SETTINGS)

    def run(self, *words, **options):
        return subprocess.run([ROOT / "scripts" / "as-owner", *map(str, words)], cwd=self.work, **options)

    def sql(self, statement, parameters=None, port=None):
        with contextlib.closing(psycopg2.connect(host=self.host, port=port or self.port, dbname=self.database,
                                                 user=self.env["PGQUORUM_OWNER"])) as connection:
            connection.autocommit = True
            cursor = connection.cursor()
            cursor.execute(statement, parameters)
            return cursor.fetchall() if cursor.description else None

    def __enter__(self):
        self.run("mkdir", "-p", self.home / "results", check=True)
        try:
            self.cluster.up()
        except BaseException:
            self.cluster.down()
            raise
        primary = self.cluster.nodes["node1"]
        self.host, self.port = primary.host, primary.port
        return self

    def __exit__(self, *_):
        self.cluster.save_logs(self.home)
        self.cluster.down()

    def tester_address(self):
        return self.host, self.port

    def make_database(self, name):
        self.sql(f"CREATE DATABASE {name} TEMPLATE template0")
        self.database = name
        self.sql("CREATE EXTENSION pgquorum")
        for setting in (*DATABASE_SETTINGS, f"default_table_access_method = {self.method}"):
            self.sql(f"ALTER DATABASE {name} SET {setting}")

    def counters(self, port=None):
        """Redo records and scans of fusion tables, once the sessions of a test have ended."""
        while self.sql("SELECT FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()",
                       port=port):
            time.sleep(0.01)
        return self.sql("""SELECT records, (SELECT coalesce(sum(pg_stat_get_numscans(c.oid)), 0)
                                            FROM pg_class c JOIN pg_am a ON a.oid::bigint = relam::bigint
                                            WHERE amname LIKE 'fusion%')
                           FROM system.fusion_redo""", port=port)[0]

    def use_since(self, before):
        records, reads = self.counters()
        return "writes" if records > before[0] else "reads" if reads > before[1] else "none"

    def play(self, name, pieces):
        """The output of each piece that ran, by its number."""
        env = {"PATH": os.environ["PATH"], "PGAPPNAME": f"pg_regress/{name}", "PG_ABS_SRCDIR": self.work / "regress",
               "PG_ABS_BUILDDIR": self.home, "PG_LIBDIR": self.work / "lib", **PSQL_ENVIRONMENT}
        host, port = self.tester_address()
        done = self.run(self._bin / "psql", "-X", "-q", "-v", "HIDE_TABLEAM=on", "-v", "HIDE_TOAST_COMPRESSION=on",
                        "-h", host, "-p", port, "-d", self.database, input=sql.marked(pieces), env=env, check=False,
                        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, encoding="utf-8", errors="surrogateescape")
        (self.home / "results" / f"{name}.txt").write_text(done.stdout, encoding="utf-8", errors="surrogateescape")
        if done.returncode != 0:
            sys.exit(f"psql failed in {name} on {self.method}: {done.stdout[-500:]}")
        return sql.outputs(done.stdout)

    def drop_tables(self, names):
        self.counters()
        for table, in self.sql("SELECT oid::regclass::text FROM pg_class WHERE relname = ANY (%s) AND relkind IN ('r', 'p')",
                               (list(names),)):
            self.sql(f"DROP TABLE IF EXISTS {table} CASCADE")


class Instances(Server):
    """A sandbox of three instances. Its own statements go to the primary; the socket in `home` is a relay's."""

    def __init__(self, env, work):
        super().__init__(env, work, "fusion")
        self.home = work / "instances"
        self.cluster = instances_fixture.Instances(settings={"autovacuum": "off", "fsync": "off"})
        self.relay = None

    def __enter__(self):
        super().__enter__()
        self.relay = spread.Relay(self.home / ".s.PGSQL.5432", [node.port for node in self.cluster.nodes.values()])
        return self

    def tester_address(self):
        return self.home, 5432

    def make_database(self, name):
        super().make_database(name)
        self.sql(spread.IS_BLOCKED, ([f"host={self.host} port={port} dbname={name}" for port in self.relay.ports],))

    def counters(self):
        return [sum(values) for values in zip(*(Server.counters(self, port) for port in self.relay.ports))]

    def spread(self, name):
        places = spread.placement(read(self.work / "isolation" / "specs" / f"{name}.spec"))
        self.relay.route = (self.relay.ports[place] for place in places or ())
        return places is not None and name not in spread.LEFT_OUT


class Routed(Server):
    """A cluster with heap tables. The tests go to `port` of `node`."""

    def __init__(self, env, work, node, port):
        super().__init__(env, work, "heap")
        self.home, self._node, self._port = work / port, node, port
        self.cluster = routing.Routed(nodes=2, settings=SETTINGS)

    def tester_address(self):
        return self.host, getattr(self.cluster.nodes[self._node], self._port)


def prepare_inputs(env, source, work):
    """The tests, and what they call in C; the modules beside it are the server's own."""
    for folder in {folder for folder, _, _ in SUITES.values()}:
        shutil.copytree(source / "src/test" / folder, work / folder)
    headers = pg_config(env, "--includedir-server")
    if not pathlib.Path(headers).is_dir():  # a copy of the server tree has no headers
        headers = subprocess.run(["pg_config", "--includedir-server"], check=True, capture_output=True, text=True).stdout.strip()
    (work / "lib").mkdir()
    subprocess.run(["cc", "-shared", "-fPIC", "-O2", "-w", f"-I{headers}", work / "regress/regress.c", "-o",
                    work / "lib/regress.so"], check=True)
    for module in ("autoinc", "refint"):
        shutil.copy(pathlib.Path(env["PGQUORUM_PKGLIBDIR"]) / f"{module}.so", work / "lib")
    work.chmod(0o755)
    if os.getuid() == 0:
        subprocess.run(["chown", "-R", env["PGQUORUM_OWNER"], work], check=True)


def expected_outputs(tests, name):
    paths = (tests / "expected" / f"{name}{suffix}.out" for suffix in ["", *(f"_{n}" for n in range(10))])
    return [read(path) for path in paths if path.exists()]


def run_core_file(fusion, heap, name):
    """What fusion refuses is made to fail on heap too, so that the statements after it can still be compared."""
    tests = fusion.work / "regress"
    pieces, converted = sql.split(read(tests / "sql" / f"{name}.sql")), set()
    if name not in KEEPS_TEMPORARY_TABLES:
        pieces, converted = sql.make_permanent(pieces, {row[0] for row in heap.sql("SELECT relname FROM pg_class")})
    before = fusion.counters()
    got = fusion.play(name, pieces)
    use = fusion.use_since(before)
    wanted = heap.play(name, [sql.failing_instead(piece) if report.is_refused(got.get(number, "")) else piece
                              for number, piece in enumerate(pieces)])
    for server in (fusion, heap):
        server.drop_tables(converted)
    foreseen = set(report.errors("".join(expected_outputs(tests, name))))
    result = report.Result(name, use, len(got), 0, [])
    for number, piece in enumerate(pieces):
        theirs, ours = wanted.get(number, "(skipped)"), got.get(number, "(skipped)")
        if report.comparable(theirs) != report.comparable(ours):
            result.differences.append(report.Difference(sql.summary(piece), theirs, ours))
        elif not foreseen.issuperset(report.errors(ours)):
            result.lost += 1
    return result


def run_spec(server, name):
    """The program's own verdict is not used: it knows no other names of access methods."""
    tests = server.work / "isolation"
    program = pathlib.Path(pg_config(server.env, "--pgxs")).parent.parent / "test/isolation/pg_isolation_regress"
    before, (host, port) = server.counters(), server.tester_address()
    server.run(program, f"--inputdir={tests}", f"--outputdir={server.home}", f"--bindir={server.env['PGQUORUM_BINDIR']}",
               f"--dlpath={server.work / 'lib'}", "--use-existing", f"--dbname={server.database}", f"--host={host}",
               f"--port={port}", name, capture_output=True, check=False, env=dict(os.environ, PGISOLATIONTIMEOUT="15"))
    got, expected = read(server.home / "results" / f"{name}.out"), expected_outputs(tests, name)
    differences = min((report.differences_of_spec(one, got) for one in expected), key=len)
    steps, begun = (text.count("starting permutation") for text in (expected[0], got))
    return report.Result(name, server.use_since(before), steps, steps - begun, differences)


def scheduled(work, suite):
    folder, schedule, _ = SUITES[suite]
    return [name for line in read(work / folder / schedule).splitlines() if line.startswith("test:") for name in line.split()[1:]]


def run_through_router(env, work, only):
    """The exit status. Outputs must be the same as on a direct connection, plans and row order too."""
    names, differing = ["test_setup", *only] if only else scheduled(work, "core"), set()
    with Routed(env, work, "node1", "port") as direct, Routed(env, work, "node2", "router_port") as routed:
        for server in (direct, routed):
            server.make_database(SUITES["core"][2])
        for name in names:
            pieces = sql.split(read(work / "regress" / "sql" / f"{name}.sql"))
            wanted, got = direct.play(name, pieces), routed.play(name, pieces)
            for number, piece in enumerate(pieces):
                if wanted.get(number) != got.get(number):
                    differing.add(name)
                    difference = report.Difference(sql.summary(piece), wanted.get(number, ""), got.get(number, ""))
                    print(difference.shown(f"router/{name}: {difference.key()}"), flush=True)
    print(f"router: {len(names) - len(differing)} of {len(names)} files give the same output")
    return 1 if differing - NEED_NEW_BACKENDS else 0


def run_suite(fusion, heap, suite, only):
    names, database = scheduled(fusion.work, suite), SUITES[suite][2]
    fusion.make_database(database)
    if suite == "core":
        heap.make_database(database)
        results = [run_core_file(fusion, heap, name) for name in (["test_setup", *only] if only else names)]
    else:
        results = [run_spec(fusion, name) for name in only or names if suite == "isolation" or fusion.spread(name)]
    problems = [report.Difference(f"fusion_check {row}", "", "") for row in fusion.sql("SELECT * FROM system.fusion_check()")]
    results[-1].differences += problems
    return results


@contextlib.contextmanager
def prepared(options):
    env = os.environ
    env["LC_ALL"] = "C"  # initdb takes the locale from it
    with tempfile.TemporaryDirectory(prefix="pgquorum-pgregress.") as directory:
        prepare_inputs(env, options.source, pathlib.Path(directory))
        yield env, pathlib.Path(directory)


def run(options, suites):
    with prepared(options) as (env, work):
        try:
            with Server(env, work, "fusion") as fusion, Server(env, work, "heap") as heap:
                for suite in suites:
                    with Instances(env, work) if suite == "instances" else contextlib.nullcontext(fusion) as server:
                        results = run_suite(server, heap, suite, options.only)
                    (work / f"{suite}.json").write_text(json.dumps([dataclasses.asdict(result) for result in results]))
                    yield suite, results
        finally:
            if options.keep:
                shutil.copytree(work, options.keep, dirs_exist_ok=True,
                                ignore=shutil.ignore_patterns("data", "storage", "regress", "isolation", "lib", ".s.*"))


def load(directory, suite):
    return [report.Result(**saved | {"differences": [report.Difference(**one) for one in saved["differences"]]})
            for saved in json.loads(read(directory / f"{suite}.json"))]


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("source", type=pathlib.Path)
    parser.add_argument("--suite", choices=[*SUITES, "router"], action="append")
    parser.add_argument("--only", action="append", help="a file of the suite, without its ending")
    parser.add_argument("--update", action="store_true")
    parser.add_argument("--keep", type=pathlib.Path, help="where results go")
    parser.add_argument("--again", action="store_true", help="classify the results in --keep")
    options = parser.parse_args()
    if options.only and (options.update or options.again or len(options.suite or []) != 1):
        sys.exit("--only needs one --suite, and goes with neither --update nor --again")
    if options.again and not options.keep:
        sys.exit("--again needs --keep")
    if not (options.source / "src/test/regress/parallel_schedule").exists():
        sys.exit(f"{options.source} is no source tree of PostgreSQL")
    sys.stdout.reconfigure(errors="replace")
    if "router" in (options.suite or []):
        if len(options.suite) > 1 or options.update or options.keep:
            sys.exit("--suite router goes with no other option than --only")
        with prepared(options) as (env, work):
            return run_through_router(env, work, options.only)
    suites = options.suite or list(SUITES)
    wrong = []
    for suite, results in [(suite, load(options.keep, suite)) for suite in suites] if options.again else run(options, suites):
        if options.update:
            report.update(suite, results)
        wrong += report.complaints(suite, results)
        print(report.figures(suite, results), flush=True)
    print("\n".join(wrong))
    return 1 if wrong else 0


if __name__ == "__main__":
    sys.exit(main())
