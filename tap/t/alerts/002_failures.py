#!/usr/bin/python3
"""The documented alerts under real failures: each is reported once, with its end, whichever node is lost."""
import signal
import threading

from pgquorum_tap import main, wait_for
from pgquorum_tap.alerting import Alerting
from pgquorum_tap.cluster import NOT_YET
from pgquorum_tap.receivers import SmtpReceiver

DOCUMENTED = (
    "ALTER SYSTEM CREATE ALERT quorum_loss\n  WHEN cluster.has_quorum = false\n  NOTIFY 'email:oncall@example.com';",
    "ALTER SYSTEM CREATE ALERT node_failure\n  WHEN node.status = 'failed'\n  NOTIFY 'slack:#database-alerts';",
    "ALTER SYSTEM CREATE ALERT high_replication_lag\n  WHEN replication.lag_ms > 5000\n  NOTIFY 'pagerduty:db_team';",
    "ALTER SYSTEM CREATE ALERT low_health\n  WHEN node.health_score < 70\n  NOTIFY 'email:dba@example.com';")


def three_nodes(test):
    alerts = Alerting(test, test.cluster())
    alerts.smtp = SmtpReceiver()
    test.on_end(alerts.smtp.close)
    alerts.call("set_alert_channel", "email", alerts.smtp.url, mail_from="db@example.com", starttls=False)
    alerts.call("set_alert_channel", "slack", alerts.http.url + "/slack")
    alerts.call("set_alert_channel", "pagerduty:db_team", alerts.http.url + "/pagerduty", "key")
    for statement in DOCUMENTED:
        alerts.call("execute", statement)
    assert alerts.cluster.sql("SELECT name, severity FROM system.alert_rules ORDER BY 1") == [
        ("high_replication_lag", "warning"), ("low_health", "warning"), ("node_failure", "critical"), ("quorum_loss", "critical")]
    return alerts


def slack_states(alerts, node):
    titles = [request.body["text"].splitlines()[0] for request in alerts.http.matching("/slack")]
    return [title[1:].split(",")[0] for title in titles if title.endswith(f"node_failure on {node}")]


def await_slack(alerts, node, states):
    wait_for(lambda: slack_states(alerts, node) == states, f"Slack has got {states} for {node}")


def a_lagging_standby_pages(_test, alerts):
    cluster = alerts.cluster
    standby = cluster.standbys()[0]
    alerts.rule("worse_lag", "replication.lag_ms > 10000", severity="critical", message="Replication lag exceeds 10s")
    cluster.sql("SELECT pg_wal_replay_pause()", node=standby)
    cluster.sql("CREATE TABLE lagging ()")
    page = alerts.http.await_request("/pagerduty", event_action="trigger").body
    assert page["payload"]["source"] == standby and page["payload"]["class"] == "high_replication_lag"
    alerts.await_hook("worse_lag", "firing", subject=standby, severity="critical", message="Replication lag exceeds 10s")
    cluster.sql("SELECT pg_wal_replay_resume()", node=standby)
    alerts.http.await_request("/pagerduty", event_action="resolve", dedup_key=page["dedup_key"])


def the_primary_dies_and_the_failover_is_reported(_test, alerts):
    cluster = alerts.cluster
    alerts.rule("failover", "failover.happened AND failover.kind = 'automatic'")
    alerts.rule("rto_missed", "failover.recovery_time_ms > 1", severity="high")
    alerts.rule("rto_kept", "failover.recovery_time_ms > 600000")
    old = cluster.await_primary()
    alerts.http.requests.clear()
    cluster.kill(old)
    new = cluster.await_primary(other_than=old)
    await_slack(alerts, old, ["firing"])
    assert alerts.smtp.await_mail(f"low_health on {old}").recipients == ["dba@example.com"]
    assert f"from {old} to {new}" in alerts.await_hook("failover", "firing")["value"]
    alerts.await_hook("rto_missed", "firing", severity="high")
    assert alerts.sender() != old
    cluster.start(old)
    await_slack(alerts, old, ["firing", "resolved"])
    assert alerts.states("rto_kept") == []
    for name in ("failover", "rto_missed", "rto_kept"):
        alerts.call("drop_alert", name)
    cluster.await_healthy()


def the_loss_of_the_quorum_is_reported_across_a_crash(_test, alerts):
    cluster = alerts.cluster
    sender = alerts.sender()
    survivor, other = [node for node in cluster.members() if node != sender]
    alerts.await_rows("SELECT name FROM system.alerts WHERE severity = 'critical'", [], survivor)
    alerts.http.requests.clear()
    alerts.smtp.mails.clear()
    cluster.kill(other)
    await_slack(alerts, other, ["firing"])
    alerts.await_rows("SELECT queued FROM system.alert_status", [(0,)], survivor)
    cluster.kill(sender)
    mail = alerts.smtp.await_mail("quorum_loss")
    assert mail.recipients == ["oncall@example.com"] and f"{survivor}, without a quorum" in mail.message.get_content()
    await_slack(alerts, sender, ["firing"])
    alerts.await_rows("SELECT count(*) FROM system.alert_notifications WHERE name = 'low_health' AND subject = "
                      f"'{sender}' AND status <> 'sent'", [(0,)], survivor)
    alerts.await_rows("SELECT sender, quorum_lost, queued FROM system.alert_status", [(survivor, True, 0)], survivor)
    firing = "SELECT state, without_quorum FROM system.alerts WHERE name = 'quorum_loss'"
    alerts.await_rows(firing, [("firing", True)], survivor)
    cluster.signal_processes(survivor, "pgquorum monitor", signal.SIGKILL)
    alerts.await_rows(firing, [("firing", True)], survivor)
    for node in (sender, other):
        cluster.start(node)
    cluster.await_healthy()
    for node in (sender, other):
        await_slack(alerts, node, ["firing", "resolved"])
    alerts.await_rows("SELECT status FROM system.alert_notifications WHERE name = 'quorum_loss' AND alert_id = "
                      f"'{mail.message['Message-ID'][1:17]}'", [("sent",), ("sent",)], other)
    subjects = [mail.message["Subject"] for mail in alerts.smtp.mails]
    assert [subject.split(",")[0] for subject in subjects if "quorum_loss" in subject] == ["[firing", "[resolved"], subjects


def an_attempt_that_ends_with_its_worker_is_repeated(test, alerts):
    cluster, http = alerts.cluster, alerts.http
    http.gates["/hook"] = threading.Event()
    test.on_end(http.gates["/hook"].set)
    alert_id = alerts.call("send_alert", "interrupted", "hello", ["webhook:hook"])
    http.await_request("/hook", id=alert_id)
    cluster.signal_processes(alerts.sender(), "pgquorum monitor", signal.SIGTERM)
    http.await_request("/hook", 2, id=alert_id)
    http.gates["/hook"].set()
    wait_for(lambda: cluster.value("SELECT status = 'sent' FROM system.alert_notifications WHERE alert_id = %s", (alert_id,)),
             "it is sent", errors=NOT_YET)


main(a_lagging_standby_pages, the_primary_dies_and_the_failover_is_reported, the_loss_of_the_quorum_is_reported_across_a_crash,
     an_attempt_that_ends_with_its_worker_is_repeated, shared=three_nodes)
