#!/usr/bin/python3
"""Outcomes of commits that other servers or shared storage take part in."""
from pgquorum_tap import main, wait_for
from pgquorum_tap.instances import Instances
from pgquorum_tap.outcomes import HELD, INSERT, SLEEP, Outcomes, Request
from pgquorum_tap.sharding import Bank, Sharded
from pgquorum_tap.sites import GROUP, SETTINGS, Sites


class ShardedOutcomes(Outcomes, Sharded):
    pass


class FusionOutcomes(Outcomes, Instances):
    pass


def a_sole_shard_escapes_and_a_two_phase_commit_does_not(test):
    cluster = test.cluster(ShardedOutcomes, nodes=3)
    Bank(cluster)
    first, second = (f"INSERT INTO ledger (payer, id) VALUES ({cluster.key_at('ledger', group)}, {{n}})"
                     for group in cluster.groups)
    user = cluster.owner_role
    sole = Request(cluster, f"{first}; COMMIT; {SLEEP}", user=user).send("PgSleep")
    decided, lost = (Request(cluster, HELD, "BEGIN", first, second, "COMMIT", user=user) for _ in range(2))
    cluster.hold_answers()
    decided.send("SyncRep")
    cluster.await_standbys_have_wal()
    cluster.freeze_walsenders(cluster.await_primary())
    lost.send("SyncRep")
    with cluster.primary_killed():
        for request, outcome in ((sole, "08007"), (decided, "ok"), (lost, "40001")):
            request.expect(outcome, rows=0)
    cluster.await_no_branches()
    assert dict(cluster.sql("SELECT id, count(*) FROM ledger GROUP BY 1")) == {sole.number: 1, decided.number: 2}


def a_fusion_commit_escapes(test):
    cluster = test.cluster(FusionOutcomes)
    cluster.sql("CREATE TABLE shared (n int) USING fusion; GRANT ALL ON shared TO app")
    running = Request(cluster, f"INSERT INTO shared VALUES ({{n}}); {SLEEP}").send("PgSleep")
    committed = Request(cluster, f"INSERT INTO shared VALUES ({{n}}); COMMIT; {SLEEP}").send("PgSleep")
    with cluster.primary_killed():
        running.expect("40001")
        committed.expect("08007")
    cluster.await_instances()
    assert cluster.sql("TABLE shared") == [(committed.number,)]


def a_commit_that_awaits_other_sites_escapes(test):
    other = test.cluster(Sites, nodes=1, own_roles=True)
    settings = {name: value for name, value in SETTINGS.items()
                if name not in ("shared_preload_libraries", "wal_sender_timeout", "fsync")}
    cluster = test.cluster(Outcomes, own_roles=True, settings=settings | {"hot_standby_feedback": "on"})
    for site in (other, cluster):
        site.sql("CREATE EXTENSION IF NOT EXISTS pgquorum; CREATE TABLE t (n int PRIMARY KEY); GRANT ALL ON t TO PUBLIC")
    other.sql(f"SELECT system.create_replication_group('{GROUP}')")
    cluster.sql("SELECT system.join_replication_group(%s, %s, %s)", (GROUP, other.address("node1"), cluster.url()))
    wait_for(lambda: other.value("SELECT state = 'streaming' AND sending FROM system.replication_peers"), "both stream")
    other.sql(f"SELECT system.add_replicated_table('{GROUP}', 't')")
    cluster.sql("SELECT system.await_all_sites('60 s')")
    local, awaiting = (Request(cluster, HELD, f"SET pgquorum.write_quorum = {sites}", f"{INSERT}; INSERT INTO t VALUES ({{n}})")
                       for sites in (1, 2))
    cluster.hold_answers()
    for request in (local, awaiting):
        request.send("SyncRep")
    cluster.await_standbys_have_wal()
    cluster.kill(cluster.await_primary())
    local.expect("ok")
    assert local.client.read() == [("E", "57P01"), ("", b"")]  # its consistency token is lost
    awaiting.expect("08007", rows=1)


main(a_sole_shard_escapes_and_a_two_phase_commit_does_not, a_fusion_commit_escapes, a_commit_that_awaits_other_sites_escapes)
