#!/usr/bin/python3
"""One query on ordinary tables, split over the standbys of a cluster."""
from pgquorum_tap import identifiers, main, wait_for
from pgquorum_tap.identifiers import quote
from pgquorum_tap.operating import await_rows
from pgquorum_tap.sharding import AdminSession, Bank, Session, in_background

TOTAL = "SELECT /*+ PARALLEL(4) */ sum(balance), count(*) FROM accounts"
ACCOUNTS = 3000


def three_nodes(test):
    cluster = test.cluster(settings={"min_parallel_table_scan_size": 0, "shared_preload_libraries": "pg_stat_statements"})
    cluster.sql("CREATE ROLE analyst LOGIN;"
                f"ALTER DEFAULT PRIVILEGES FOR ROLE {cluster.owner_role} GRANT ALL ON TABLES TO analyst")
    return cluster


def await_standbys(session, query, count):
    """A standby that lags for a moment is left out."""
    wait_for(lambda: [scan["Standbys"] for scan in session.scans(query)] == [count], f"{count} standbys help with {query}")


def the_hint_and_the_setting_split_aggregates(test, cluster):
    cluster.sql("""CREATE TYPE size AS ENUM ('s', 'l'); CREATE TABLE kinds AS SELECT generate_series(0, 6) kind, 'l'::size;
                   CREATE TABLE facts AS SELECT i id, i % 9 kind FROM generate_series(1, 60000) i; CREATE INDEX ON facts (id);
                   CREATE UNLOGGED TABLE scratch AS TABLE facts; CREATE TABLE secret AS TABLE facts;
                   ALTER TABLE secret ENABLE ROW LEVEL SECURITY; ANALYZE""")
    session = Session(cluster, user="analyst")
    for query in ("count(*) FROM facts", "id / 2, max(kind) FROM facts GROUP BY 1 ORDER BY 1",
                  "kind, size, avg(id) FROM facts JOIN kinds USING (kind) WHERE size = 'l' GROUP BY 1, 2 ORDER BY 3 LIMIT 4"):
        await_standbys(session, f"SELECT /*+ PARALLEL(4) */ {query}", 2)
        assert session(f"SELECT /*+ PARALLEL(4) */ {query}") == session(f"SELECT {query}")
        assert not session.scans(f"SELECT {query}")
    session("SET SESSION parallel_workers = 2")
    await_standbys(session, "SELECT count(*) FROM facts", 1)
    for source in ("scratch", "secret", "facts WHERE id = 5", "facts WHERE random() < 2", "kinds LEFT JOIN facts USING (kind)"):
        assert not session.scans(f"SELECT count(*) FROM {source}"), source

    def standbys_after_an_error():
        session.fails("SELECT sum(1 / (60000 - id)) FROM facts", "22012")
        return session.scans("SELECT /*+ PARALLEL(4) */ count(*) FROM facts")[0]["Standbys"]
    wait_for(lambda: standbys_after_an_error() == 2, "no standby is shunned for a query's own error")
    assert session("BEGIN; DELETE FROM facts WHERE id > 59000; SELECT count(*) FROM facts") == [(59000,)]
    session("ROLLBACK")


