#!/usr/bin/python3
"""A coordinator's standby cluster gets the shard groups with a switchover, and after a forced promotion by a call."""
from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import NOT_YET
from pgquorum_tap.pair import dr, paired
from pgquorum_tap.sharding import PREPARES, AdminSession, Bank, Session


def sharded_pair(test):
    """One group is a cluster of its own, and one a database of the coordinator's."""
    pair, first, second = paired(test, nodes=(1, 1), settings=PREPARES)
    group = test.cluster(nodes=1, settings=PREPARES)
    AdminSession(first)("CREATE DATABASE near")
    AdminSession(first, "node1", dbname="near")("CREATE EXTENSION IF NOT EXISTS pgquorum")
    for name, url in (("far", group.url()), ("near", f"{first.url()}&dbname=near")):
        first.sql("SELECT system.add_shard_group(%s, %s)", (name, url))
    bank = Bank(pair)
    wait_for(lambda: AdminSession(first)("SELECT count(coordinator) FROM pgquorum_internal.shard_contact") == [(2,)],
             "the resolver has reached the groups")
    return pair, group, bank


def a_switchover_takes_the_groups_along(test):
    pair, group, bank = sharded_pair(test)
    (state,), = AdminSession(pair)("SELECT pgquorum_internal.coordinator_state()::jsonb")
    orphan = f"pgquorum-shard-{state['id']}-{state['epoch']:x}-1-0"
    holder = AdminSession(pair)
    holder("BEGIN; LOCK pgquorum_internal.shard_decision")  # keeps the resolver from ending the branch
    wait_for(lambda: AdminSession(pair)("SELECT 1 FROM pg_locks WHERE NOT granted"), "the resolver waits")
    AdminSession(group)(f"BEGIN; SET ROLE pgquorum_shard; PREPARE TRANSACTION '{orphan}'")
    pair.switch_over("standby")
    bank.transfer(Session(pair))
    assert not group.sql("TABLE pg_prepared_xacts")
    with bank.running():
        pair.switch_over("sandbox")
        bank.await_transfers()
    wait_for(lambda: not pair.sql("TABLE system.distributed_transactions"), "no branch is left")
    bank.check()


def a_forced_promotion_needs_adoption(test):
    pair, group, bank = sharded_pair(test)
    first, second = pair.sides.values()
    wait_for(lambda: AdminSession(second, "node1")("SELECT count(coordinator) FROM pgquorum_internal.shard_contact") == [(2,)],
             "the standby cluster has caught up")
    first.stop("node1")
    wait_for(lambda: dr(pair, "standby/node1", "promote", "--force", check=False).returncode == 0, "the promotion")
    wait_for(lambda: second.value("SELECT bool_and(concat(reason) ~ '^the .*shard group') FROM system.shard_groups"),
             "refusals", errors=NOT_YET)
    assert "adopt_shard_groups" in Session(second).fails("TABLE accounts", "55000").message_hint
    second.sql("SELECT system.adopt_shard_groups()")
    bank.cluster = second
    bank.transfer(Session(second))
    bank.check()


main(a_switchover_takes_the_groups_along, a_forced_promotion_needs_adoption)
