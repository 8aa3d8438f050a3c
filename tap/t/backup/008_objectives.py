#!/usr/bin/python3
"""The recovery point of the archive and the recovery time of a drill, beside their objectives."""
from pgquorum_tap import main, wait_for
from pgquorum_tap.backup import BackedUp
from pgquorum_tap.cluster import NOT_YET


def backed_up(test):
    settings = {"archive_timeout": "1h", "autovacuum": "off", "max_prepared_transactions": 1}
    cluster = test.cluster(BackedUp, settings=settings).configure()
    cluster.sql("CREATE TABLE t (n int)")
    return cluster


def await_objective(cluster, scenario, condition, node=None):
    query = f"SET ROLE pgquorum_monitor; SELECT status FROM system.dr_objectives WHERE scenario = '{scenario}' AND {condition}"
    return wait_for(lambda: cluster.sql(query, node=node), f"{scenario}: {condition}", 120, NOT_YET)[0][0]


def a_drill_restores_the_newest_backup(_, cluster):
    label = cluster.backup()
    await_objective(cluster, "restore", "status = 'unknown'")
    cluster.set(test_frequency_days=0.00001)
    await_objective(cluster, "restore", "status = 'overdue'")
    cluster.set(test_frequency_days=0)
    await_objective(cluster, "restore", "status = 'met' AND measured > '0s' AND measured_at < now()")
    assert cluster.sql("SELECT label FROM system.backups WHERE verified_at IS NOT NULL") == [(label,)]


def commits_age_until_they_are_archived(_, cluster):
    cluster.set(rpo_target=2)
    cluster.sql("BEGIN; INSERT INTO t VALUES (1); PREPARE TRANSACTION 'p'")
    for statement in ("COMMIT PREPARED 'p'", "INSERT INTO t VALUES (2)"):
        cluster.archive_all()
        cluster.sql("CHECKPOINT")  # WAL without a commit does not count
        assert await_objective(cluster, "archive", "measured = '0s'") == "met"
        cluster.sql(statement)
        await_objective(cluster, "archive", "status = 'missed'", cluster.standbys()[0])
    wait_for(lambda: cluster.sql("SELECT 1 FROM system.alert_values WHERE name = 'dr.missed_objectives' AND value = '1'"),
             "an alert can see it")


def a_new_primary_takes_the_age_over(_, cluster):
    cluster.set(rpo_target=10)
    cluster.sql("INSERT INTO t VALUES (3)")
    for node in cluster.nodes:
        await_objective(cluster, "archive", "measured > '14s'", node)
    primary = cluster.await_primary()
    cluster.kill(primary)
    cluster.await_primary(other_than=primary)
    assert await_objective(cluster, "archive", "status <> 'unknown'") == "missed"
    cluster.archive_all()
    await_objective(cluster, "archive", "measured = '0s'")


main(a_drill_restores_the_newest_backup, commits_age_until_they_are_archived, a_new_primary_takes_the_age_over, shared=backed_up)
