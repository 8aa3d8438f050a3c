#!/usr/bin/python3
"""An operator's commands while nodes fail: schedules, the limit of failovers, the trigger file, callbacks that hang, and new
base backups for nodes that are down or closed."""
import os
import signal

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import NOT_YET
from pgquorum_tap.operating import await_promotable, await_rows, call, configure, refused, server_directory, staffed
from pgquorum_tap.scenarios import write_through

ATTEMPTS = "SELECT attempts, max_attempts, blocked FROM system.failover_attempts"


def await_coordinator(cluster, nodes, text, since):
    wait_for(lambda: any(text in cluster.log_since(node, since[node]) for node in nodes), f"the Raft leader says \"{text}\"")


def log_sizes(cluster):
    return {node: cluster.log_size(node) for node in cluster.nodes}


def a_schedule_survives_the_primary_and_the_leader(test, cluster):
    old, (target, other) = cluster.await_primary(), cluster.standbys()
    cluster.sql("SELECT system.set_priority(%s, 10)", (target,))
    call(cluster, "ops", old, "schedule_switchover(clock_timestamp() + '8 s', %s)", target)
    cluster.kill(old)
    await_rows(cluster, "SELECT state FROM system.scheduled_switchover", [("succeeded",)], target)
    assert cluster.sql("SELECT kind, new_primary, triggered_by FROM system.failover_history LIMIT 2", node=target) == \
        [("switchover", target, "manual"), ("failover", other, "automatic")]
    cluster.start(old)
    await_promotable(cluster)
    cluster.sql("SELECT system.set_priority(%s, 100)", (target,))


def a_schedule_that_was_missed_is_dropped(test, cluster):
    primary, (target, _) = cluster.await_primary(), cluster.standbys()
    configure(cluster, primary, scheduled_switchover_window="1s")
    cluster.stop(target)
    call(cluster, "ops", primary, "schedule_switchover(clock_timestamp() + '2 s', %s)", target)
    await_rows(cluster, "SELECT state, detail ~ '^dropped .* does not answer' FROM system.scheduled_switchover",
               [("missed", True)])
    cluster.await_log(primary, ": missed: dropped")
    cluster.start(target)
    await_promotable(cluster)
    assert cluster.await_primary() == primary
    configure(cluster, primary, scheduled_switchover_window=None)


def failovers_stop_at_their_limit_until_it_is_reset(test, cluster):
    first = cluster.await_primary()
    call(cluster, "ops", first, "reset_failover_attempts()")
    configure(cluster, first, max_failover_attempts=1)
    assert cluster.sql(ATTEMPTS) == [(0, 1, False)]
    cluster.kill(first)
    second = cluster.await_primary(other_than=first)
    cluster.start(first)
    await_promotable(cluster)
    assert cluster.sql(ATTEMPTS) == [(1, 1, True)]
    standbys, since = cluster.standbys(), log_sizes(cluster)
    cluster.kill(second)
    await_coordinator(cluster, standbys, "max_failover_attempts is reached", since)
    assert cluster.primary() is None
    call(cluster, "ops", first, "reset_failover_attempts()")
    configure(cluster, cluster.await_primary(other_than=second), max_failover_attempts=None)
    cluster.start(second)
    await_promotable(cluster)


def a_trigger_file_replaces_a_dead_primary_without_loss(test, cluster):
    standbys, trigger = cluster.standbys(), server_directory(test, cluster) / "failover.trigger"
    configure(cluster, standbys[1], trigger_file=trigger, on_role_change="sh -c 'echo stuck; sleep 600'", callback_timeout="3s")
    cluster.sql("SELECT system.pause_failover()")

    def fault(primary):
        since = log_sizes(cluster)
        cluster.kill(primary)
        await_coordinator(cluster, standbys, "automatic failover is switched off", since)
        trigger.touch()
    result = write_through(cluster, fault, before=50, after=50, recover=cluster.start)
    assert result.new == standbys[1] and not result.problems, result
    await_rows(cluster, "SELECT state, detail FROM system.callbacks", [("failed", "timed out after 3000 ms")])
    cluster.await_log(result.new, "callback on_role_change (primary) failed: timed out after 3000 ms: stuck")
    cluster.sql("SELECT system.resume_failover()")
    configure(cluster, result.new, trigger_file=None, on_role_change=None, callback_timeout=None)
    await_promotable(cluster)


