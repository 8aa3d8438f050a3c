#!/usr/bin/python3
"""One query on ordinary tables, split over the standbys of a cluster."""
from pgquorum_tap import main, wait_for
from pgquorum_tap.operating import await_rows
from pgquorum_tap.sharding import Bank, Session, in_background

TOTAL = "SELECT /*+ PARALLEL(4) */ sum(balance), count(*) FROM accounts"
ACCOUNTS = 3000


def three_nodes(test):
    cluster = test.cluster(settings={"min_parallel_table_scan_size": 0})
    cluster.sql("CREATE ROLE analyst LOGIN; ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO analyst")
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
    session.fails("SELECT sum(1 / (60000 - id)) FROM facts", "22012")
    assert session("BEGIN; DELETE FROM facts WHERE id > 59000; SELECT count(*) FROM facts") == [(59000,)]
    session("ROLLBACK")


def all_nodes_use_one_snapshot(test, cluster):
    bank, session = Bank(cluster, ACCOUNTS, chunks=None), Session(cluster)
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


main(the_hint_and_the_setting_split_aggregates, all_nodes_use_one_snapshot, a_busy_standby_declines,
     a_late_or_dead_standby_is_left_out, shared=three_nodes)
