#!/usr/bin/python3
"""Alerts that need a cluster of their own: silent nodes, no worker slot, the archive, multi-master, failed failovers."""
import signal
import threading

from pgquorum_tap import main, wait_for
from pgquorum_tap.alerting import Alerting, refused
from pgquorum_tap.archive import Archive, write_segment
from pgquorum_tap.sites import GROUP, SETTINGS, Sites


def await_rules(alerts, count):
    for node in alerts.cluster.members():
        alerts.await_rows("SELECT count(*) FROM system.alert_rules", [(count,)], node)
    alerts.await_quiet()


def one_of_two_survivors_reports_silent_nodes(test):
    cluster = test.cluster(nodes=5)
    alerts = Alerting(test, cluster)
    alerts.rule("quorum_loss", "NOT cluster.has_quorum", pending_for="1 second")
    alerts.rule("no_primary", "NOT cluster.has_primary", pending_for="5 seconds")
    alerts.rule("node_failure", "node.status = 'failed'", pending_for="1 second")
    await_rules(alerts, 3)
    silent = [cluster.await_primary(), *cluster.standbys()[:2]]
    survivors = [node for node in cluster.members() if node not in silent]
    for node in silent:
        cluster.pause(node)
    expected = [("no_primary", "cluster"), *(("node_failure", node) for node in sorted(silent)), ("quorum_loss", "cluster")]
    for name, subject in expected:
        alerts.await_hook(name, "firing", subject=subject)
    for node in survivors:
        alerts.await_rows("SELECT name, subject FROM system.alerts WHERE state = 'firing'", expected, node)
    for node in silent:
        cluster.resume(node)
    cluster.await_healthy()
    alerts.await_quiet()
    assert alerts.states("quorum_loss") == alerts.states("no_primary") == ["firing", "resolved"]


def a_node_without_a_worker_slot_warns_and_sends_later(test):
    cluster = test.cluster(nodes=1)
    cluster.sql("CREATE TABLE pages WITH (fillfactor = 10, parallel_workers = 64) AS SELECT generate_series(1, 10000) i")
    hog = """SET max_parallel_workers = 64; SET max_parallel_workers_per_gather = 64; SET parallel_setup_cost = 0;
             SELECT count(*) FROM pages WHERE pg_sleep(600 + i) IS NULL"""
    connection = cluster.connect()
    threading.Thread(target=refused, args=("57014", connection.cursor().execute, hog), daemon=True).start()
    asleep = "SELECT bool_or(wait_event = 'PgSleep') FROM pg_stat_activity WHERE pid = %s"
    wait_for(lambda: cluster.value(asleep, (connection.info.backend_pid,)), "a parallel query has taken every slot")
    alerts = Alerting(test, cluster)
    alerts.rule("always", "cluster.has_quorum")
    cluster.await_log("node1", "could not start the monitor worker")
    alerts.await_rows("SELECT queued, problem ~ 'max_worker_processes' FROM system.alert_status", [(1, True)])
    connection.cancel()
    alerts.await_hook("always", "firing")


def a_node_that_starts_alone_reports_it(test):
    cluster = test.cluster()
    alerts = Alerting(test, cluster)
    alerts.rule("quorum_loss", "NOT cluster.has_quorum", pending_for="5 seconds")
    await_rules(alerts, 1)
    for node in cluster.members():
        cluster.kill(node)
    cluster.start("node2")
    alerts.await_hook("quorum_loss", "firing", seen_by="node2", without_quorum=True)
    alerts.call("test_alert_channel", "webhook:hook", on="node2")
    cluster.start("node3")
    alerts.await_hook("quorum_loss", "resolved")


def the_archive_fails_and_a_switchover_is_rolled_back(test):
    archive = Archive(test)
    cluster = test.cluster(settings=archive.settings())
    alerts = Alerting(test, cluster)
    alerts.rule("archive", "archive.failing AND archive.pending_bytes > 0 AND archive.gaps = 0")
    archive.fail()
    write_segment(cluster)
    alerts.await_hook("archive", "firing")
    archive.mend()
    alerts.await_hook("archive", "resolved")

    alerts.rule("failover_failed", "failover.failed")
    cluster.await_healthy()
    target = cluster.standbys()[0]
    cluster.await_caught_up()
    cluster.signal_processes(target, "walreceiver", signal.SIGSTOP)
    refused("RX100", alerts.call, "failover", target)
    cluster.signal_processes(target, "walreceiver", signal.SIGCONT)
    assert "timed out" in alerts.await_hook("failover_failed", "firing", severity="critical")["value"]


def a_fence_fails(test):
    cluster = test.cluster()
    alerts = Alerting(test, cluster)
    node = cluster.standbys()[0]
    alerts.rule("fence_failed", "node.fence_failed")
    alerts.call("set_fence_agent", node, "false")
    cluster.sql("ALTER SYSTEM SET pgquorum.fencing_attempts = 1")
    refused("58000", alerts.call, "fence_node", node, method="power_management")
    alerts.await_hook("fence_failed", "firing", subject=node, severity="critical")
    alerts.call("unfence_node", node, power_on=False)
    alerts.await_hook("fence_failed", "resolved")


def another_site_goes_away(test):
    settings = {name: value for name, value in SETTINGS.items() if name not in ("shared_preload_libraries", "fsync")}
    other, cluster = test.cluster(Sites, nodes=1), test.cluster(nodes=1, settings=settings)
    here, there = (f"host=127.0.0.1 port={site.nodes['node1'].port} user={site.account} dbname=postgres"
                   for site in (cluster, other))
    other.sql("SELECT system.create_replication_group(%s)", (GROUP,))
    cluster.sql("SELECT system.join_replication_group(%s, %s, %s)", (GROUP, there, here))
    alerts = Alerting(test, cluster)
    values = "SELECT count(*) FROM system.alert_values WHERE name ~ 'streams_down|dead_letters' AND value = '0'"
    wait_for(lambda: cluster.value(values) == 2, "both streams run", 180)
    alerts.rule("sites", "multimaster.streams_down > 0")
    other.stop("node1")
    wait_for(lambda: alerts.states("sites") == ["firing"], "the alert fires", 180)
    other.start("node1")
    wait_for(lambda: alerts.states("sites") == ["firing", "resolved"], "the alert is resolved", 180)


main(one_of_two_survivors_reports_silent_nodes, a_node_without_a_worker_slot_warns_and_sends_later,
     a_node_that_starts_alone_reports_it, the_archive_fails_and_a_switchover_is_rolled_back, a_fence_fails,
     another_site_goes_away)
