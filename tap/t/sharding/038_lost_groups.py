#!/usr/bin/python3
"""Several shard groups are frozen or lost at once."""
import signal
import time

from pgquorum_tap import main
from pgquorum_tap.sharding import Session, Sharded


def frozen_groups_cost_one_wait(test):
    cluster = test.cluster(Sharded, groups=3)
    session, report = Session(cluster), "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1; COMMIT"
    session(report)
    cluster.signal_processes("node1", "resolver", signal.SIGSTOP)  # as if it waited for yet another group
    try:
        for group in cluster.groups.values():
            group.pause("node1")
        began = time.monotonic()
        for each in (session, session, Session(cluster)):
            each(report)
        assert time.monotonic() - began < 15
    finally:
        cluster.signal_processes("node1", "resolver", signal.SIGCONT)
    for group in cluster.groups.values():
        group.resume("node1")
    cluster.await_available()


def all_groups_are_given_up_together(test):
    cluster = test.cluster(Sharded, groups=3)
    cluster.sql("CREATE ROLE dba LOGIN IN ROLE pgquorum_admin, pgquorum_monitor; GRANT CREATE ON SCHEMA public TO dba")
    dba = Session(cluster, user="dba")
    dba("""CREATE TABLE events AS SELECT generate_series(1, 20) id; SELECT system.distribute_table('events', 'id', 2);
           CREATE TABLE kinds AS SELECT 1 id; SELECT system.create_reference_table('kinds')""")
    cluster.sql("ALTER SYSTEM SET query_routing = 'all_instances'")
    versions = "SELECT count(*) = %s FROM pgquorum_internal.shard_catalog_version WHERE version <> 0"
    cluster.await_true(versions, (3,))

    def lose(name):
        cluster.groups[name].kill("node1")
        cluster.await_true("SELECT status = 'unavailable' FROM system.shard_groups WHERE shard_group = %s", (name,))

    lose("shard1")
    lose("shard2")
    dba("SET pgquorum.shard_timeout = '2s'")
    dba.fails("SELECT system.remove_shard_group('shard3', force => true)", "55006")  # only it has the reference table
    dba("SELECT system.remove_shard_group('shard1', force => true)")
    cluster.await_true(versions, (2,))
    assert dba("TABLE kinds") == [(1,)]
    lose("shard3")
    assert "in one transaction" in dba.fails("SELECT system.remove_shard_group('shard2', force => true)", "55000").message_hint
    assert dba("SELECT chunks FROM system.shard_groups") == [(1,), (1,)]
    dba("SELECT system.remove_shard_group(shard_group, force => true) FROM system.shard_groups")
    assert "cannot be used any more: public.events, public.kinds." in dba.connection.notices[-1]
    dba("DROP TABLE events, kinds")
    assert not dba("TABLE system.shard_groups")


main(frozen_groups_cost_one_wait, all_groups_are_given_up_together)
