#!/usr/bin/python3
"""Dry runs, prepared and scheduled switchovers, the trigger file and callbacks."""
import os
import time

from pgquorum_tap import main, wait_for
from pgquorum_tap.operating import await_promotable, await_rows, call, configure, refused, server_directory, staffed

SCHEDULE = "SELECT target, state FROM system.scheduled_switchover"


def dry_runs_check_and_change_nothing(test, cluster):
    primary, (one, other), admin = cluster.await_primary(), cluster.standbys(), cluster.account

    def state():
        return [cluster.sql("""SELECT pg_postmaster_start_time(), (SELECT count(*) FROM system.failover_history),
                               (SELECT count(*) FROM system.cluster_members), (SELECT count(*) FROM system.drains),
                               (SELECT count(*) FROM system.scheduled_switchover),
                               (SELECT count(*) FROM system.reinitializations)""", node=node) for node in cluster.nodes]
    before = state()
    for user, function, says in (
            ("ops", "failover(%s, ", f"would switch over from {primary} to {one}"),
            ("ops", "prepare_failover(%s, ", f"a checkpoint on {primary} and a restartpoint on {one}"),
            ("ops", "schedule_switchover(now() + '1 h', %s, ", f"would schedule a switchover to {one} at "),
            ("ops", "drain_node(%s, ", f"would refuse new clients on {one} and end its sessions after 300000 ms"),
            ("ops", "restart_node(%s, ", f"would restart {one}"),
            (admin, "force_failover(%s, true, ", "acknowledged commits may be lost"),
            (admin, "remove_member(%s, ", f"would remove {one}"),
            (admin, "stop_node(%s, ", f"would shut down the server of {one}"),
            (admin, "reinitialize_node(%s, ", f"would replace the data of {one} with a base backup of {primary}")):
        assert says in call(cluster, user, other, function + "dry_run => true)", one), function
        refused("22023", "there is no", cluster, user, other, function + "dry_run => true)", "nobody")
        refused("22004", "dry_run", cluster, user, other, function + "dry_run => NULL)", one)
        refused("42501", "permission denied", cluster, "app" if user == "ops" else "ops", other,
                function + "dry_run => true)", one)
    for function, sqlstate in (("failover", "RX100"), ("force_failover", "RX100"), ("prepare_failover", "RX100"),
                               ("restart_node", "55000"), ("remove_member", "55000"), ("stop_node", "55000"),
                               ("reinitialize_node", "55000")):
        refused(sqlstate, "the primary", cluster, admin, other, function + "(%s, dry_run => true)", primary)
    assert state() == before


def a_prepared_switchover(test, cluster):
    primary, (target, other) = cluster.await_primary(), cluster.standbys()
    cluster.sql("CREATE TABLE t AS SELECT generate_series(1, 1000)")
    written = cluster.value("SELECT pg_current_wal_insert_lsn()")
    session = cluster.connect(primary)
    assert call(cluster, "ops", other, "prepare_failover(%s)", target) == f"{target} is ready to become the primary"
    for node in (primary, target):
        assert cluster.value("SELECT redo_lsn >= %s FROM pg_control_checkpoint()", (written,), node), node
    session.cursor().execute("INSERT INTO t VALUES (0)")
    assert call(cluster, "ops", other, "failover(%s)", target) == target
    assert cluster.sql("""SELECT success, triggered_by, least(detection_ms, election_ms, promotion_ms) >= 0,
                          abs(detection_ms + election_ms + promotion_ms - duration_ms) <= 2
                          FROM system.failover_history LIMIT 1""", node=other) == [(True, "manual", True, True)]
    await_promotable(cluster)


def a_scheduled_switchover(test, cluster):
    target, other = cluster.standbys()
    refused("22023", "next 366 days", cluster, "ops", other, "schedule_switchover(now() - interval '1 s')")
    refused("22004", "must not be null", cluster, "ops", other, "schedule_switchover(NULL)")
    refused("55000", "no switchover is scheduled", cluster, "ops", other, "cancel_switchover()")
    call(cluster, "ops", other, "schedule_switchover(now() + '1 h')")
    await_rows(cluster, SCHEDULE, [(None, "pending")], target)
    refused("55000", "scheduled already", cluster, "ops", other, "schedule_switchover(now() + '2 h')")
    assert call(cluster, "ops", other, "cancel_switchover()").startswith("canceled the switchover to the best node")
    assert cluster.sql(SCHEDULE, node=other) == []
    call(cluster, "ops", other, "schedule_switchover(clock_timestamp() + '2 s', %s)", target)
    await_rows(cluster, SCHEDULE, [(target, "succeeded")], other)
    assert cluster.sql("""SELECT kind, new_primary FROM system.failover_history, system.scheduled_switchover
                          WHERE started_at >= scheduled_at""", node=other) == [("switchover", target)]
    await_promotable(cluster)


def a_trigger_file_promotes_and_callbacks_tell(test, cluster):
    old, target, directory = cluster.await_primary(), cluster.standbys()[0], server_directory(test, cluster)
    script, trigger = directory / "call back", directory / "failover.trigger"
    script.write_text('#!/bin/sh\nfile=$1; shift; echo "$@" >>"$file"\n')
    script.chmod(0o755)
    name = cluster.value("SELECT cluster_name FROM system.node_status")

    def await_calls(node, *calls):
        told = directory / node
        wait_for(lambda: told.exists() and told.read_text() == "".join(f"{c} {name}\n" for c in calls),
                 f"{node} was told {calls}")
    trigger.touch()
    os.utime(trigger, (time.time() - 3600,) * 2)
    for node in (old, target):
        program = f"'{script}' {directory / node}"
        configure(cluster, node, on_start=program, on_stop=program, on_role_change=program)
    configure(cluster, target, trigger_file=trigger)
    cluster.await_log(target, "ignoring trigger file")
    wait_for((cluster.nodes[old].state / "callbacks").exists, "the old primary has read its settings")
    assert trigger.exists() and cluster.await_primary() == old

    trigger.touch()
    assert cluster.await_primary(other_than=old) == target and not trigger.exists()
    await_calls(target, "on_role_change primary")
    await_calls(old, "on_start replica", "on_role_change replica")
    await_rows(cluster, "SELECT action, role, state, exit_code FROM system.callbacks",
               [("on_role_change", "primary", "succeeded", 0)])
    await_promotable(cluster)
    trigger.touch()
    cluster.await_log(target, f"trigger file: refused: node {target} is the primary")
    cluster.stop(target, "immediate")
    await_calls(target, "on_role_change primary", "on_stop primary")


main(dry_runs_check_and_change_nothing, a_prepared_switchover, a_scheduled_switchover, a_trigger_file_promotes_and_callbacks_tell,
     shared=staffed)
