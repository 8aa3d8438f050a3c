#!/usr/bin/python3
"""Writers at other sites do not starve a migration, and a session's migrations share their connections."""
import concurrent.futures
import contextlib

from pgquorum_tap import main, wait_for
from pgquorum_tap.migrations import OwnedSchema

BRANCHES = "SELECT pid FROM pg_stat_activity WHERE query ~ '^(COMMIT PREPARED|SET idle_session_timeout)'"
WAITERS = "SELECT count(*) FROM pg_locks WHERE NOT granted"


def two_sites(test):
    return test.cluster(OwnedSchema).ready()


def a_write_that_needs_no_parent_is_applied_while_that_is_locked(_test, sites):
    sites.migrate("node1", "CREATE TABLE account (id int PRIMARY KEY)", "CREATE TABLE page (id int PRIMARY KEY)",
                  "CREATE TABLE login (id int PRIMARY KEY, account int REFERENCES account, requests int)",
                  "INSERT INTO account VALUES (1)", "INSERT INTO login VALUES (1, 1, 0)")
    with contextlib.closing(sites.owner("node1")) as migration:
        migration.cursor().execute("BEGIN; ALTER TABLE account ADD note text")
        sites.migrate("node2", "UPDATE login SET requests = 1")
        migration.cursor().execute("ALTER TABLE page ADD note text; COMMIT")
    assert sites.everywhere("SELECT sum(requests) FROM login") == [(1,)]


def a_writer_elsewhere_waits_for_a_backfill(_test, sites):
    """Else its update would wait here for the migration's row lock, and the migration for that update."""
    sites.migrate("node1", "CREATE TABLE hits (id int PRIMARY KEY, n int)", "INSERT INTO hits VALUES (1, 0)")
    with concurrent.futures.ThreadPoolExecutor() as pool, contextlib.closing(sites.owner("node1")) as migration:
        migration.cursor().execute("BEGIN; CREATE TABLE other (); UPDATE hits SET n = n + 10")
        writer = pool.submit(sites.migrate, "node2", "UPDATE hits SET n = n + 1")
        wait_for(lambda: writer.done() or sites.value(WAITERS, node="node2"), "the writer waits")
        migration.cursor().execute("COMMIT")
        writer.result()
    sites.assert_equal()
    assert sites.everywhere("SELECT n FROM hits") == [(11,)]


def a_write_between_two_statements_is_awaited(_test, sites):
    sites.migrate("node1", "CREATE TABLE late (id int PRIMARY KEY)")
    with contextlib.closing(sites.owner("node1")) as migration, contextlib.closing(sites.owner("node1")) as blocker, \
            concurrent.futures.ThreadPoolExecutor() as pool:
        migration.cursor().execute("BEGIN; CREATE TABLE first ()")
        blocker.cursor().execute("BEGIN; LOCK login IN SHARE MODE")
        sites.migrate("node2", "INSERT INTO login VALUES (3)", "INSERT INTO late VALUES (1)")
        wait_for(lambda: sites.value(WAITERS, node="node1"), "the apply worker waits")
        done = pool.submit(migration.cursor().execute, "ALTER TABLE late RENAME TO later; COMMIT")
        waits = "SELECT count(*) FROM pg_stat_activity WHERE query ~ 'others_have_caught_up' AND wait_event = 'Extension'"
        wait_for(lambda: done.done() or sites.value(waits, node="node2"), "the migration waits for it")
        blocker.cursor().execute("COMMIT")
        done.result()
    assert sites.everywhere("TABLE later") == [(1,)]
    sites.assert_equal()


def a_connection_that_was_lost_between_migrations_is_replaced(_test, sites):
    with contextlib.closing(sites.owner("node1")) as session:
        session.cursor().execute("CREATE TABLE one ()")
        sites.at("node2", f"SELECT pg_terminate_backend(pid, 60000) FROM ({BRANCHES}) b")
        session.cursor().execute("CREATE TABLE two ()")
        session.cursor().execute("DROP TABLE one, two")
        wait_for(lambda: not sites.at("node2", BRANCHES), "an idle connection ends by itself")
        session.cursor().execute("CREATE TABLE three ()")
    sites.same_catalog()


def savepoints_do_not_pile_up_at_other_sites(_test, sites):
    with contextlib.closing(sites.owner("node1")) as migration:
        migration.cursor().execute("BEGIN")
        for number in range(20):
            migration.cursor().execute(f"INSERT INTO page VALUES ({number}); COMMENT ON TABLE page IS '{number}'")
        assert sites.value("SELECT count(*) FROM pg_locks WHERE locktype = 'transactionid'", node="node2") < 10
        migration.cursor().execute("COMMIT")
    assert sites.everywhere("SELECT count(*) FROM page") == [(20,)]


def an_index_is_renamed_beside_a_writer(_test, sites):
    sites.migrate("node1", "CREATE TABLE busy (id int PRIMARY KEY)")
    with contextlib.closing(sites.owner("node2")) as writer:
        writer.cursor().execute("BEGIN; INSERT INTO busy VALUES (1)")
        sites.migrate("node1", "ALTER INDEX busy_pkey RENAME TO busy_id")
        writer.cursor().execute("COMMIT")
    sites.assert_equal()


main(a_write_that_needs_no_parent_is_applied_while_that_is_locked, a_writer_elsewhere_waits_for_a_backfill,
     a_write_between_two_statements_is_awaited, a_connection_that_was_lost_between_migrations_is_replaced,
     savepoints_do_not_pile_up_at_other_sites,
     an_index_is_renamed_beside_a_writer,
     shared=two_sites)
