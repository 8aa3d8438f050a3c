#!/usr/bin/python3
"""Alert rules, their states, and delivery to every service. All addresses are receivers of this test."""
import datetime
import email.utils
import os
import pathlib
import socket
import threading
import time
import unittest.mock

from pgquorum_tap import main, pki, wait_for
from pgquorum_tap.alerting import Alerting, refused
from pgquorum_tap.receivers import HttpReceiver, SmtpReceiver, server_context

PAUSED = "cluster.failover_paused"
ALWAYS = "cluster.total_nodes > 0"
AWKWARD = 'say "hi" \\ <!channel> & größer\r\nBcc: x@example.com\r\n.\r\nQUIT'


def started(test, receiver):
    test.on_end(receiver.close)
    return receiver


def three_nodes(test):
    trap = started(test, HttpReceiver())
    proxies = {name: trap.url for name in ("http_proxy", "https_proxy", "smtp_proxy", "all_proxy")}
    with unittest.mock.patch.dict(os.environ, proxies, no_proxy=""):
        cluster = test.cluster()
    assert not any(cluster.server_processes(node, "pgquorum monitor") for node in cluster.members())
    alerts = Alerting(test, cluster)
    alerts.trap = trap
    directory = test.directory()
    pki.company(directory)
    alerts.tls, alerts.ca_file = server_context(directory), str(directory / "ca.crt")
    return alerts


def only_the_monitor_worker_loads_libcurl(_test, alerts):
    cluster = alerts.cluster
    alerts.call("test_alert_channel", "webhook:hook")
    sender = alerts.sender()

    def has_curl(title):
        pid = wait_for(lambda: cluster.server_processes(sender, title), f"{title} runs")[0]
        return "libcurl" in pathlib.Path(f"/proc/{pid}/maps").read_text()
    assert has_curl("pgquorum monitor") and not has_curl("pgquorum consensus") and not has_curl("checkpointer")
    assert not alerts.trap.requests


def an_alert_is_pending_fires_and_is_resolved(_test, alerts):
    cluster = alerts.cluster
    standby = cluster.standbys()[0]
    alerts.call("create_alert", "Paused", "CLUSTER.failover_paused -- why\n = /* ! */ TRUE;", ["webhook:hook"],
                pending_for="1 hour", on=standby)
    alerts.call("pause_failover")
    alerts.await_rows("SELECT name, subject, state FROM system.alerts", [("paused", "cluster", "pending")], standby)
    assert cluster.sql("SELECT condition, severity, pending_for, scope FROM system.alert_rules") == [
        ("cluster.failover_paused = true", "warning", datetime.timedelta(hours=1), "cluster")]
    assert alerts.states("paused") == []
    alerts.rule("paused", PAUSED, severity="HIGH", message=AWKWARD, or_replace=True)
    fired = alerts.await_hook("paused", "firing")
    assert (fired["severity"], fired["message"], fired["value"]) == ("high", AWKWARD, PAUSED + " = true"), fired
    for node in cluster.members():
        alerts.await_rows("SELECT state, alert_id FROM system.alerts", [("firing", fired["id"])], node)
    cluster.await_log(standby, 'alert "paused" on cluster is firing')
    alerts.call("resume_failover")
    assert alerts.await_hook("paused", "resolved")["id"] == fired["id"]
    alerts.drop_rules()
    assert cluster.sql("SELECT state FROM system.alert_history WHERE name = 'paused'") == [
        ("resolved",), ("firing",), ("pending",)]
    assert alerts.states("paused") == ["firing", "resolved"]


