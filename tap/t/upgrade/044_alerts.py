#!/usr/bin/python3
"""Rules, channels, silences and a firing alert of a release outlast the upgrade, and nothing is notified twice."""
from pgquorum_tap import main
from pgquorum_tap.alerting import Alerting
from pgquorum_tap.upgrade import UpgradableCluster

RULES = "SELECT name, condition, notify, severity, pending_for, message FROM system.alert_rules ORDER BY name"
ACTIVE = "SELECT name, state, silenced FROM system.alerts ORDER BY name"


def an_alert_fires_in_one_version_and_resolves_in_the_other(test):
    cluster = test.cluster(UpgradableCluster)
    alerts = Alerting(test, cluster)
    alerts.rule("quiet", "cluster.total_nodes = 0")
    alerts.call("silence_alert", "quiet", "1 hour")
    for name in ("lasting", "quiet"):
        alerts.rule(name, "cluster.total_nodes = 3", severity="high", message="of the release", or_replace=True)
    alerts.rule("paused", "cluster.failover_paused")
    fired = alerts.await_hook("lasting", "firing")
    rules = cluster.sql(RULES)

    for number, node in enumerate((*cluster.standbys(), cluster.await_primary()), 1):
        alerts.await_rows("SELECT queued FROM system.alert_status", [(0,)])  # or the next sender may repeat one
        cluster.upgrade_in_service(node)
        alerts.await_rows(ACTIVE, [("lasting", "firing", False), ("quiet", "firing", True)], node)
        alerts.call("pause_failover", on=node)
        alerts.await_hook("paused", "firing", number)
        alerts.call("resume_failover", on=node)
        alerts.await_hook("paused", "resolved", number)
    cluster.update_extension()
    assert cluster.sql(RULES) == rules
    alerts.drop_rules()
    assert alerts.await_hook("lasting", "resolved")["id"] == fired["id"]
    assert (alerts.states("lasting"), alerts.states("quiet")) == (["firing", "resolved"], [])


main(an_alert_fires_in_one_version_and_resolves_in_the_other)
