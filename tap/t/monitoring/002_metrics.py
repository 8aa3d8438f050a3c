#!/usr/bin/python3
"""/metrics tells the truth, and has what the reference, the alert rules and the dashboard name."""
import contextlib
import json
import os
import re
import signal
import time

from pgquorum_tap import main, wait_for
from pgquorum_tap.fusion import connect_to
from pgquorum_tap.metrics import ROOT, Metrics, await_metrics
from pgquorum_tap.ports import free_ports
from pgquorum_tap.sites import Sites
from pgquorum_tap.web import request

RULES = ROOT / "deploy/prometheus/pgquorum-rules.yml"
DASHBOARD = ROOT / "deploy/grafana/dashboard.json"
REFERENCE = ROOT / "docs/reference/metrics.md"
FEATURES = ("pgquorum_multimaster_", "pgquorum_fusion_")
# backup/001_backup_and_restore, instances/001_statements, regions/001_stretched, router/004_reads and sharding/ look at these.
ELSEWHERE = ("pgquorum_backup_", "pgquorum_cache_fusion_", "pgquorum_regions_", "pgquorum_router_", "pgquorum_sharding_")


def three_nodes(test):
    return test.cluster(settings={"archive_mode": "on", "archive_command": "true"})


def await_named_metrics(node, of_features):
    """Every metric that the rules and the dashboard name has a sample."""
    named = set(re.findall(r"pgquorum_\w+", " ".join(re.findall("expr: .*", RULES.read_text())) + DASHBOARD.read_text()))
    named = {name for name in named if name.startswith(FEATURES) == of_features and not name.startswith(ELSEWHERE)}
    assert len(named) > 10, named

    def all_exposed(metrics):
        missing = named - {sample.name for sample in metrics.samples}
        assert not missing, missing
        return True
    return await_metrics(node, all_exposed, "it has all metrics of the rules and the dashboard", 120)


def the_reference_lists_every_metric(test, cluster):
    """PGQUORUM_UPDATE=1 writes the table anew."""
    metrics = await_metrics(cluster.nodes["node1"], lambda m: m.samples, "it has metrics")
    assert len({name for name, _, _ in metrics.declared}) == len(metrics.declared) == metrics.text.count("# HELP ")
    table = "".join(f"| `{name}` | {kind} | {text} |\n" for name, kind, text in sorted(metrics.declared))
    page = REFERENCE.read_text()
    wanted = page[:page.index("| `pgquorum_")] + table
    if os.environ.get("PGQUORUM_UPDATE"):
        REFERENCE.write_text(wanted)
    else:
        assert page == wanted, f"run this test with PGQUORUM_UPDATE=1: {set(page.splitlines()) ^ set(wanted.splitlines())}"


def rules_and_dashboard_name_what_is_exposed(test, cluster):
    cluster.sql("CREATE TABLE t (i integer); SELECT pg_switch_wal()")
    await_named_metrics(cluster.nodes[cluster.standbys()[0]], of_features=False)
    panels = {panel["title"]: panel for panel in json.loads(DASHBOARD.read_text())["panels"]}
    for title, kind, metric in (("HA Status", "stat", "ha_is_master"), ("Replica Count", "gauge", "ha_replicas_total"),
                                ("Failover Events", "stat", "ha_state_transitions_total"),
                                ("Request Distribution", "timeseries", "http_requests_total")):
        assert panels[title]["type"] == kind and f"pgquorum_{metric}" in panels[title]["targets"][0]["expr"], title


def a_healthy_cluster(test, cluster):
    primary = cluster.await_primary()
    for name, node in cluster.nodes.items():
        wanted = {"ha_is_master": name == primary, "write_gate_open": name == primary, "cluster_has_quorum": 1,
                  "cluster_quorum_members": 3, "cluster_quorum_required": 2, "cluster_nodes": 3, "cluster_healthy_nodes": 3,
                  "cluster_failed_nodes": 0, "ha_replicas_total": 2, "ha_replicas_expected": 2, "replication_lag_seconds": 0}
        metrics = await_metrics(node, lambda m, wanted=wanted: {key: m.value(key) for key in wanted} == wanted
                                and len(m.values("ha_heartbeat_duration_seconds")) == 2, wanted)
        assert {sample.labels["node"] for sample in metrics.samples} == {name}
        assert metrics.values("ha_state_transitions_total") == [0, 0]
        assert abs(metrics.value("ha_last_heartbeat") - time.time()) < 60
        assert metrics.value("raft_commit_index") > 0 and metrics.value("raft_sync_duration_seconds_count") > 0
    before = sum(metrics.values("http_requests_total", path="/liveness"))
    request(node, "/liveness")
    assert sum(Metrics(node).values("http_requests_total", path="/liveness")) == before + 1


