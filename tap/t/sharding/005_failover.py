#!/usr/bin/python3
"""Primaries die at each step of a commit and of a move, in clusters of three nodes."""
import contextlib
import os
import signal

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.metrics import await_metrics
from pgquorum_tap.operating import await_promotable
from pgquorum_tap.runbook import Runbook
from pgquorum_tap.sharding import AdminSession, Bank, HeldTransfer, Session, Sharded, in_background

AWAITS_QUORUM = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query LIKE %s"


class Routed(Sharded):
    routers = True


@contextlib.contextmanager
def doomed(cluster):
    """Yields the primary, and then kills it and waits until it is a standby."""
    await_promotable(cluster)
    primary = cluster.await_primary()
    yield primary
    cluster.kill(primary)
    cluster.await_primary(other_than=primary)
    cluster.start(primary)
    cluster.await_healthy()


def await_quorum_wait(cluster, statement):
    wait_for(lambda: cluster.value(AWAITS_QUORUM, (statement + "%",)), f"{statement} waits for standbys")


def settle(bank, transfers=None):
    bank.cluster.await_no_branches()
    bank.cluster.await_available()
    bank.check()
    assert transfers in (None, bank.cluster.value("SELECT count(*) FROM ledger"))


def standbys_refuse_and_routers_redirect(test, cluster):
    Bank(cluster)
    cluster.sql("ALTER SYSTEM SET query_routing = 'read_write_split'")
    cluster.await_caught_up()
    standby = cluster.standbys()[0]
    Session(cluster, standby).fails("TABLE accounts", "0A000")
    routed = Session(cluster, standby, port=cluster.nodes[standby].router_port)
    wait_for(lambda: routed("SELECT inet_server_port()") != [(cluster.nodes[cluster.primary()].port,)], "reads go to a standby")
    assert routed("UPDATE accounts SET balance = 1") == "UPDATE 200" and routed("SELECT sum(balance) FROM accounts") == [(200,)]
    through_router = f"host=127.0.0.1 port={cluster.nodes[standby].router_port} dbname=postgres user={cluster.account}"
    assert AdminSession(cluster).outcome(f"SELECT system.add_shard_group('r', '{through_router}')") in ("55000", "08006")


def a_group_fails_at_each_step(test, cluster):
    bank, session, group = Bank(cluster), Session(cluster), cluster.groups["shard2"]
    first, second = (cluster.key_at("accounts", name) for name in cluster.groups)
    with doomed(group):
        session("BEGIN; UPDATE accounts SET balance = 1")
    session.fails("COMMIT", "40001")
    for statement, keys, sqlstate in (("PREPARE TRANS", (first, second), "40001"), ("COMMIT", (second, second), "08007")):
        with doomed(group) as primary:
            bank.audit(session)
            group.freeze_walsenders(primary)
            done = in_background(bank.transfer, session, *keys)
            await_quorum_wait(group, statement)
        assert done.exception(60).pgcode == sqlstate
        settle(bank, 0)
    with doomed(group):
        transfer = HeldTransfer(bank)
    transfer.release()
    transfer.done.result(60)
    settle(bank, 1)
    with doomed(group) as primary:
        transfer = HeldTransfer(bank)
        group.freeze_walsenders(primary)
        transfer.release()
        transfer.done.result(60)
    settle(bank, 2)


def the_coordinator_fails_at_each_step(test, cluster):
    bank = Bank(cluster)
    with doomed(cluster):
        HeldTransfer(bank)
    settle(bank, 0)
    with doomed(cluster) as primary:
        cluster.sql(f"ALTER ROLE {cluster.account} SET synchronous_commit = off")
        transfer = HeldTransfer(bank)
        cluster.freeze_walsenders(primary)
        transfer.release()
        await_quorum_wait(cluster, "UPDATE")
    settle(bank, 0)
    cluster.sql(f"ALTER ROLE {cluster.account} RESET ALL")
    group = cluster.groups["shard2"]
    with doomed(group) as frozen, doomed(cluster):
        transfer = HeldTransfer(bank)
        group.freeze_walsenders(frozen)
        transfer.release()
        transfer.done.result(60)
    settle(bank, 1)


def a_sequence_value_is_safe_before_its_row_commits(test, cluster):
    cluster.sql("CREATE TABLE numbered (id serial PRIMARY KEY); SELECT system.distribute_table('numbered', 'id', 2)")
    holder = AdminSession(cluster)
    senders = cluster.freeze_walsenders(cluster.primary())
    holder("BEGIN; SELECT nextval('numbered_id_seq')")
    done = in_background(cluster.sql, "INSERT INTO numbered DEFAULT VALUES")
    await_quorum_wait(cluster, "INSERT")
    for pid in senders:
        os.kill(pid, signal.SIGCONT)
    done.result(60)


