#!/usr/bin/python3
"""A copy of a coordinator or of a shard group serves only after it is adopted, and so does a group that went back in time."""
import contextlib
import os
import signal

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.clocks import CoordinatorClocks
from pgquorum_tap.cluster import bindir, run
from pgquorum_tap.coordinators import Coordinators
from pgquorum_tap.pair import paired
from pgquorum_tap.sharding import PREPARES, AdminSession, Sharded, await_lock_waits, in_background

ADOPT = "SELECT system.adopt_shard_groups(%s)"
COUNT = "SELECT count(*) FROM t"
STATUS = "SELECT status, reason FROM system.shard_groups"
UNCHECKED = "the resolver has yet to check its new primary"
TABLE = "CREATE TABLE t AS SELECT 1 id; SELECT system.distribute_table('t', 'id', 1)"


def with_a_table(test, groups=1):
    cluster = test.cluster(Sharded, groups=groups)
    cluster.sql(TABLE)
    return cluster, cluster.groups["shard1"]


def copy_database(cluster, name):
    session = AdminSession(cluster, "node1", dbname="template1")

    def copied():  # a resolver comes back by itself
        session("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = 'postgres'")
        return session(f"CREATE DATABASE {name} TEMPLATE postgres")
    wait_for(copied, "the database is copied", errors=psycopg2.errors.ObjectInUse)


def await_watermark(cluster, after):
    wait_for(lambda: AdminSession(cluster)("SELECT 1 FROM pgquorum_internal.shard_contact WHERE watermark > %s", (after,)),
             "the watermark is recorded")


def write_and_await_watermark(cluster):
    cluster.sql("INSERT INTO t VALUES (2)")
    now = cluster.value("SELECT now()")
    cluster.sql("UPDATE t SET id = id")
    await_watermark(cluster, now)


def await_refusal(cluster, text):
    cluster.await_true("SELECT bool_or(reason ~ %s) FROM system.shard_groups", (text,))
    assert text in AdminSession(cluster).fails(COUNT, "55000").message_primary


def a_copied_coordinator_leaves_the_groups_alone(test):
    live, group = with_a_table(test, groups=2)
    copy_database(live, "copied")
    copy = AdminSession(live, "node1", dbname="copied")
    user = AdminSession(live)
    assert user(COUNT) == [(1,)]
    copy.fails("DELETE FROM t", "55000")
    copy.fails(ADOPT % "", "55006")
    copy("SELECT system.remove_shard_group('shard2')")
    wait_for(lambda: copy("SELECT count(*) FROM system.shard_groups") == [(1,)], "the copy forgets the group")
    user("CREATE TABLE r (id int); SELECT system.create_reference_table('r')")
    copy(ADOPT % "force => true")
    assert copy(COUNT) == [(1,)]
    await_refusal(live, "serves another coordinator")


def a_group_moves_with_its_dump(test):
    cluster, group = with_a_table(test)
    moved = f"{group.url()}&dbname=moved"
    write_and_await_watermark(cluster)
    dump = run(bindir() / "pg_dump", group.url()).stdout
    AdminSession(group)("CREATE DATABASE moved")
    run(bindir() / "psql", "-X", "-v", "ON_ERROR_STOP=1", moved, input=dump)
    cluster.sql("SELECT system.alter_shard_group('shard1', %s, force => true)", (moved,))
    await_refusal(cluster, "is a copy")
    cluster.sql(ADOPT % "")
    assert cluster.value(COUNT) == 2


def a_copied_group_needs_adoption(test):
    cluster, group = with_a_table(test)
    copy_database(group, "copied")
    write_and_await_watermark(cluster)
    admin, change = AdminSession(cluster), f"SELECT system.alter_shard_group('shard1', '{group.url()}&dbname=copied'"
    admin.fails(change + ")", "55006")
    admin(change + ", force => true)")
    await_refusal(cluster, "is a copy")
    assert "gone back in time" in admin.fails(ADOPT % "", "55000").message_primary
    admin(ADOPT % "force => true")
    assert admin(COUNT) == [(1,)]


