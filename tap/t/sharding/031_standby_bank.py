#!/usr/bin/python3
"""The books balance while standbys coordinate transfers, lag behind changes, and lose their primary or a group."""
from pgquorum_tap import main, wait_for
from pgquorum_tap.coordinators import Coordinators
from pgquorum_tap.sharding import AdminSession, Bank, Session, in_background


def open_bank(cluster):
    """Also returns two accounts of chunk 0."""
    bank = Bank(cluster)
    keys = cluster.sql("SELECT k FROM generate_series(1, 200) k WHERE system.chunk_of('accounts', k::text) = 0 LIMIT 2")
    cluster.await_coordinating()
    return bank, [key for key, in keys]


def group_of_chunk_0(cluster):
    return cluster.value("SELECT min(shard_group) FROM system.chunks WHERE chunk_id = 0")


def replay_is_paused_across_changes(_, cluster):
    admin = AdminSession(cluster)
    bank, keys = open_bank(cluster)
    admin("CREATE ROLE teller; GRANT USAGE ON SCHEMA public TO teller; GRANT ALL ON accounts, ledger TO teller")
    cluster.await_coordinating()
    session, teller = Session(cluster, "node3"), AdminSession(cluster, "node3")
    teller("SET ROLE teller")
    empty_transfer = Bank.TRANSFER.format(id=0, payer=keys[0], payee=keys[1], amount=0)

    def move():
        target, = set(cluster.groups) - {group_of_chunk_0(cluster)}
        cluster.sql("SELECT system.move_chunk(0, %s, 'aggressive')", (target,))
        cluster.await_moves()
    bank.cluster = cluster.by_routers("node2")
    with bank.running():
        for change in (move, lambda: admin("ALTER TABLE ledger ADD CHECK (amount > 0)"),
                       lambda: admin("REVOKE ALL ON ledger FROM teller")):
            with cluster.replay_paused("node3"):
                bank.transfer(teller, *keys)
                change()
                cluster.await_coordinating("node2")
                teller.fails(empty_transfer, "40001")
                bank.await_transfers()
        with cluster.replay_paused("node3"):
            teller.fails(empty_transfer, "42501")
            session.fails(empty_transfer, "23514")
            cluster.sql("SELECT system.set_priority('node3', 0)")
            cluster.kill("node1")
            cluster.await_primary(other_than="node1")
            cluster.start("node1")
            cluster.await_available()
            assert session.outcome(empty_transfer) in ("40001", "23514")  # following the new primary may resume replay
            bank.await_transfers()
        cluster.await_routers()
        cluster.await_coordinating()
        bank.transfer(Session(cluster, "node3"), *keys)
    bank.check()


def standbys_commit_while_the_primary_is_suspended(_, cluster):
    bank, keys = open_bank(cluster)
    primary, standbys = cluster.primary(), cluster.standbys()
    cluster.sql("SELECT system.pause_failover()")
    cluster.pause(primary)
    try:
        for node in standbys * 10:
            bank.transfer(Session(cluster, node), *keys)
    finally:
        cluster.resume(primary)
    cluster.await_healthy()
    cluster.await_true("SELECT true FROM system.resume_failover()")
    cluster.await_true("SELECT count(*) FROM ledger")
    bank.check()


def a_lost_commit_is_not_repeated(_, cluster):
    _, keys = open_bank(cluster)
    group, client = cluster.groups[group_of_chunk_0(cluster)], Session(cluster.by_routers(), cluster.primary())
    ports = {str(cluster.nodes[node].port) for node in cluster.standbys()}
    wait_for(lambda: client("ROLLBACK") and client("BEGIN") and client("SHOW port")[0][0] in ports, "a standby begins")
    node = cluster.node_of_port(client("SHOW port")[0][0])
    client(f"INSERT INTO ledger VALUES (1, {keys[0]}, 0, 0)")
    group.pause("node1")
    outcome = in_background(client.outcome, "COMMIT")
    waits = "SELECT 1 FROM pg_stat_activity WHERE query = 'COMMIT' AND wait_event_type = 'Extension'"
    wait_for(lambda: AdminSession(cluster, node)(waits), "the commit is sent")
    group.kill("node1")
    assert outcome.result(60) == "08007"
    group.start("node1")
    cluster.await_true("SELECT count(*) = 0 FROM ledger")
    cluster.await_coordinating()


main(standbys_commit_while_the_primary_is_suspended, a_lost_commit_is_not_repeated, replay_is_paused_across_changes,
     shared=lambda test: test.cluster(Coordinators))