def frozen_primaries_are_fenced(test, cluster):
    bank = Bank(cluster)
    for frozen in (cluster, cluster.groups["shard1"]):
        await_promotable(frozen)
        session, primary = Session(cluster), frozen.primary()
        session("BEGIN; UPDATE accounts SET balance = 5")
        frozen.pause(primary)
        done = in_background(session, "COMMIT")
        frozen.await_primary(other_than=primary)
        bank.transfer(Session(cluster))
        assert frozen is cluster or done.exception(60).pgcode == "40001"
        frozen.resume(primary)
        assert isinstance(done.exception(60), psycopg2.Error)
        frozen.await_healthy()
        settle(bank)


def after_an_accepted_loss_the_administrator_decides(test, cluster):
    bank = Bank(cluster)
    await_promotable(cluster)
    transfer, target = HeldTransfer(bank), cluster.standbys()[0]
    (number,), _ = cluster.sql("SELECT transaction_id FROM system.distributed_transactions")
    old = cluster.primary()
    cluster.sql("SELECT system.pause_failover()")
    cluster.kill(old)
    wait_for(lambda: cluster.sql("SELECT system.force_failover(%s, accept_loss => true)", (target,), target), "a forced failover",
             errors=psycopg2.Error)
    await_metrics(cluster.nodes[target], lambda page: page.value("sharding_undecided_transactions") == 2, "two branches wait")
    assert transfer.done.exception(60)
    with Runbook("runbooks/shard-groups.md", cluster, "Decide a transaction", replace={"5f3a9c01d2e47b68": number}) as book:
        assert number in book.run("Decide a transaction", target)
        book.run("Decide a transaction", target)
    settle(bank, 1)
    cluster.sql("SELECT system.resume_failover()")
    cluster.start(old)


def moves_outlive_every_primary(test, cluster):
    bank = Bank(cluster, chunks=2)
    cluster.sql("""CREATE TABLE ballast AS SELECT i id, repeat('x', 500) FROM generate_series(1, 30000) i;
                   SELECT system.distribute_table('ballast', 'id', 2)""")
    steps = ("status = 'pending'", "progress BETWEEN 1 AND 99", "error LIKE 'waiting%'")
    with bank.running():
        for step, role in ((step, role) for step in steps for role in range(3)):
            cluster.await_available()
            source = cluster.value("SELECT shard_group FROM system.chunks WHERE chunk_id = 0")
            target, = set(cluster.groups) - {source}
            with doomed((cluster, cluster.groups[source], cluster.groups[target])[role]):
                reader = Session(cluster)
                reader("BEGIN; UPDATE ballast SET repeat = '' WHERE id < 9" if "pending" in step else "BEGIN; TABLE accounts")
                cluster.sql("SELECT system.move_chunk(0, %s, 'aggressive')", (target,))
                cluster.await_true(f"SELECT {step} FROM system.rebalancing_status")
                reader.connection.close()
            cluster.await_moves()
            bank.await_transfers()
    settle(bank)
    assert cluster.sql("SELECT count(*), count(DISTINCT id) FROM ballast") == [(30000, 30000)]
    test.note(f"{len(bank.acknowledged)} transfers, {bank.sums.total()} sums, errors: {dict(bank.errors)}")


def an_asynchronous_cluster_needs_consent(test, cluster):
    server = cluster.groups["shard1"]
    server.sql("CREATE DATABASE part")
    Session(server, server.primary(), dbname="part")("CREATE EXTENSION pgquorum")
    server.sql("ALTER SYSTEM SET replication_mode = 'asynchronous'")
    wait_for(lambda: server.value("SELECT required_acks = 0 FROM system.write_gate"), "commits do not wait")
    call = f"SELECT system.add_shard_group('part', '{server.url()}&dbname=part'"
    assert "accept_loss" in AdminSession(cluster).fails(call + ")", "55000").message_hint
    cluster.sql(call + ", accept_loss => true)")


main(standbys_refuse_and_routers_redirect, a_group_fails_at_each_step, the_coordinator_fails_at_each_step,
     a_sequence_value_is_safe_before_its_row_commits, frozen_primaries_are_fenced,
     after_an_accepted_loss_the_administrator_decides, moves_outlive_every_primary, an_asynchronous_cluster_needs_consent,
     shared=lambda test: test.cluster(Routed, nodes=3, group_nodes=3))