@contextlib.contextmanager
def reverted_afterwards(group):
    directories = (group.nodes["node1"].data, group.nodes["node1"].state)
    group.stop("node1")
    for directory in directories:
        run("cp", "-a", directory, f"{directory}.old")
    group.start("node1")
    group.await_healthy()
    yield
    group.stop("node1")
    for directory in directories:
        run("find", directory, "-type", "f", "-delete")  # a reverted disk keeps its directories' inodes
        run("find", directory, "-path", "*/pg_replslot/*", "-delete")  # but has no later slot
        run("cp", "-a", f"{directory}.old/.", directory)
    group.start("node1")


def a_reverted_machine_is_refused(test):
    cluster, group = with_a_table(test)
    with reverted_afterwards(group):
        write_and_await_watermark(cluster)
    await_refusal(cluster, "gone back in time")
    cluster.sql(ADOPT % "force => true")
    assert cluster.value(COUNT) == 1


def the_last_commit_counts_before_its_watermark(test):
    cluster, group = with_a_table(test)
    write_and_await_watermark(cluster)
    holder, admin = AdminSession(cluster), AdminSession(cluster)
    holder("BEGIN; LOCK pgquorum_internal.shard_contact IN EXCLUSIVE MODE")  # so that no watermark is recorded
    cluster.sql("INSERT INTO t VALUES (3)")
    with reverted_afterwards(group):
        assert cluster.value(COUNT) == 3
        cluster.sql("INSERT INTO t SELECT generate_series(1, 1000)")
    assert "gone back in time" in admin.fails(COUNT, "55000").message_primary
    holder("ROLLBACK")
    admin.fails(ADOPT % "", "55000")
    admin(ADOPT % "force => true")
    assert cluster.value(COUNT) == 3


def a_standbys_commit_counts_before_its_watermark(test):
    cluster = test.cluster(Coordinators, groups=1)
    cluster.sql(TABLE)
    write_and_await_watermark(cluster)
    holder = AdminSession(cluster)
    with reverted_afterwards(cluster.groups["shard1"]):
        cluster.await_coordinating()
        holder("BEGIN; LOCK pgquorum_internal.shard_decision")
        wait_for(lambda: holder("SELECT FROM pg_locks WHERE NOT granted"), "the resolver is held up")
        cluster.sql("INSERT INTO t SELECT generate_series(1, 1000)", node="node2")
    cluster.groups["shard1"].await_healthy()
    AdminSession(cluster).fails(f"SET pgquorum.shard_timeout = '1s'; {COUNT}", "08006")
    assert cluster.sql(STATUS) == [("resolving", UNCHECKED)]
    holder("ROLLBACK")
    await_refusal(cluster, "gone back in time")
    holder(ADOPT % "force => true")
    cluster.await_coordinating()
    assert cluster.value(COUNT) == 2


def a_silent_standby_is_named(test):
    cluster = test.cluster(Coordinators, groups=1)
    cluster.await_coordinating()
    group, standby, watcher = cluster.groups["shard1"], AdminSession(cluster, "node3"), AdminSession(cluster)
    asked = "SELECT pid FROM pg_stat_activity WHERE query ~ '^SELECT pgquorum_internal.standby_commit' AND state = 'idle'"
    group.stop("node1")
    [(backend,)] = wait_for(lambda: standby(asked), "the resolver asks the standby")
    watcher("BEGIN; LOCK pgquorum_internal.shard_decision")
    wait_for(lambda: watcher("SELECT FROM pg_locks WHERE NOT granted"), "the resolver is held up")
    group.start("node1")
    count = in_background(AdminSession(cluster), "SET pgquorum.shard_timeout = '60s'; SELECT count(*) FROM probe")
    wait_for(lambda: watcher(STATUS) == [("resolving", UNCHECKED)], "a session waits for the check")
    frozen = (backend, cluster.postmaster("node3"))  # the node still sends its heartbeats
    try:
        for pid in frozen:
            os.kill(pid, signal.SIGSTOP)
        watcher("ROLLBACK")
        wait_for(lambda: watcher(STATUS) == [("resolving", f'{UNCHECKED}, and waits for standby "node3"')], "it is named")
    finally:
        for pid in frozen:
            os.kill(pid, signal.SIGCONT)
    assert count.result(60) == [(0,)]
    wait_for(lambda: watcher(STATUS) == [("available", None)], "the check is over")


