#!/usr/bin/python3
"""Debian's Prometheus takes the files of deploy/, and its alerts follow a failover."""
import json
import re
import subprocess
import urllib.parse
import urllib.request

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import run
from pgquorum_tap.metrics import ROOT, await_metrics
from pgquorum_tap.ports import free_ports

DEPLOY = ROOT / "deploy/prometheus"


class Prometheus:
    """Runs the files of deploy/prometheus with the cluster's addresses and short intervals."""

    def __init__(self, test, cluster):
        directory = test.directory()
        targets = json.dumps([f"{node.host}:{node.http_port}" for node in cluster.nodes.values()])
        config = re.sub(r"targets: .*", f"targets: {targets}", (DEPLOY / "prometheus.yml").read_text())
        (directory / "prometheus.yml").write_text(config.replace("15s", "1s"))
        rules = re.sub(r"(for|interval): \w+", r"\1: 1s", (DEPLOY / "pgquorum-rules.yml").read_text())
        (directory / "pgquorum-rules.yml").write_text(rules)
        self._address = f"127.0.0.1:{free_ports(1)}"
        process = subprocess.Popen(["prometheus", f"--config.file={directory}/prometheus.yml",
                                    f"--storage.tsdb.path={directory}/data", f"--web.listen-address={self._address}",
                                    "--log.level=error"])
        test.on_end(lambda: (process.kill(), process.wait()))

    def query(self, expression):
        """The labels of each series of the result."""
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        url = f"http://{self._address}/api/v1/query?{urllib.parse.urlencode({'query': expression})}"
        with opener.open(url, timeout=30) as answer:
            return [series["metric"] for series in json.load(answer)["data"]["result"]]

    def await_series(self, expression, count=1):
        wait_for(lambda: len(self.query(expression)) == count, f"{count} series of {expression}", 90, (OSError,))

    def await_alert(self, name, count=1, **labels):
        more = "".join(f',{label}="{value}"' for label, value in labels.items())
        self.await_series(f'ALERTS{{alertname="{name}",alertstate="firing"{more}}}', count)


def promtool_accepts_the_configuration_and_the_rules(test):
    run("promtool", "check", "config", DEPLOY / "prometheus.yml")
    run("promtool", "test", "rules", DEPLOY / "rules-test.yml")
    defined = set(re.findall(r"- alert: (\w+)", (DEPLOY / "pgquorum-rules.yml").read_text()))
    assert defined == set(re.findall(r"alertname: (\w+)", (DEPLOY / "rules-test.yml").read_text()))


def alerts_follow_a_failover_and_the_loss_of_the_quorum(test):
    cluster = test.cluster()
    cluster.await_healthy()
    for node in cluster.nodes.values():
        metrics = await_metrics(node, lambda m: m.values("node_cpu_ratio"), "it has measured")
        run("promtool", "check", "metrics", input=metrics.text)
    prometheus = Prometheus(test, cluster)
    prometheus.await_series('pgquorum_ha_state_transitions_total{to_state="primary"} == 0', 3)
    for alert in ("InstanceDown", "NoMaster", "SplitBrain", "QuorumLost", "ReplicaOffline", "Failover"):
        prometheus.await_alert(alert, 0)

    old = cluster.await_primary()
    cluster.kill(old)
    new = cluster.await_primary(other_than=old)
    prometheus.await_alert("Failover", node=new, from_state="standby", to_state="primary")
    prometheus.await_alert("InstanceDown", instance=f"{cluster.nodes[old].host}:{cluster.nodes[old].http_port}")
    prometheus.await_alert("ReplicaOffline")
    prometheus.await_alert("HeartbeatFailures", 2, peer=old)
    prometheus.await_series(f'pgquorum_ha_is_master{{node="{new}"}} == 1')
    for panel in json.loads((ROOT / "deploy/grafana/dashboard.json").read_text())["panels"]:
        for target in panel.get("targets", []):
            expression = target["expr"].replace("$cluster", ".*").replace("$__rate_interval", "1m")
            if re.search("multimaster|fusion|archive|sharding", expression):
                prometheus.query(expression)
            else:
                wait_for(lambda e=expression: prometheus.query(e), f"the panel {panel['title']} has data")

    cluster.kill(new)
    prometheus.await_alert("QuorumLost")
    prometheus.await_alert("NoMaster")
    cluster.start(old)
    cluster.start(new)
    cluster.await_healthy()
    for alert in ("InstanceDown", "NoMaster", "QuorumLost", "ReplicaOffline"):
        prometheus.await_alert(alert, 0)
    # It may be pending once: a failover is shorter than the time between the scrapes of two nodes.
    assert not prometheus.query('count_over_time(ALERTS{alertname="SplitBrain",alertstate="firing"}[1h])')


main(promtool_accepts_the_configuration_and_the_rules, alerts_follow_a_failover_and_the_loss_of_the_quorum)