def every_service_gets_the_beginning_and_the_end(test, alerts):
    http, smtp = alerts.http, started(test, SmtpReceiver(alerts.tls))
    alerts.call("set_alert_channel", "email", smtp.url, "hush-mail", "db", "db@example.com", ca_file=alerts.ca_file)
    alerts.call("set_alert_channel", "slack", http.url + "/slack/hush-path", "hush-token")
    alerts.call("set_alert_channel", "pagerduty:db_team", http.url + "/pagerduty", "hush-key")
    alerts.rule("all", "node.name = 'node2'", ["email:oncall@example.com", "slack:#database-alerts", "pagerduty:db_team"],
                severity="critical", message=AWKWARD)
    mail = smtp.await_mail("[firing, critical]")
    assert (mail.recipients, mail.login, mail.encrypted) == (["oncall@example.com"], ["db", "hush-mail"], True)
    assert mail.message["Subject"].endswith("all on node2") and mail.message["Date"].datetime and not mail.message["Bcc"]
    assert mail.message.get_content().replace("\r", "").startswith(AWKWARD.replace("\r", ""))
    slack = http.await_request("/slack/hush-path", channel="#database-alerts")
    assert slack.headers["Authorization"] == "Bearer hush-token" and "&lt;!channel&gt; &amp; größer" in slack.body["text"]
    page = http.await_request("/pagerduty", routing_key="hush-key", event_action="trigger").body
    assert (page["payload"]["severity"], page["payload"]["source"]) == ("critical", "node2")
    alerts.drop_rules()
    assert smtp.await_mail("[resolved").message["In-Reply-To"] == mail.message["Message-ID"]
    assert http.await_request("/slack/hush-path", 2).body["text"].startswith("[resolved")
    http.await_request("/pagerduty", event_action="resolve", dedup_key=page["dedup_key"])
    assert len(smtp.mails) == 2 and not alerts.trap.requests


def secrets_are_shown_nowhere(_test, alerts):
    cluster = alerts.cluster
    alerts.http.answers["/hush-path"] = (500, b"hush-answer")
    alerts.call("set_alert_channel", "webhook:secret", alerts.http.url + "/hush-path", "hush-token")
    errors = [refused("08001", alerts.call, "test_alert_channel", "webhook:secret"),
              refused("22023", alerts.call, "set_alert_channel", "webhook:secret", alerts.http.url + "/hush path", "hush")]
    assert "hush" not in str(errors)
    views = cluster.sql("SELECT viewname FROM pg_views WHERE schemaname = 'system' AND viewname ~ '^(alert|audit)'")
    for view, in views:
        assert "hush" not in str(cluster.sql(f"SELECT * FROM system.{view}")), view
    for node in cluster.members():
        assert "hush" not in cluster.log_since(node), node


def tls_is_verified_and_never_given_up(test, alerts):
    def error_of(target, channel, url, **options):
        alerts.call("set_alert_channel", channel, url, **options)
        return refused("08001", alerts.call, "test_alert_channel", target).diag.message_detail
    https, plain = started(test, HttpReceiver(alerts.tls)), started(test, SmtpReceiver())
    smtps = started(test, SmtpReceiver(alerts.tls, "smtps"))
    assert "certificate" in error_of("webhook:tls", "webhook:tls", https.url)
    alerts.call("set_alert_channel", "webhook:tls", https.url, "pass", "user", ca_file=alerts.ca_file)
    alerts.call("test_alert_channel", "webhook:tls")
    assert [request.headers["Authorization"] for request in https.requests] == ["Basic dXNlcjpwYXNz"]

    to, mail = "email:dba@example.com", {"mail_from": "db@example.com"}
    assert "SSL" in error_of(to, "email", plain.url, **mail) and not plain.mails
    assert "550" in error_of("email:nobody@example.com", "email", plain.url, starttls=False, **mail)
    alerts.call("test_alert_channel", to)
    assert "535" in error_of(to, "email", smtps.url, username="db", secret="wrong", ca_file=alerts.ca_file, **mail)
    alerts.call("set_alert_channel", to, smtps.url, ca_file=alerts.ca_file, **mail)
    alerts.call("test_alert_channel", to)
    assert (len(plain.mails), len(smtps.mails)) == (1, 1)