def a_locked_watermark_holds_no_other_back(test):
    cluster = test.cluster(Sharded)
    cluster.sql("CREATE TABLE t (id int); SELECT system.create_reference_table('t')")  # each write goes to both groups
    holder = AdminSession(cluster)
    holder("BEGIN")
    wait_for(lambda: holder("SELECT FROM pgquorum_internal.shard_contact LIMIT 1 FOR UPDATE"), "one row is locked")
    write_and_await_watermark(cluster)


def a_commit_counts_after_the_clock_steps_back(test):
    cluster = test.cluster(CoordinatorClocks, groups=1)
    cluster.stop("node1")
    cluster.start("node1")
    cluster.await_available()
    cluster.sql(TABLE)
    write_and_await_watermark(cluster)
    group = cluster.groups["shard1"]
    writer, holder = AdminSession(cluster), AdminSession(group)
    holder("BEGIN; SELECT FROM pgquorum_internal.shard_identity FOR UPDATE")
    writer("INSERT INTO t VALUES (3)")
    await_lock_waits(group)  # the resolver, with a watermark that covers only that commit
    now = group.value("SELECT now()")
    cluster.set_clock(-600, "node1")
    assert writer("INSERT INTO t VALUES (4) RETURNING now() < %s", (now,)) == [(True,)]
    holder("ROLLBACK")
    await_watermark(cluster, now)


def new_wal_does_not_hide_a_lost_commit(test):
    cluster, group = with_a_table(test)
    write_and_await_watermark(cluster)
    holder = AdminSession(cluster)
    holder("BEGIN; LOCK pgquorum_internal.shard_contact IN EXCLUSIVE MODE")
    with reverted_afterwards(group):
        cluster.sql("INSERT INTO t SELECT generate_series(1, 1000)")
    group.await_healthy()
    for _ in range(2):
        group.sql("SELECT pg_logical_emit_message(true, 'test', ''), pg_switch_wal()")
    assert "gone back in time" in AdminSession(cluster).fails(COUNT, "55000").message_primary


def a_stopped_coordinator_keeps_its_groups(test):
    live, group = with_a_table(test)
    other = test.cluster(nodes=1)
    write_and_await_watermark(live)
    admin = AdminSession(other)
    for table in ("shard_group", "shard_chunk", "shard_contact"):  # all that a copy knows of the group
        for (row,) in AdminSession(live)(f"SELECT t::text FROM pgquorum_internal.{table} t"):
            admin(f"INSERT INTO pgquorum_internal.{table} SELECT (%s::pgquorum_internal.{table}).*", (row,))
    live.stop("node1")
    wait_for(lambda: not AdminSession(group)("SELECT 1 FROM pg_stat_activity WHERE application_name ~ '^pgquorum shard '"),
             "the coordinator is gone")
    assert "belongs to another" in admin.fails(ADOPT % "", "55006").message_primary
    admin(ADOPT % "force => true")
    live.start("node1")
    await_refusal(live, "serves another coordinator")
    assert "last added or adopted" in AdminSession(live).fails(COUNT, "55000").message_detail
    other.stop("node1")
    AdminSession(live).fails(ADOPT % "", "55006")
    live.sql(ADOPT % "force => true")
    assert live.value(COUNT) == 2


def a_standby_cluster_is_no_copy(test):
    cluster = test.cluster(nodes=1)
    pair, first, _ = paired(test, nodes=(1, 1), settings=PREPARES)
    cluster.sql("SELECT system.add_shard_group('pair', %s)", (first.url(),))
    cluster.sql(TABLE)
    write_and_await_watermark(cluster)
    pair.switch_over("standby")
    assert cluster.value(COUNT) == 2


main(a_copied_coordinator_leaves_the_groups_alone, a_copied_group_needs_adoption, a_reverted_machine_is_refused,
     a_group_moves_with_its_dump, a_standby_cluster_is_no_copy, the_last_commit_counts_before_its_watermark,
     a_stopped_coordinator_keeps_its_groups, new_wal_does_not_hide_a_lost_commit, a_standbys_commit_counts_before_its_watermark,
     a_locked_watermark_holds_no_other_back, a_commit_counts_after_the_clock_steps_back, a_silent_standby_is_named)