def only_parallel_workers_asks_for_a_split(test, cluster):
    cluster.sql("""CREATE TABLE counted AS SELECT generate_series(1, 5000) n; ANALYZE counted;
                   CREATE ROLE planner LOGIN IN ROLE analyst;
                   CREATE FUNCTION plan_of_count() RETURNS SETOF text LANGUAGE plpgsql SET pgquorum.parallel_workers = 3
                   AS 'BEGIN RETURN QUERY EXECUTE ''EXPLAIN SELECT count(*) FROM counted''; END'""")
    session = Session(cluster, user="planner")
    await_standbys(session, "SELECT /*+ PARALLEL(3) */ count(*) FROM counted", 2)

    def state(of):
        shown = [int(of(f"SHOW {name}")[0][0]) for name in ("parallel_workers", "max_parallel_workers_per_gather")]
        return (*shown, "BlockRanges" in str(of("EXPLAIN SELECT count(*) FROM counted")))
    plain = (2, 2, False)
    for statement, expected in (
            ("SET max_parallel_workers_per_gather = 3", (3, 3, False)), ("SET parallel_workers = 4", (4, 4, True)),
            ("BEGIN; SET LOCAL parallel_workers = 1", (1, 1, False)), ("COMMIT", (4, 4, True)),
            ("BEGIN; SET parallel_workers = 3; SAVEPOINT s; RESET parallel_workers", plain), ("ROLLBACK TO s", (3, 3, True)),
            ("ROLLBACK", (4, 4, True)), ("SET max_parallel_workers_per_gather = 0", (4, 0, False)),
            ("SET pgquorum.parallel_workers = 3", (3, 3, True)), ("SET parallel_workers = 0", (0, 0, False)),
            ("SET parallel_workers TO DEFAULT", plain),
            ("SELECT set_config('pgquorum.parallel_workers', '3', false)", (3, 2, True)), ("RESET ALL", plain)):
        session(statement)
        assert state(session) == expected, statement
    for value in ("-1", "1025", "many"):
        session.fails(f"SET parallel_workers = {value}", "22023")
    assert "BlockRanges" in str(session("SELECT plan_of_count()")) and state(session) == plain
    for target, by in (("ROLE planner", session), ("DATABASE postgres", cluster.sql)):
        by(f"ALTER {target} SET parallel_workers = 3")
        assert state(Session(cluster, user="planner")) == (3, 3, True)
        by(f"ALTER {target} RESET parallel_workers")
        assert state(Session(cluster, user="planner")) == plain
    for statement, expected in (("SET parallel_workers = 3", (3, 3, True)), ("RESET parallel_workers", plain)):
        cluster.sql(f"ALTER SYSTEM {statement}")
        cluster.sql("SELECT pg_reload_conf()")
        wait_for(lambda wanted=expected: state(session) == wanted, f"{statement} is in force")


def standbys_use_the_settings_of_the_session(test, cluster):
    cluster.sql("""CREATE TABLE readings AS SELECT n % 3 tenant, float8 '0.1' + 0.2 AS level, bytea 'ab' tag,
                   point(1 / 3.0, 0) place, text 'word' AS label FROM generate_series(1, 6000) n; ANALYZE readings;
                   CREATE ROLE rounding LOGIN IN ROLE analyst; ALTER ROLE rounding SET extra_float_digits = -3;
                   CREATE TABLE guarded AS TABLE readings; ALTER TABLE guarded ENABLE ROW LEVEL SECURITY;
                   CREATE POLICY own ON guarded USING (tenant = current_setting('app.tenant')::int)""")
    session = Session(cluster, user="rounding")
    texts = """level::text, tag::text, place::text, quote_ident(label), count(*) FROM readings
               WHERE tenant <> current_setting('app.tenant')::int GROUP BY 1, 2, 3, 4"""
    session(f"SET app.tenant = 1; PREPARE split AS SELECT /*+ PARALLEL(3) */ {texts}")
    await_standbys(session, "EXECUTE split", 2)
    for change in ("SET app.tenant = 7", "SET extra_float_digits = 0", "SET bytea_output = escape",
                   "SET quote_all_identifiers = on", "BEGIN; SET LOCAL extra_float_digits = 1",
                   "ROLLBACK; RESET ALL; SET app.tenant = 2",
                   "SET client_encoding = LATIN1; SET search_path = public, pg_catalog; SET read_from_leader = on"):
        session(change)
        await_standbys(session, "EXECUTE split", 2)
        assert session("EXECUTE split") == session(f"SELECT {texts}"), change
    for source in ("guarded", "readings WHERE CASE WHEN tenant >= 0 THEN tenant = current_setting('app.tenant')::int END"):
        assert session(f"SELECT /*+ PARALLEL(3) */ count(*) FROM {source}") == [(2000,)]
    cluster.sql("CREATE ROLE stranger ROLE rounding")
    session("SET ROLE stranger")
    session.fails("SELECT /*+ PARALLEL(3) */ count(*) FROM readings", "42501")


