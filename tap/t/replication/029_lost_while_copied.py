#!/usr/bin/python3
"""A site is lost while others copy its rows. No position says what each has of them; in the end all have what any had."""
import concurrent.futures
import contextlib

from pgquorum_tap import main, wait_for
from pgquorum_tap.failing_over import FailingOver
from pgquorum_tap.sites import GROUP
from psycopg2.errors import ObjectNotInPrerequisiteState

TABLES = ("one", "two")  # in the order in which they are copied


def make_tables(sites):
    for table in TABLES:
        sites.replicate(f"CREATE TABLE {table} (id int PRIMARY KEY)", table)


def write_at_node2(sites):
    for table in TABLES:
        sites.at("node2", f"INSERT INTO {table} VALUES (1)")


def locked(sites, node, table):
    connection = sites.connect(node)
    connection.cursor().execute(f"BEGIN; LOCK TABLE {table} IN SHARE MODE")
    return contextlib.closing(connection)


def lose_node2(sites):
    sites.doors["node2"].shut()
    sites.at("node1", f"SELECT system.remove_replication_site('{GROUP}', 2)")


def after_its_failover(test):
    sites = test.cluster(FailingOver, nodes=3).group()
    make_tables(sites)
    sites.add_standby()
    sites.doors["node2"].shut()
    write_at_node2(sites)
    sites.fail_over()
    with locked(sites, "node1", "two"), locked(sites, "node3", "one"):
        sites.heal()
        for node in ("node1", "node3"):
            sites.await_value(node, "SELECT count(*) FROM pg_locks WHERE NOT granted AND relation::regclass::text ~ 'one|two'", 1)
        lose_node2(sites)
    assert sites.contents("node1", "one") == [("(1)",)]
    sites.await_value("node3", "SELECT count(*) FROM one", 1, timeout=30)
    assert sites.at("node1", f"SELECT * FROM system.verify_convergence('{GROUP}')") == []


def join(sites, node, through):
    return sites.at(node, "SELECT system.join_replication_group(%s, %s, %s)",
                    (GROUP, sites.address(through), sites.address(node)))


def all_but_node3(test):
    sites = test.cluster(FailingOver, nodes=3)
    sites.at("node1", f"SELECT system.create_replication_group('{GROUP}')")
    join(sites, "node2", "node1")
    make_tables(sites)
    return sites


def a_site_that_joins_later_is_not_in_a_commits_quorum(test):
    """It acknowledges positions behind the commit, which would be lost with the site that made it."""
    sites = all_but_node3(test)
    commit = "SET pgquorum.write_quorum = 2; SET pgquorum.write_quorum_timeout = '2min'; INSERT INTO one VALUES (1)"
    with concurrent.futures.ThreadPoolExecutor() as pool, locked(sites, "node1", "one"):
        said = pool.submit(sites.notices, "node2", commit)
        sites.await_value("node2", "SELECT count(*) FROM one", 1)
        join(sites, "node3", "node1")
        sites.await_value("node2", "SELECT count(acknowledged_lsn) FROM system.replication_peers WHERE site_id = 3", 1)
        assert sites.contents("node3", "one") == []
        # Nor does a read there take these positions for the rows.
        token = sites.value("SELECT '2:' || pgquorum_internal.wal_barrier()", node="node2")
        sites.refused("node3", f"SELECT system.await_token('{token}', '1 second')", "55000")
        sites.at("node2", "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE query = %s", (commit,))
        assert "1 of 2 sites have applied it" in said.result(), said.result()


def while_a_site_joins_through_it(test):
    sites = all_but_node3(test)
    write_at_node2(sites)
    sites.await_value("node1", "SELECT count(*) FROM two", 1)
    sites.doors["node2"].hold("plan_as_owner('public.two'")
    join(sites, "node3", "node2")
    assert sites.doors["node2"].holds.wait(30), "node3 has one table, and asks for the other"
    lose_node2(sites)
    sites.await_value("node3", "SELECT bool_and(captured) FROM system.replicated_tables", True, timeout=30)
    assert sites.contents("node3", "two") == [("(1)",)]
    assert sites.at("node1", f"SELECT * FROM system.verify_convergence('{GROUP}')") == []


def nobody_joins_before_all_have_its_changes(test):
    sites = test.cluster(FailingOver, nodes=3).group()
    make_tables(sites)
    again = f"SELECT system.join_replication_group('{GROUP}', '{sites.address('node3')}', '{sites.address('node2')}')"
    with locked(sites, "node3", "one"):
        write_at_node2(sites)
        sites.await_value("node1", "SELECT count(*) FROM two", 1)
        lose_node2(sites)
        sites.at("node2", f"SELECT system.leave_replication_group('{GROUP}', force => true)")
        sites.at("node2", "TRUNCATE one, two")
        sites.heal()
        wait_for(lambda: sites.refused("node2", again, "55000", "lost site") is None, "its former group is gone", 20,
                 AssertionError)
    wait_for(lambda: sites.at("node2", again), "it may join", errors=ObjectNotInPrerequisiteState)
    sites.await_value("node2", "SELECT count(*) FROM two", 1)


main(after_its_failover, while_a_site_joins_through_it, nobody_joins_before_all_have_its_changes,
     a_site_that_joins_later_is_not_in_a_commits_quorum)
