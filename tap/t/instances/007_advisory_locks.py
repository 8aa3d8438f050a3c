#!/usr/bin/python3
"""Advisory locks hold across instances, and deadlocks are found through locks of every kind."""
import concurrent.futures
import contextlib

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.instances import Instances


def three_instances(test):
    cluster = test.cluster(Instances, settings={"max_prepared_transactions": 2})
    cluster.await_instances()
    cluster.sql("CREATE ROLE app; CREATE TABLE counter (id int PRIMARY KEY, n int) USING fusion; CREATE TABLE plain (n int);"
                "INSERT INTO counter VALUES (1, 0); GRANT ALL ON counter TO app")
    return cluster


@contextlib.contextmanager
def session(cluster, node, first="SELECT"):
    with contextlib.closing(cluster.connect(node)) as link, link.cursor() as cursor:
        cursor.execute(first)
        yield cursor


def is_free(cluster, keys, node="node3", kind=""):
    return cluster.value(f"SET ROLE app; SELECT pg_try_advisory_xact_lock{kind}({keys})", node=node)


def await_free(cluster, keys, kind=""):
    wait_for(lambda: is_free(cluster, keys, kind=kind), f"{keys} is free")


def await_waiter(cluster, node):
    wait_for(lambda: cluster.value("SELECT lock_waits > 0 FROM system.fusion_service", node=node) and
             cluster.sql("TABLE system.fusion_lock_waits", node=node), f"a session of {node} waits")


def they_are_counted_and_end_as_in_postgresql(_, cluster):
    for node in ("node1", "node2"):
        with session(cluster, node, "SELECT pg_advisory_lock(1), pg_advisory_lock(1), pg_advisory_lock_shared(1)") as holder:
            assert is_free(cluster, "0, 1") and not is_free(cluster, 1, kind="_shared")
            wait_for(lambda: cluster.value("SELECT global_locks FROM system.fusion_service", node=node) == 1, "it shows")
            holder.execute("SELECT pg_advisory_unlock(1)")
            assert not is_free(cluster, 1, kind="_shared")
            holder.execute("BEGIN; SELECT pg_advisory_unlock(1)")
            await_free(cluster, 1, "_shared")
            assert not is_free(cluster, 1)
            holder.execute("SELECT pg_advisory_xact_lock(-2, -3); SAVEPOINT s; SELECT * FROM pg_advisory_xact_lock(4)")
            assert not is_free(cluster, 4)
            holder.execute("ROLLBACK TO s")
            await_free(cluster, 4)
            assert not is_free(cluster, "-2, -3")
            holder.execute("COMMIT")
            await_free(cluster, "-2, -3")
            for end in ("SELECT pg_advisory_unlock_all()", "DISCARD ALL"):
                holder.execute(end)
                await_free(cluster, 1)
                holder.execute("SELECT pg_advisory_lock(1)")
        await_free(cluster, 1)


def a_wait_that_fails_leaves_nothing(_, cluster):
    with session(cluster, "node1", "SELECT pg_advisory_lock(5)") as holder, session(cluster, "node2") as waiter:
        for setting, code in (("lock_timeout", "55P03"), ("statement_timeout", "57014")):
            try:
                waiter.execute(f"BEGIN; SET LOCAL {setting} = 300; SELECT pg_advisory_lock(5)")
                raise AssertionError("two holders")
            except psycopg2.Error as error:
                assert error.pgcode == code, error
                waiter.execute("ROLLBACK")
        waiter.execute("SELECT pg_try_advisory_lock(5)")
        waiter.execute("SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'")
        assert waiter.fetchall() == [(0,)]
        holder.execute("SELECT pg_advisory_unlock(5)")
        await_free(cluster, 5)


def they_guard_a_counter_on_all_instances(test, cluster):
    script = test.directory() / "script"
    script.write_text("BEGIN;\nSELECT pg_advisory_xact_lock(6);\nSELECT n FROM counter \\gset\n"
                      "UPDATE counter SET n = :n + 1;\nEND;\n")
    before = cluster.value("SELECT n FROM counter")
    cluster.pgbench(cluster.data_nodes(), "-c", 2, "-t", 50, "-M", "prepared", "-f", script)
    assert cluster.value("SELECT n FROM counter") == before + 300


