#!/usr/bin/python3
"""At READ COMMITTED, STABLE functions and rules read with their statement's snapshot, however they reach a distributed table."""
import io

from pgquorum_tap import main
from pgquorum_tap.sharding import Session, Sharded, await_lock_waits, in_background

TABLES = ("counter", "a$b", '"c""d"')
SCHEMA = """
CREATE FUNCTION pause(key int DEFAULT 1) RETURNS int LANGUAGE plpgsql
  AS 'BEGIN PERFORM pg_advisory_xact_lock(key); RETURN 0; END';
CREATE FUNCTION here() RETURNS int STABLE RETURN (SELECT n FROM ordinary);
CREATE FUNCTION there(int) RETURNS int STABLE RETURN (SELECT n FROM counter);
CREATE FUNCTION field(ordinary) RETURNS int STABLE RETURN (SELECT n FROM counter);
CREATE FUNCTION preset(n int DEFAULT there(0)) RETURNS int RETURN n"""


def with_counters(test):
    cluster = test.cluster(Sharded)
    cluster.sql("CREATE ROLE app LOGIN; GRANT CREATE ON SCHEMA public TO app; CREATE EXTENSION tablefunc")
    cluster.reader, cluster.writer = Session(cluster, user="app"), Session(cluster, user="app")
    cluster.writer("CREATE TABLE ordinary AS SELECT 0 id, 0 n")
    for table in TABLES:
        cluster.writer(f"CREATE TABLE {table} AS TABLE ordinary; SELECT system.distribute_table('{table}', 'id', 2)")
    cluster.writer(SCHEMA)
    return cluster


def across_a_commit(cluster, query, run=None):
    """All counters rise while the query is in pause()."""
    cluster.writer("BEGIN; SELECT pause();" + ";".join(f"UPDATE {table} SET n = n + 1" for table in (*TABLES, "ordinary")))
    waiting = in_background(run or cluster.reader, query)
    await_lock_waits(cluster)
    cluster.writer("COMMIT")
    return waiting.result(60)


def define(cluster, head, body):
    cluster.reader(f"CREATE OR REPLACE FUNCTION {head} LANGUAGE plpgsql AS $$DECLARE x int; BEGIN {body}; END$$")


def check_read(cluster, read):
    define(cluster, "growth() RETURNS int STABLE", f"x := here() + pause(); RETURN ({read}) - x")
    assert across_a_commit(cluster, "SELECT growth()") == [(0,)], read


def no_spelling_hides_a_table(test, cluster):
    for read in ("SELECT n FROM a$b", 'SELECT n FROM "c""d"', r'SELECT n FROM U&"\0063ounter"', "there /**/ (0)",
                 "SELECT o.field FROM ordinary o", "preset()"):
        check_read(cluster, read)


def functions_without_a_text_may_read_anything(test, cluster):
    for read in ("SELECT word::int FROM ts_stat('SELECT n::text::tsvector FROM coun' || 'ter')",
                 "SELECT n FROM crosstab('SELECT 1, 1, n FROM coun' || 'ter') AS (id int, n int)"):
        check_read(cluster, read)
        assert across_a_commit(cluster, f"SELECT n + pause() - ({read}) FROM ordinary") == [(0,)], read


def calls_without_a_name_count(test, cluster):
    cluster.reader("CREATE FUNCTION step(int, int) RETURNS int STABLE RETURN there(0)")
    for create, drop, read in (
            ("OPERATOR ### (RIGHTARG = int, FUNCTION = there)", "OPERATOR ### (NONE, int)", "### 0"),
            ("CAST (ordinary AS int) WITH FUNCTION field", "CAST (ordinary AS int)", "SELECT o::int FROM ordinary o"),
            ("AGGREGATE total(int) (SFUNC = step, STYPE = int)", "AGGREGATE total(int)", "SELECT total(0)"),
            ("DOMAIN same int CHECK (VALUE = there(0))", "DOMAIN same", "x::same")):
        cluster.reader(f"CREATE {create}")
        check_read(cluster, read)
        cluster.reader(f"DROP {drop}")


def early_and_late_calls_share_the_snapshot(test, cluster):
    for first in ("here()", "there(0)"):
        define(cluster, "twice() RETURNS int", f"FOR key IN 0..1 LOOP x := {first} + pause(key) - there(0); END LOOP; RETURN x")
        assert across_a_commit(cluster, "SELECT twice()") == [(0,)], first
    cluster.reader("PREPARE estimated AS SELECT n + pause() - there(0) FROM ordinary WHERE n >= there(0) - 9")
    assert across_a_commit(cluster, "EXECUTE estimated") == [(0,)]
    define(cluster, "tenant() RETURNS int STABLE", "RETURN here() * pause()")
    cluster.reader("PREPARE routed AS SELECT n - here() FROM counter WHERE id = tenant(); EXECUTE routed")
    assert across_a_commit(cluster, "EXECUTE routed") == [(0,)]
    cluster.reader("PREPARE given(int) AS SELECT n - $1 FROM counter")
    assert across_a_commit(cluster, "EXECUTE given(here() + pause())") == [(0,)]