def a_standby_takes_a_library_setting_or_is_left_out(test, cluster):
    Bank(cluster, ACCOUNTS, chunks=None)
    standby = cluster.standbys()[0]

    def preload(libraries):
        cluster.sql(f"ALTER SYSTEM SET session_preload_libraries = {libraries or 'DEFAULT'}", node=standby)
        cluster.sql("SELECT pg_reload_conf()", node=standby)
        await_rows(cluster, "SHOW session_preload_libraries", [(libraries,)], standby)
    preload("auto_explain")
    for user, value, refusal in (("postgres", "1h", None), ("postgres", "soon", "invalid value for"),
                                 ("analyst", "1h", "permission denied to set")):
        await_standbys(session := Session(cluster, user=user), TOTAL, 2)
        session(f"SET auto_explain.log_min_duration = '{value}'")
        assert session(TOTAL) == [(0, ACCOUNTS)]
        await_standbys(session, TOTAL, 1 if refusal else 2)
        if refusal:
            cluster.await_log(standby, f'{refusal} parameter "auto_explain.log_min_duration"')
    preload("")


def names_do_not_change_a_split_query(test, cluster):
    sources = [f"extension/sharding/{name}"
               for name in ("plan/shipping.cpp", "plan/printing.cpp", "plan/merge.cpp", "shard/plans.cpp", "protocol.h")]
    session = Session(cluster)
    session("SET pgquorum.distributed_query_threshold = 0; CREATE TABLE named AS SELECT generate_series(1, 900) n")
    await_standbys(session, "SELECT /*+ PARALLEL(3) */ count(*) FROM named", 2)

    def check(query, splits=True):
        hinted = f"SELECT /*+ PARALLEL(3) */ {query}"
        assert session(hinted) == session(f"SELECT {query}"), query
        assert bool(session.scans(hinted)) == splits, query
    names = [quote(name) for name in identifiers.schema_names(*sources) if name not in identifiers.SYSTEM_COLUMNS]
    for n in names:
        session(f"""CREATE SCHEMA {n};
                    CREATE TABLE {n}.{n} AS SELECT i % 3 AS {n}, i AS "other column" FROM generate_series(1, 500) i""")
        check(f'{n}, sum("other column") AS {n} FROM {n}.{n} GROUP BY 1 ORDER BY 1')
        check(f"""{n}, count(*) FROM named AS {n} ({n}) JOIN (SELECT DISTINCT {n} FROM {n}.{n}) AS "other table" USING ({n})
                  WHERE EXISTS (SELECT FROM {n}.{n} AS {n} WHERE {n}.{n} < "other table".{n}) GROUP BY 1 ORDER BY 1""")
    session("CREATE TABLE pointers AS SELECT tid '(999,1)' AS target, n FROM named")
    for name in identifiers.SYSTEM_COLUMNS:
        for source in (f"pointers AS p ({name})", f"named AS p ({name})"):
            check(f"count(*) FROM {source}", splits=name != "ctid")