def a_stop_callback_that_hangs_is_killed(test, cluster):
    node = cluster.standbys()[0]
    configure(cluster, node, on_stop="sh -c 'exec >/dev/null 2>&1; sleep 600'", callback_timeout="300ms")
    await_rows(cluster, "SHOW pgquorum.callback_timeout", [("300ms",)], node)
    assert call(cluster, cluster.account, node, "stop_node(%s)", node) == f"{node} is shutting down"
    cluster.await_log(node, "callback on_stop (replica) failed: timed out after 300 ms")
    wait_for(lambda: not cluster.runs(node), "its processes are gone")
    cluster.start(node)
    await_promotable(cluster)
    configure(cluster, node, on_stop=None, callback_timeout=None)


def a_drained_node_is_not_promoted(test, cluster):
    old, (drained, other) = cluster.await_primary(), cluster.standbys()
    cluster.sql("SELECT system.set_priority(%s, 10)", (other,))
    for node in (drained, other):
        call(cluster, "ops", old, "drain_node(%s)", node)
    refused("RX100", "cannot hand over", cluster, "ops", old, "drain_node(%s)", old)
    call(cluster, "ops", old, "undrain_node(%s)", other)
    cluster.kill(old)
    assert cluster.await_primary(other_than=old) == other
    cluster.start(old)
    cluster.sql("SELECT system.undrain_node(%s), system.set_priority(%s, 100)", (drained, other))
    await_promotable(cluster)


def a_failover_that_does_not_end_is_in_the_history(test, cluster):
    old, (target, stuck) = cluster.await_primary(), cluster.standbys()
    history = "SELECT outcome, success, triggered_by, detection_ms >= 0 FROM system.failover_history LIMIT "
    frozen = cluster.freeze(stuck, "startup")  # it cannot pledge
    cluster.kill(old)
    await_rows(cluster, history + "1", [("running", None, "automatic", True)], target)
    refused("08007", "in time", cluster, cluster.account, target, "force_failover(%s, timeout => '2 s')", target)
    await_rows(cluster, history + "1", [("running", None, "manual", True)], target)
    os.kill(frozen[0], signal.SIGCONT)
    await_rows(cluster, history + "2", [("succeeded", True, "manual", True), ("abandoned", False, "automatic", True)], target)
    cluster.start(old)
    await_promotable(cluster)


def a_quarantined_node_that_is_down_is_reinitialized(test, cluster):
    node, (target, _), admin = cluster.await_primary(), cluster.standbys(), cluster.account
    call(cluster, "ops", target, "failover(%s)", target)
    await_promotable(cluster)
    call(cluster, admin, target, "stop_node(%s)", node)
    (cluster.nodes[node].state / "pledge").write_text("damaged")
    assert "is not running" in call(cluster, admin, target, "reinitialize_node(%s)", node)
    since = cluster.log_size(node)

    def start(_):
        cluster.start(node)
        await_rows(cluster, "SELECT state FROM system.reinitializations", [("succeeded",)])
    result = write_through(cluster, start, before=50, after=50)
    assert result.new == target and not result.problems, result
    log = cluster.log_since(node, since)
    assert "this node stays closed" in log and log.count("taking a new base backup") == 1, log
    await_promotable(cluster)


def plain_calls_need_nothing_that_the_last_release_lacks(test, cluster):
    """As on a standby with the library of 0.1.0, the generic entry point is missing."""
    node, other = cluster.standbys()
    swap = "UPDATE pg_proc SET prosrc = %s WHERE prosrc = %s"
    cluster.sql(swap, ("missing_command", "pgquorum_command"))
    cluster.await_caught_up()
    started = cluster.value("SELECT pg_postmaster_start_time()", node=node)
    for function in ("failover", "force_failover", "remove_member", "restart_node"):
        refused("42883", "missing_command", cluster, cluster.account, other, function + "(%s, dry_run => true)", node)
    assert cluster.value("SELECT pg_postmaster_start_time()", node=node) == started
    assert call(cluster, "ops", other, "failover(%s)", node) == node
    wait_for(lambda: cluster.sql(swap, ("pgquorum_command", "missing_command")) is None, "it is undone", errors=NOT_YET)
    await_promotable(cluster)


main(a_schedule_survives_the_primary_and_the_leader, a_schedule_that_was_missed_is_dropped,
     failovers_stop_at_their_limit_until_it_is_reset, a_trigger_file_replaces_a_dead_primary_without_loss,
     a_stop_callback_that_hangs_is_killed, a_drained_node_is_not_promoted, a_failover_that_does_not_end_is_in_the_history,
     a_quarantined_node_that_is_down_is_reinitialized, plain_calls_need_nothing_that_the_last_release_lacks, shared=staffed)