def triggers_share_the_snapshot(test, cluster):
    define(cluster, "stamp() RETURNS trigger STABLE", "NEW.n := here() + pause(NEW.n) - there(0); RETURN NEW")
    cluster.reader("CREATE TABLE stamps (n int); CREATE TRIGGER s BEFORE INSERT ON stamps FOR EACH ROW EXECUTE FUNCTION stamp()")
    assert across_a_commit(cluster, "INSERT INTO stamps VALUES (1) RETURNING n") == [(0,)]
    cursor = cluster.reader.connection.cursor()
    across_a_commit(cluster, "COPY stamps FROM STDIN", lambda copy: cursor.copy_expert(copy, io.StringIO("0\n1\n")))
    assert cluster.reader("TABLE stamps") == [(0,)] * 3


def late_triggers_share_the_snapshot(test, cluster):
    define(cluster, "subtract() RETURNS trigger STABLE", "NEW.n := NEW.n - there(0); RETURN NEW")
    define(cluster, "clear() RETURNS trigger", "NEW.n := 0; RETURN NEW")
    cluster.reader("""CREATE TABLE root (n int) PARTITION BY LIST (n);
                      CREATE TABLE branch PARTITION OF root DEFAULT PARTITION BY LIST (n);
                      CREATE TABLE leaf PARTITION OF branch DEFAULT; INSERT INTO root VALUES (0)""")
    for action in ("EXECUTE FUNCTION subtract()", "WHEN (NEW.n = there(0)) EXECUTE FUNCTION clear()"):
        cluster.writer(f"CREATE OR REPLACE TRIGGER t BEFORE INSERT ON leaf FOR EACH ROW {action}")
        for table in ("root", "branch", "leaf"):
            insert = f"INSERT INTO {table} SELECT n + pause() FROM counter RETURNING n"
            assert across_a_commit(cluster, insert) == [(0,)], (action, table)


def the_actions_of_rules_share_the_snapshot(test, cluster):
    look = "INSERT INTO seen SELECT n + pause() FROM {}".format
    cluster.reader(f"""
        CREATE TABLE seen (n int); CREATE TABLE ruled AS SELECT 1 n; CREATE VIEW shown AS TABLE ruled;
        CREATE TABLE nested (n int); CREATE RULE r AS ON INSERT TO nested DO ALSO SELECT n FROM counter;
        CREATE FUNCTION nest() RETURNS void LANGUAGE sql AS 'INSERT INTO nested VALUES (1)';
        CREATE RULE i AS ON INSERT TO ruled DO ALSO ({look('counter')}; SELECT nest(); {look('ordinary')}; {look('there(0) n')});
        CREATE RULE d AS ON DELETE TO shown DO INSTEAD ({look('ordinary')}; {look('counter')})""")
    for change in ("INSERT INTO ruled VALUES (pause())", "INSERT INTO shown VALUES (1)", "DELETE FROM shown"):
        cluster.reader(f"""DEALLOCATE ALL; PREPARE change AS {change};
                           CREATE OR REPLACE FUNCTION change() RETURNS int LANGUAGE sql AS '{change}; SELECT 1'""")
        for statement in (change, "EXECUTE change", "SELECT change()", f"DO 'BEGIN {change}; END'", f"EXPLAIN ANALYZE {change}"):
            before = cluster.reader("DELETE FROM seen; SELECT n FROM counter")
            across_a_commit(cluster, statement)
            assert cluster.reader("SELECT DISTINCT n FROM seen") == before, statement
    across_a_commit(cluster, "DELETE FROM seen; SELECT change() FROM generate_series(1, 2)")
    assert len(cluster.reader("SELECT DISTINCT n FROM seen")) == 2


def ordinary_tables_need_no_group(test, cluster):
    cluster.reader("CREATE FUNCTION value() RETURNS int STABLE RETURN there(0)")  # the texts of crdt's operators have this name
    pins = "(SELECT count(*) FROM pg_locks WHERE classid = 'pg_am'::regclass AND pid = pg_backend_pid())"
    assert [cluster.reader(f"SELECT {call}, {pins} > 0")[0][1] for call in ("there(0)", "here()")] == [True, False]


main(no_spelling_hides_a_table, functions_without_a_text_may_read_anything, calls_without_a_name_count,
     early_and_late_calls_share_the_snapshot, triggers_share_the_snapshot, late_triggers_share_the_snapshot,
     the_actions_of_rules_share_the_snapshot, ordinary_tables_need_no_group, shared=with_counters)