def odd_answers_and_proxies(test, alerts):
    http = alerts.http
    alerts.call("set_alert_channel", "slack:#odd", http.url + "/odd")
    for answer, error in ((307, b""), "redirects"), ((200, b'{"ok":false,"error":"invalid_auth"}'), "invalid_auth"):
        http.answers["/odd"] = answer
        assert error in refused("08001", alerts.call, "test_alert_channel", "slack:#odd").diag.message_detail
    assert not http.matching("/redirected")
    http.answers["/odd"] = (200, b"x" * 10_000_000)
    alerts.call("test_alert_channel", "slack:#odd")
    proxy = started(test, HttpReceiver())
    alerts.call("set_alert_channel", "webhook:proxied", http.url + "/proxied", proxy=proxy.url)
    alerts.call("test_alert_channel", "webhook:proxied")
    assert [request.path for request in proxy.requests] == [http.url + "/proxied"]


def a_broken_channel_trips_its_breaker_and_delays_no_other(test, alerts):
    cluster, http = alerts.cluster, alerts.http
    closed = socket.socket()  # bound, so that the port is nobody else's
    test.on_end(closed.close)
    closed.bind(("127.0.0.1", 0))
    http.gates["/slow"] = threading.Event()
    test.on_end(http.gates["/slow"].set)
    alerts.call("set_alert_channel", "webhook:down", f"http://127.0.0.1:{closed.getsockname()[1]}")
    alerts.call("set_alert_channel", "webhook:slow", http.url + "/slow")
    alerts.rule("each", "node.name <> 'x'", ["webhook:slow", "webhook:down", "webhook:hook"])
    alerts.await_hook("each", "firing", 3)
    http.gates["/slow"].set()
    channel = "SELECT breaker, queued, last_error IS NOT NULL FROM system.alert_channels WHERE channel = 'webhook:down'"
    for node in cluster.members():
        alerts.await_rows(channel, [("open", 3, True)], node)
    alerts.call("set_alert_channel", "webhook:down", http.url + "/up")
    alerts.await_rows(channel, [("closed", 0, False)])
    assert sorted(request.body["subject"] for request in http.matching("/up")) == cluster.members()
    counters = "SELECT sum(sent), sum(breaker_trips) FROM system.alert_channels WHERE channel = 'webhook:down'"
    assert cluster.sql(counters, node=alerts.sender()) == [(3, 1)]
    alerts.drop_rules()


def retry_after_is_obeyed(_test, alerts):
    http = alerts.http
    alerts.call("set_alert_channel", "webhook:busy", http.url + "/busy")
    http.pauses["/busy"] = [email.utils.formatdate(time.time() + 86400, usegmt=True)]
    assert "429; retry after 3600 s" in refused("08001", alerts.call, "test_alert_channel", "webhook:busy").diag.message_detail
    alerts.call("send_alert", "held", "hello", ["webhook:busy"])
    alerts.call("test_alert_channel", "webhook:busy")
    http.await_request("/busy", name="held")
    http.pauses["/busy"] = ["3600"]
    refused("08001", alerts.call, "test_alert_channel", "webhook:busy")
    http.pauses["/moved"] = ["3"]
    alerts.call("set_alert_channel", "webhook:busy", http.url + "/moved")
    alerts.call("send_alert", "patient", "hello", ["webhook:busy"])
    first, second = (http.await_request("/moved", number, name="patient") for number in (1, 2))
    assert second.received_at - first.received_at >= 3
    alerts.await_quiet()