def each_statement_counts_once(test, cluster):
    standby = cluster.standbys()[0]
    node = cluster.nodes[standby]
    with contextlib.closing(cluster.connect(standby)) as connection:
        cursor = connection.cursor()
        before = Metrics(node)
        statements = ("SELECT pg_sleep(0.1)", "DO $$BEGIN FOR i IN 1..50 LOOP PERFORM FROM pg_am; END LOOP; END$$",
                      "BEGIN", "SELECT 1", "SHOW work_mem", "COMMIT")
        for statement in statements:
            cursor.execute(statement)
        after = Metrics(node)
    count, seconds = (after.value(f"query_duration_seconds_{what}") - before.value(f"query_duration_seconds_{what}")
                      for what in ("count", "sum"))
    assert count == len(statements) and seconds >= 0.1, (count, seconds)


def a_scrape_answers_while_the_worker_hangs(test, cluster):
    standby = cluster.standbys()[0]
    cluster.signal_processes(standby, "pgquorum consensus", signal.SIGSTOP)
    try:
        metrics = await_metrics(cluster.nodes[standby], lambda m: m.value("consensus_worker_up") == 0, "its worker is down")
        assert metrics.value("cluster_has_quorum") == metrics.value("cluster_quorum_members") == 0
        assert metrics.values("node_health_score") == metrics.values("replication_lag_seconds") == []
    finally:
        cluster.signal_processes(standby, "pgquorum consensus", signal.SIGCONT)


def a_failover_shows(test, cluster):
    cluster.await_healthy()
    old = cluster.await_primary()
    errors = {name: Metrics(cluster.nodes[name]).value("ha_heartbeat_errors_total", peer=old) for name in cluster.standbys()}
    cluster.kill(old)
    new = cluster.await_primary(other_than=old)
    metrics = await_metrics(cluster.nodes[new], lambda m: m.value("ha_is_master") == m.value("ha_replicas_total") == 1
                            and m.value("ha_state_transitions_total", from_state="standby", to_state="primary") == 1
                            and m.value("member_status", member=old, status="failed") == 1, "it has taken over")
    assert metrics.value("cluster_quorum_members") == 2 and metrics.value("cluster_failed_nodes") == 1
    assert metrics.value("ha_heartbeat_errors_total", peer=old) > errors[new]
    assert abs(metrics.value("ha_last_failover_timestamp_seconds") - time.time()) < 120


def multimaster_and_fusion(test, _):
    sites = test.cluster(kind=Sites)
    node = sites.nodes["node1"]._replace(http_port=free_ports(1))
    storage = sites.directory / "storage"
    storage.mkdir()
    os.chown(storage, node.data.stat().st_uid, -1)
    sites.stop("node1")
    with open(node.data / "postgresql.conf", "a", encoding="utf-8") as conf:
        conf.write(f"pgquorum.http_port = {node.http_port}\npgquorum.fusion_storage = '{storage}'\n")
    sites.start("node1")
    sites.group()
    sites.replicate("CREATE TABLE t (i integer PRIMARY KEY, v text)", "t")
    sites.cut()
    sites.at("node1", "INSERT INTO t VALUES (1, 'here')")
    sites.at("node2", "INSERT INTO t VALUES (1, 'there'), (2, 'there')")
    sites.heal()
    sites.settle("t")
    sites.at("node1", "INSERT INTO t VALUES (3, 'here')")

    stats = ("SET ROLE pgquorum_monitor; "
             "SELECT total_ops, conflicts_detected, conflicts_resolved, quorum_writes FROM system.multimaster_stats")
    wait_for(lambda: sites.at("node1", stats) == [(2, 1, 1, 0)], "the view has counted the conflict")
    names = ("ops", "conflicts_detected", "conflicts_resolved", "quorum_writes")
    await_metrics(node, lambda m: [m.value(f"multimaster_{name}_total", database="postgres") for name in names] == [2, 1, 1, 0],
                  "it has counted the conflict", 120)
    metrics = await_named_metrics(node, of_features=True)
    assert metrics.values("ha_is_master") == [], "sites that are no members would add up to a split brain"
    usage = dict(sites.at("node1", "SET ROLE pgquorum_monitor; SELECT component, used_entries FROM system.memory_usage "
                                   "WHERE used_percent IS NOT NULL"))
    assert usage["multimaster_applied_positions"] == usage["multimaster_conflicts"] == 1, usage
    assert {"multimaster_spool", "fusion_cache", "fusion_redo"} <= set(usage), usage

    sites.at("node1", "CREATE DATABASE other")
    with contextlib.closing(connect_to(sites, "other")) as other:
        other.cursor().execute("CREATE EXTENSION pgquorum")
        other.cursor().execute("CREATE TABLE f (i integer) USING fusion; INSERT INTO f VALUES (1); TABLE f")
    records = metrics.value("fusion_redo_records_total")
    await_metrics(node, lambda m: m.value("fusion_redo_records_total") > records, "it has written redo")


main(the_reference_lists_every_metric, rules_and_dashboard_name_what_is_exposed, a_healthy_cluster, each_statement_counts_once,
     a_scrape_answers_while_the_worker_hangs, a_failover_shows, multimaster_and_fusion, shared=three_nodes)
