#!/usr/bin/python3
"""Concurrent transactions over two shard groups, and a group that is away."""
from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import NOT_YET
from pgquorum_tap.metrics import await_metrics
from pgquorum_tap.sharding import AdminSession, Bank, HeldTransfer, Session, Sharded, await_lock_waits, in_background


def two_sessions(cluster):
    Bank(cluster)
    return Session(cluster), Session(cluster), cluster.key_at("accounts", "shard1"), cluster.key_at("accounts", "shard2")


def add(key, amount=1):
    return f"UPDATE accounts SET balance = balance + {amount} WHERE id = {key}"


def sums_are_wrong_only_without_the_commit_lock(test, cluster):
    bank, session = Bank(cluster), Session(cluster)
    total = "SELECT sum(balance) FROM accounts"
    with bank.running(writers=3):
        wait_for(lambda: bank.sums.total() > 200, "200 sums")
        for _ in range(20):
            (one,), = session("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT balance FROM accounts WHERE id = 1")
            assert session.outcome(f"{total} WHERE id <> 1") in ([(-one,)], "40001")  # a group can miss the snapshot
            session("COMMIT")
        session("SET pgquorum.distributed_atomic_reads = off")
        wait_for(lambda: any(session(total) != [(0,)] for _ in range(50)), "a sum is wrong")
    bank.check()
    assert not bank.errors, bank.errors
    cluster.await_true("SELECT count(*) = 0 FROM pgquorum_internal.shard_decision")


def a_failed_prepare_commits_nothing(test, cluster):
    one, _, first, second = two_sessions(cluster)
    one(f"BEGIN; {add(first)}; {add(second)}")
    cluster.groups["shard2"].sql("SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE application_name LIKE %s",
                                 (f"pgquorum shard % {one.connection.info.backend_pid}",))
    one.fails("COMMIT", "40001")
    assert one("SELECT sum(balance) FROM accounts") == [(0,)]
    cluster.await_no_branches()


def writers_of_one_row_behave_as_on_one_server(test, cluster):
    one, two, key, _ = two_sessions(cluster)
    upsert = f"INSERT INTO accounts VALUES ({key}) ON CONFLICT (id) DO UPDATE SET balance = accounts.balance + 1"
    for statement in (add(key), add(key, "ceil(random() / 2 + 0.1)"), upsert):
        for level, expected in (("READ COMMITTED", [(11,)]), ("REPEATABLE READ", "40001")):
            one("UPDATE accounts SET balance = 0")
            one(f"BEGIN; {add(key, 10)}")
            waiting = in_background(two.outcome, f"SET TRANSACTION ISOLATION LEVEL {level}; {statement} RETURNING balance")
            await_lock_waits(cluster.groups["shard1"])
            one("COMMIT")
            assert waiting.result(60) == expected, (statement, level)
    lock = f"SELECT id FROM accounts WHERE id = {key} AND balance = 10 FOR UPDATE"
    one(f"BEGIN; {add(key)}")
    assert two(f"{lock} SKIP LOCKED") == [] and "accounts" in two.fails(f"{lock} NOWAIT", "55P03").message_primary
    two("BEGIN; INSERT INTO ledger SELECT 1, generate_series(1, 9); SAVEPOINT s")
    for setting, sqlstate in (("lock_timeout", "55P03"), ("statement_timeout", "57014")):
        two.fails(f"SET {setting} = 200; {lock}", sqlstate)
        two("ROLLBACK TO s")
    waiting = in_background(two, lock)
    await_lock_waits(cluster.groups["shard1"])
    one("COMMIT")
    assert waiting.result(60) == [] and two("COMMIT; SELECT count(*) FROM ledger") == [(9,)]


def foreign_keys_hold_across_groups(test, cluster):
    one, two, first, second = two_sessions(cluster)
    one("ALTER TABLE ledger ADD FOREIGN KEY (payee) REFERENCES accounts")
    for level in ("READ COMMITTED", "REPEATABLE READ"):
        one(f"BEGIN; INSERT INTO ledger VALUES (1, {second}, {first})")
        waiting = in_background(two.outcome, f"SET TRANSACTION ISOLATION LEVEL {level}; DELETE FROM accounts WHERE id = {first}")
        await_lock_waits(cluster.groups["shard1"])
        one("COMMIT")
        assert waiting.result(60) == "23503"
        one("DELETE FROM ledger")


def serializable_works_within_a_group(test, cluster):
    one, two, key, _ = two_sessions(cluster)
    for session in (one, two):
        session(f"BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT count(*) FROM ledger WHERE payer = {key}")
    for session in (one, two):
        session(f"INSERT INTO ledger VALUES (1, {key})")
    one("COMMIT")
    two.fails("COMMIT", "40001")


def deadlocks_end_the_youngest(test, cluster):
    old, young, first, second = two_sessions(cluster)
    for held in (add(second), "SELECT pg_advisory_xact_lock(1)"):
        old(f"BEGIN; {add(first)}")
        young(f"BEGIN; {held}")
        waiting = in_background(old, f"{held}; COMMIT")
        young.fails(add(first), "40P01")
        young("ROLLBACK")
        assert waiting.result(60) == "COMMIT"
    await_metrics(cluster.nodes["node1"], lambda page: page.value("sharding_deadlocks_total") == 2, "two deadlocks")


def a_missing_group_fails_only_its_own_queries(test, cluster):
    bank, session, group = Bank(cluster), AdminSession(cluster), cluster.groups["shard2"]
    session("SELECT system.create_alert('group_down', 'sharding.unavailable_groups > 0')")
    transfer = HeldTransfer(bank)
    assert session("SELECT state FROM system.distributed_transactions") == [("prepared",)] * 2
    group.kill("node1")
    transfer.release()
    transfer.done.result(60)
    assert "has not confirmed" in transfer.session.connection.notices[0]
    here, there = (f"SELECT balance <> 0 FROM accounts WHERE id = {key}" for key in transfer.keys)
    patient = in_background(Session(cluster), f"SET pgquorum.shard_timeout = '5min'; {there}")
    assert session(here) == session(f"SET transaction_isolation = 'repeatable read'; {here}") == [(True,)]
    session("SET pgquorum.shard_timeout = 300")
    session.fails(there, "08006")
    session.fails("SELECT count(*) FROM accounts", "08006")
    cluster.await_true("SELECT count(*) FROM system.alerts WHERE name = 'group_down'")
    await_metrics(cluster.nodes["node1"], lambda page: page.value("sharding_unavailable_groups") == 1
                  and page.value("sharding_failed_moves") == 0, "one group is away")
    cluster.await_true("SELECT array_agg(status ORDER BY shard_group) = '{available,unavailable}' FROM system.shard_groups")
    group.start("node1")
    assert patient.result(90) == [(True,)]
    bank.check()
    cluster.await_available()


def a_restarted_coordinator_resolves_without_a_session(test, cluster):
    bank = Bank(cluster)
    HeldTransfer(bank)
    cluster.kill("node1")
    cluster.start("node1")
    cluster.await_no_branches()
    assert wait_for(lambda: cluster.sql("SELECT count(*) FROM ledger"), "an answer", errors=NOT_YET) == [(0,)]
    bank.check()


main(sums_are_wrong_only_without_the_commit_lock, a_failed_prepare_commits_nothing, writers_of_one_row_behave_as_on_one_server,
     foreign_keys_hold_across_groups, serializable_works_within_a_group, deadlocks_end_the_youngest,
     a_missing_group_fails_only_its_own_queries, a_restarted_coordinator_resolves_without_a_session,
     shared=lambda test: test.cluster(Sharded))