def no_call_takes_a_lock_of_one_instance(_, cluster):
    cluster.sql("CREATE FUNCTION quoted() RETURNS bool LANGUAGE sql AS 'SELECT pg_try_advisory_lock(7)';"
                "CREATE FUNCTION parsed() RETURNS bool RETURN pg_try_advisory_lock(7);"
                "CREATE FUNCTION nested() RETURNS bool RETURN parsed();"
                "CREATE FUNCTION assigned() RETURNS bool LANGUAGE plpgsql AS 'BEGIN RETURN pg_try_advisory_lock(7); END';"
                "CREATE TABLE checked (n int CHECK (pg_try_advisory_lock(n)))")
    with session(cluster, "node2", "SELECT pg_advisory_lock(7)"):
        assert cluster.sql("SELECT quoted(), parsed(), nested(), assigned()") == [(False,) * 4]
        assert cluster.error("INSERT INTO checked VALUES (7)").pgcode == "0A000"
    assert cluster.error("BEGIN; SELECT pg_advisory_xact_lock(8); PREPARE TRANSACTION 'p'").pgcode == "0A000"
    assert cluster.error("BEGIN; REVOKE ALL ON FUNCTION pg_advisory_lock(bigint) FROM PUBLIC; SET ROLE app;"
                         "SELECT pg_advisory_lock(8)").pgcode == "42501"
    cluster.sql("CREATE DATABASE bare TEMPLATE template0")
    with contextlib.closing(cluster.connect("node1", dbname="bare")) as link:
        link.cursor().execute("SELECT pg_advisory_lock(8)")
    with contextlib.closing(wait_for(lambda: cluster.connect("node2", dbname="bare"), "replay",
                                     errors=(psycopg2.Error,))) as link:
        assert outcome(link.cursor(), "SELECT pg_advisory_lock(8)") == "25006"


def outcome(cursor, statement):
    try:
        cursor.execute(statement)
        return "done"
    except psycopg2.Error as error:
        return error.pgcode
    finally:
        cursor.execute("ROLLBACK")


def a_cycle_through_a_row_a_table_and_an_advisory_lock_is_found(_, cluster):
    with session(cluster, "node1", "BEGIN; LOCK plain") as table, \
            session(cluster, "node1", "BEGIN; UPDATE counter SET n = n") as row, \
            session(cluster, "node2", "BEGIN; SELECT pg_advisory_xact_lock(9)") as advisory, \
            concurrent.futures.ThreadPoolExecutor() as pool:
        ends = pool.map(outcome, (table, row, advisory),
                        ("SELECT pg_advisory_xact_lock(9)", "TABLE plain", "UPDATE counter SET n = n"))
        assert sorted(ends) == ["40P01", "done", "done"]


def a_lock_outlasts_other_instances_and_ends_with_its_own(_, cluster):
    with session(cluster, "node3", "SELECT pg_advisory_lock(10)"), session(cluster, "node1", "SELECT pg_advisory_lock(11)"), \
            session(cluster, "node2") as waiter, concurrent.futures.ThreadPoolExecutor() as pool:
        granted = pool.submit(waiter.execute, "SELECT pg_advisory_lock(11)")
        await_waiter(cluster, "node2")
        cluster.kill("node1")
        granted.result()
        cluster.start("node1")
        cluster.await_instances()
        assert not is_free(cluster, 10, "node1") and not is_free(cluster, 11, "node1")


def a_value_block_travels_with_its_lock(_, cluster):
    lock, write = "SET ROLE app; SELECT pg_advisory_xact_lock(40);", "SELECT system.set_advisory_lock_value(40, %s)"
    shared = lock.replace("lock(", "lock_shared(")

    def value(node):
        return cluster.value(f"{shared} SELECT encode(system.advisory_lock_value(40), 'escape')", node=node)
    assert value("node1") is None
    for node, text in zip([*cluster.nodes] * 2, ("x" * 63, "", None, "last")):
        cluster.sql(lock + write, (text,), node=node)
        assert [value(reader) for reader in cluster.nodes] == [text] * 3
    for statement, code in (("SELECT system.advisory_lock_value(40)", "55000"), (shared + write % "'a'", "55000"),
                            (lock + write % repr("x" * 64), "22001")):
        assert cluster.error(statement).pgcode == code, statement
    with session(cluster, "node3", "SELECT pg_advisory_lock(40);" + write % "'lost'"):
        cluster.pause("node3")
        cluster.kill("node3")
    assert value("node2") is None
    cluster.start("node3")
    cluster.await_instances()
    cluster.await_healthy()
    cluster.sql("""SELECT count((pg_advisory_lock(k), system.set_advisory_lock_value(k, 'a'), pg_advisory_unlock(k)))
                   FROM generate_series(1000, 2500) k""", node="node2")
    wait_for(lambda: cluster.value("SELECT global_locks FROM system.fusion_service", node="node2") == 1024, "the oldest are gone")


main(they_are_counted_and_end_as_in_postgresql, a_wait_that_fails_leaves_nothing, they_guard_a_counter_on_all_instances,
     no_call_takes_a_lock_of_one_instance, a_cycle_through_a_row_a_table_and_an_advisory_lock_is_found,
     a_value_block_travels_with_its_lock, a_lock_outlasts_other_instances_and_ends_with_its_own, shared=three_instances)
