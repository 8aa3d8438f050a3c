#!/usr/bin/python3
"""A database has no event trigger of ours until it enters a group, and no schema change slips past that moment."""
import concurrent.futures
import contextlib

from pgquorum_tap import main, wait_for
from pgquorum_tap.sites import GROUP, Sites

ENABLED = "SELECT count(*) FILTER (WHERE evtenabled <> 'D'), count(*) FROM pg_event_trigger"
CREATE_GROUP = f"SELECT system.create_replication_group('{GROUP}')"
FORGED = "CREATE TRIGGER zz_pgquorum_guard BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger()"


def await_waiter(server):
    wait_for(lambda: server.at("node1", "SELECT pid FROM pg_locks JOIN pg_stat_activity USING (pid)"
                                        " WHERE NOT granted AND backend_type = 'client backend'"), "a session waits")


def a_drop_that_began_before_the_group_is_noticed(test):
    server = test.cluster(Sites, nodes=1)
    server.at("node1", "CREATE TABLE t (id int PRIMARY KEY)")
    assert server.at("node1", ENABLED) == [(0, 5)]
    with concurrent.futures.ThreadPoolExecutor() as pool, contextlib.closing(server.admin("node1")) as creator:
        creator.cursor().execute(f"BEGIN; {CREATE_GROUP}; SELECT system.add_replicated_table('{GROUP}', 't')")
        drop = pool.submit(server.at, "node1", "DROP TABLE t")
        await_waiter(server)
        creator.cursor().execute("COMMIT")
        drop.result()
    assert server.at("node1", ENABLED) == [(5, 5)]
    assert server.at("node1", "SELECT relation FROM pgquorum_internal.replicated_table") == []

    alerts = "SELECT message FROM system.replication_alerts WHERE severity = 'critical'"
    server.at("node1", "ALTER EVENT TRIGGER pgquorum_drops DISABLE")
    server.refused("node1", "CREATE TABLE u ()", "55000", 'event trigger "pgquorum_drops" is disabled', "postgres")
    (message,), = server.at("node1", alerts)
    server.at("node1", message.split(": run ")[1])
    server.at("node1", "CREATE TABLE u ()")
    assert server.at("node1", alerts) == []


def a_reserved_trigger_name_does_not_get_into_a_group(test):
    server = test.cluster(Sites, nodes=1)
    server.sql("CREATE ROLE app LOGIN; CREATE TABLE t (id int); ALTER TABLE t OWNER TO app", None, "node1", "postgres")
    with concurrent.futures.ThreadPoolExecutor() as pool, contextlib.closing(server.admin("node1")) as owner:
        owner.cursor().execute(f"BEGIN; SET LOCAL ROLE app; {FORGED}")
        refusal = pool.submit(server.refused, "node1", f"SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; {CREATE_GROUP}",
                              "42939", "on table public.t", "postgres")
        await_waiter(server)
        owner.cursor().execute("COMMIT")
        refusal.result()
    assert server.at("node1", ENABLED) == [(0, 5)]
    server.sql("ALTER TRIGGER zz_pgquorum_guard ON t RENAME TO guard", node="node1", user="app")
    server.at("node1", CREATE_GROUP)


def the_update_leaves_a_site_its_event_triggers(test):
    server = test.cluster(Sites, nodes=1)
    server.at("node1", "DROP EXTENSION pgquorum; CREATE EXTENSION pgquorum VERSION '0.2.0'")
    server.at("node1", CREATE_GROUP)
    with contextlib.closing(server.admin("node1")) as writer:  # as the worker does, before it reads other tables
        writer.cursor().execute("BEGIN; LOCK pgquorum_internal.replication_group IN ROW EXCLUSIVE MODE")
        server.at("node1", "SET lock_timeout = '30s'; ALTER EXTENSION pgquorum UPDATE")
    assert server.at("node1", ENABLED) == [(5, 5)]


def a_site_that_has_not_left_stays_a_site(test):
    server = test.cluster(Sites, nodes=1)
    server.at("node1", CREATE_GROUP)
    server.replicate("CREATE TABLE t (id int PRIMARY KEY)", "t")
    server.at("node1", "ALTER SYSTEM SET pgquorum.replication_databases = ''")
    server.stop("node1")
    server.start("node1")
    with contextlib.closing(server.admin("node1")) as session, session.cursor() as cursor:
        cursor.execute(f"BEGIN; SELECT system.leave_replication_group('{GROUP}', true); CREATE TABLE lost (); ROLLBACK")
        cursor.execute("CREATE TABLE beside ()")
        assert '"beside" is created at this site only' in session.notices[-1], session.notices


main(a_drop_that_began_before_the_group_is_noticed, a_reserved_trigger_name_does_not_get_into_a_group,
     the_update_leaves_a_site_its_event_triggers, a_site_that_has_not_left_stays_a_site)