def a_firing_alert_is_repeated(_test, alerts):
    cluster = alerts.cluster
    cluster.sql("SELECT system.execute(%s)",
                (f"ALTER SYSTEM CREATE ALERT again WHEN {ALWAYS} NOTIFY 'webhook:hook' WITH repeat_interval = '1s'",))
    assert cluster.value("SELECT repeat_interval FROM system.alert_rules") == datetime.timedelta(seconds=1)
    got = [alerts.http.await_request("/hook", name="again", state="firing", reminder=number) for number in range(3)]
    assert len({request.body["id"] for request in got}) == 1
    assert len({request.headers["Idempotency-Key"] for request in got}) == 3
    assert got[2].received_at - got[0].received_at >= 2
    alerts.await_rows("SELECT reminder >= 2 FROM system.alert_notifications WHERE name = 'again'", [(True,)])
    alerts.drop_rules()
    assert alerts.states("again")[-1] == "resolved"


def a_silence_holds_notifications_back(_test, alerts):
    alerts.call("silence_alert", node="node3", reason="new disk")
    alerts.rule("quiet", "node.name <> 'node1'")
    alerts.await_rows("SELECT subject, status FROM system.alert_notifications WHERE name = 'quiet' ORDER BY 1",
                      [("node2", "sent"), ("node3", "silenced")])
    assert alerts.cluster.sql("SELECT subject FROM system.alerts WHERE silenced") == [("node3",)]
    assert alerts.cluster.sql("SELECT name, node, reason FROM system.alert_silences") == [(None, "node3", "new disk")]
    assert alerts.states("quiet", subject="node3") == []
    alerts.call("unsilence_alert", node="node3")
    alerts.await_hook("quiet", "firing", subject="node3")
    alerts.drop_rules()


def a_rule_without_a_channel_warns_and_waits(_test, alerts):
    connection = alerts.cluster.admin()
    connection.cursor().execute("SELECT system.create_alert('early', %s, '{webhook:later}')", (ALWAYS,))
    assert 'WARNING:  no channel reaches "webhook:later"' in connection.notices[0]
    connection.close()
    assert alerts.cluster.value("SELECT without_channel FROM system.alert_rules") == ["webhook:later"]
    alerts.await_rows("SELECT status FROM system.alert_notifications WHERE name = 'early'", [("no channel",)])
    alerts.call("set_alert_channel", "webhook:later", alerts.http.url + "/later")
    alerts.http.await_request("/later", name="early", state="firing")
    alerts.drop_rules()


def a_message_is_sent_by_hand(_test, alerts):
    alert_id = alerts.call("send_alert", "backup", AWKWARD, ["webhook:hook"], "critical", on=alerts.cluster.standbys()[0])
    request = alerts.http.await_request("/hook", id=alert_id, name="backup", message=AWKWARD, severity="critical")
    assert request.headers["Idempotency-Key"] == alert_id + "-notice"


def the_subjects_have_values(_test, alerts):
    unknown = """SELECT DISTINCT s.name FROM system.alert_subjects s LEFT JOIN system.alert_values v USING (name)
                 WHERE v.value IS NULL AND s.name !~ '^(archive|backup|failover|multimaster|regions|sharding)'"""
    alerts.await_rows(unknown, [])
    alerts.rule("disk", "node.disk_used_percent > 0 AND node.role = 'primary'")
    assert alerts.await_hook("disk", "firing")["subject"] == alerts.cluster.primary()
    alerts.drop_rules()


def a_bound_that_is_nearly_reached_raises_an_alert(_test, alerts):
    """55 of the 64 join tokens that a cluster holds."""
    alerts.rule("memory", "memory.used_percent >= 80 AND node.name = 'node1'")
    alerts.cluster.sql("SELECT system.create_join_token() FROM generate_series(1, 55)")
    assert float(alerts.await_hook("memory", "firing")["value"].split()[2].rstrip(",")) >= 80
    alerts.drop_rules()