def a_schema_that_takes_the_name_is_not_read(test, cluster):
    cluster.sql("""CREATE SCHEMA live CREATE TABLE stock (n int); CREATE SCHEMA staged CREATE TABLE stock (n int);
                   INSERT INTO live.stock SELECT generate_series(1, 5000);
                   INSERT INTO staged.stock SELECT generate_series(1, 9000);
                   CREATE FUNCTION gate() RETURNS int STABLE LANGUAGE plpgsql
                   AS 'BEGIN PERFORM pg_advisory_xact_lock(1); RETURN (SELECT count(*) FROM pg_am) * 0; END'""")
    session, other = Session(cluster), Session(cluster)
    session("SET parallel_workers = 3; PREPARE stock AS SELECT count(*) FROM live.stock WHERE n > gate()")
    await_standbys(session, "EXECUTE stock", 2)
    other("SELECT pg_advisory_lock(1)")
    outcome = in_background(session.outcome, "EXECUTE stock")
    await_rows(cluster, "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted", [(1,)])
    other("ALTER SCHEMA live RENAME TO retired; ALTER SCHEMA staged RENAME TO live")
    other("SELECT pg_advisory_unlock(1)")
    assert outcome.result() == "40001"


def all_nodes_use_one_snapshot(test, cluster):
    bank, session = Bank(cluster, ACCOUNTS, chunks=None), AdminSession(cluster)
    with bank.running(readers=0):
        await_standbys(session, TOTAL, 2)
        for _ in range(8):
            session("VACUUM accounts")
            assert {session(TOTAL)[0] for _ in range(25)} == {(0, ACCOUNTS)}
    session("SET synchronous_commit = off")
    for amount in range(1, 20):
        session("UPDATE accounts SET balance = balance + 1")
        assert session(TOTAL) == [(amount * ACCOUNTS, ACCOUNTS)]


def a_late_or_dead_standby_is_left_out(test, cluster):
    Bank(cluster, ACCOUNTS, chunks=None)
    cluster.sql("CREATE EXTENSION amcheck")
    session, writer, (late, dead) = Session(cluster), Session(cluster), cluster.standbys()
    writer("BEGIN; UPDATE accounts SET balance = 1")
    await_standbys(session, TOTAL, 2)
    cluster.sql("SELECT pg_wal_replay_pause()", node=late)
    wait_for(lambda: cluster.value("SELECT pg_get_wal_replay_pause_state()", node=late) == "paused", "replay pauses")
    writer("COMMIT")
    assert session(TOTAL) == [(ACCOUNTS, ACCOUNTS)]
    cluster.sql("SELECT pg_wal_replay_resume()", node=late)
    cluster.await_caught_up()
    assert cluster.sql(f"SELECT bt_index_check('accounts_pkey', true); {TOTAL}", node=late) == [(ACCOUNTS, ACCOUNTS)]
    cluster.kill(dead)
    assert session(TOTAL) == [(ACCOUNTS, ACCOUNTS)]


def a_busy_standby_declines(test, cluster):
    Bank(cluster, ACCOUNTS, chunks=None)
    busy = cluster.standbys()[0]

    def helpers_with(name, value):
        cluster.sql(f"ALTER SYSTEM SET {name} = {value}", node=busy)
        cluster.sql("SELECT pg_reload_conf()", node=busy)
        await_rows(cluster, f"SHOW {name}", [(value,)], busy)
        return Session(cluster)
    await_standbys(session := helpers_with("max_parallel_workers", "1"), TOTAL, 2)
    in_background(Session(cluster, busy).outcome, "SELECT pg_sleep(100)")
    await_standbys(session, TOTAL, 1)
    cluster.await_log(busy, "too busy")
    assert session(TOTAL) == [(0, ACCOUNTS)]
    await_standbys(helpers_with("pgquorum.adaptive_dop", "off"), TOTAL, 2)
    assert cluster.value("SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'PgSleep'", node=busy)


main(the_hint_and_the_setting_split_aggregates, only_parallel_workers_asks_for_a_split,
     standbys_use_the_settings_of_the_session, a_standby_takes_a_library_setting_or_is_left_out,
     names_do_not_change_a_split_query, a_schema_that_takes_the_name_is_not_read, all_nodes_use_one_snapshot,
     a_busy_standby_declines, a_late_or_dead_standby_is_left_out, shared=three_nodes)