def bad_input_changes_nothing(_test, alerts):
    alerts.rule("taken", PAUSED)
    error = refused("42703", alerts.rule, "a", "node.drained OR\nnode.stauts = 'failed'")
    assert "character 17" in error.diag.message_detail and "system.alert_subjects" in error.diag.message_hint
    for sqlstate, name, condition, options in (
            ("42710", "TAKEN", ALWAYS, {}), ("42602", "a b", ALWAYS, {}), ("22004", None, ALWAYS, {}),
            ("22004", "a", None, {}), ("42601", "a", "", {}), ("54001", "a", "(" * 100, {}), ("54000", "a", "(" * 10**6, {}),
            ("22023", "a", ALWAYS, {"severity": "grave"}), ("22023", "a", ALWAYS, {"pending_for": "-1s"}),
            ("22023", "a", ALWAYS, {"pending_for": "2 years"}), ("22001", "a", ALWAYS, {"message": "x" * 201}),
            *(("22023", "a", ALWAYS, {"repeat_interval": bad}) for bad in ("0", "-1h", "999ms", "2 years")),
            ("22023", "a", ALWAYS, {"notify": ["email:a@example.com\r\nBcc: b@example.com"]})):
        refused(sqlstate, alerts.rule, name, condition, **options)
    for sqlstate, *call in (("42704", "drop_alert", "a"), ("42704", "silence_alert", "a"), ("42704", "unsilence_alert"),
                            ("22023", "silence_alert", "taken", "1 hour", "node9"), ("42704", "drop_alert_channel", "slack:#a"),
                            ("42704", "test_alert_channel", "webhook:a"),
                            ("22023", "set_alert_channel", "webhook:a", alerts.http.url.replace("http", "ftp"))):
        refused(sqlstate, alerts.call, *call)
    alerts.call("drop_alert", "a", if_exists=True)
    assert alerts.cluster.sql("SELECT name FROM system.alert_rules") == [("taken",)]
    alerts.drop_rules()


def each_role_may_do_its_part(_test, alerts):
    def run(role, query):
        return alerts.cluster.sql(f"SET ROLE pgquorum_{role}; SELECT {query}")
    create = f"system.create_alert('theirs', '{PAUSED}')"
    channel = f"system.set_alert_channel('webhook:theirs', '{alerts.http.url}/theirs')"
    for role, above, query in (("operator", "admin", create), ("operator", "admin", channel),
                               ("monitor", "operator", "system.silence_alert('theirs')"),
                               ("monitor", "operator", "system.unsilence_alert('theirs')"),
                               ("monitor", "operator", "system.test_alert_channel('webhook:theirs')"),
                               ("operator", "admin", "system.drop_alert('theirs')")):
        refused("42501", run, role, query)
        run(above, query)
    with_file = channel[:-1] + f", ca_file => '{alerts.ca_file}')"
    assert "ca_file" in str(refused("42501", run, "admin", with_file))
    alerts.cluster.sql("CREATE ROLE filer IN ROLE pgquorum_admin, pg_read_server_files")
    alerts.cluster.sql(f"SET ROLE filer; SELECT {with_file}")
    assert run("monitor", "count(*) > 0 FROM system.alert_channels, system.alert_history, system.alert_status") == [(True,)]


def the_monitor_worker_ends_with_the_last_channel(_test, alerts):
    cluster = alerts.cluster
    cluster.sql("SELECT system.drop_alert_channel(channel) FROM system.alert_channels")
    wait_for(lambda: not any(cluster.server_processes(node, "pgquorum monitor") for node in cluster.members()),
             "no monitor worker runs")


main(only_the_monitor_worker_loads_libcurl, an_alert_is_pending_fires_and_is_resolved,
     every_service_gets_the_beginning_and_the_end, secrets_are_shown_nowhere, tls_is_verified_and_never_given_up,
     odd_answers_and_proxies, a_broken_channel_trips_its_breaker_and_delays_no_other, a_silence_holds_notifications_back,
     retry_after_is_obeyed, a_firing_alert_is_repeated,
     a_rule_without_a_channel_warns_and_waits, a_message_is_sent_by_hand, the_subjects_have_values,
     a_bound_that_is_nearly_reached_raises_an_alert, bad_input_changes_nothing, each_role_may_do_its_part,
     the_monitor_worker_ends_with_the_last_channel, shared=three_nodes)
