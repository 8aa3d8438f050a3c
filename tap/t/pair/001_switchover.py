#!/usr/bin/python3
"""A pair of clusters with three nodes each: following, and switchovers that lose nothing."""
import contextlib
import json
import signal
import time

import psycopg2

from pgquorum_tap import Checker, WriteLoad, main, wait_for
from pgquorum_tap.archive import Archive, write_segment
from pgquorum_tap.cluster import pgquorum
from pgquorum_tap.operating import await_rows, call, refused, staffed
from pgquorum_tap.pair import dr, paired
from pgquorum_tap.web import await_status, request


def two_clusters(test):
    archive = Archive(test)
    west = staffed(test, settings=archive.settings() | {"max_connections": 50})
    west.sql("CREATE ROLE admin LOGIN IN ROLE pgquorum_admin; CREATE ROLE monitor LOGIN IN ROLE pgquorum_monitor")
    return (*paired(test, first=west), archive)


def both_clusters_show_the_pair(_, shared):
    _, west, east, _ = shared
    for side, role in ((west, "primary"), (east, "standby")):
        await_rows(side, "SELECT problem, lag_ms < 5000, lag_bytes FROM system.dr_status", [(None, True, 0)], "node2")
        assert json.loads(pgquorum("geo-replication-status", "--json", "--url", side.node_url("node2")).stdout)[0]["role"] == role
        wait_for(lambda s=side: pgquorum("cluster", "status", "--url", s.node_url("node2"), check=False).returncode == 0,
                 "healthy")
        assert side.value("SELECT status FROM system.dr_objectives WHERE (objective, scenario) = ('rpo', 'cluster')",
                          node="node2") == "met"
        shown = {"geo_replication.mode": role, "primary_region": "sandbox", "dr_region": "standby", "standby_name": "standby"}
        for key, owner, kind in (("primary_address", west, "node"), ("standby_address", east, "node"),
                                 ("primary_endpoint", west, "raft"), ("dr_endpoint", east, "raft")):
            shown[key] = ",".join(owner.value(f"SHOW {kind}_address", node=node) for node in owner.nodes)
        for key, value in shown.items():
            await_rows(side, f"SHOW {key}", [(value,)], "node2")
    assert west.sql("SELECT DISTINCT sync_state FROM pg_stat_replication WHERE application_name LIKE 'standby/%'") == [("async",)]


def senders_are_kept_for_the_other_cluster_too(_, shared):
    west = shared[1]
    primary, away = west.await_primary(), west.standbys()[0]
    west.stop(away)
    with contextlib.ExitStack() as held:
        def refusal():
            try:
                held.callback(west.admin(primary, replication="database").close)
            except psycopg2.OperationalError as error:
                return "the other data nodes need 5" in str(error)
            return False
        wait_for(refusal, "a consumer is refused for the sake of five nodes")
        west.start(away)
        west.await_healthy()


def the_standby_cluster_has_a_leader_for_patronis_clients(_, shared):
    _, west, east, _ = shared
    await_status(east.nodes["node1"], "/standby-leader", 200)
    await_status(east.nodes["node2"], "/standby-leader", 503)
    await_status(west.nodes["node1"], "/standby-leader", 503)
    wait_for(lambda: [(m["role"], m["state"], type(m["lag"])) for m in request(east.nodes["node3"], "/cluster").json()["members"]]
             == [(role, "streaming", int) for role in ("standby_leader", "replica", "replica")], "the members are shown")


def every_view_answers_on_the_standby_cluster(_, shared):
    east = shared[2]
    started = east.value("SELECT boot_id FROM system.cluster_members WHERE is_self", node="node1")
    for (view,) in east.sql("SELECT viewname FROM pg_views WHERE schemaname = 'system'", node="node1"):
        east.sql(f"TABLE system.{view}", node="node1")
    assert east.value("SELECT boot_id FROM system.cluster_members WHERE is_self", node="node1") == started


def wrong_orders_change_nothing(_, shared):
    pair, west, east, _ = shared
    refused("42501", "permission denied", east, "ops", "node1", "dr_promote(true)")
    refused("42501", "permission denied", east, "monitor", "node1", "dr_switchover()")
    refused("22023", "not the standby cluster", west, "ops", "node1", "dr_switchover()")
    refused("22023", "not the standby cluster", east, "ops", "node1", "dr_switchover('nowhere')")
    refused("RX100", "not the primary cluster", east, "admin", "node1", "force_failover('node2', true)")
    refused("RX100", "It answered", east, "admin", "node1", "dr_promote(true, unreachable_for => '35 s')")
    refused("22023", "3 seconds", east, "admin", "node1", "dr_promote(true, unreachable_for => '1 s')")
    refused("55000", "paired with", west, "admin", "node1", "dr_token()")
    refused("55000", "not deposed", east, "admin", "node1", "dr_reinstate()")
    refused("55000", "does not wait", west, "admin", "node1", "dr_resume(true)")
    refused("55000", "only the primary cluster", east, "admin", "node1", "dr_detach()")
    assert "would switch over" in dr(east, "node1", "promote", "--force", "--dry-run").stdout
    for node in ("node1", "node2"):
        east.sql("SELECT pg_wal_replay_pause()", node=node)
    for node in east.nodes:
        await_rows(east, "SELECT count(*) FROM system.cluster_health WHERE reason = 'replay is paused'", [(2,)], node)
    refused("RX100", "needs 2 healthy voters", west, "ops", "node2", "dr_switchover('standby')")
    for node in ("node1", "node2"):
        east.sql("SELECT pg_wal_replay_resume()", node=node)
    pair.await_roles("sandbox")
    assert pair.value("SELECT term FROM system.dr_status") == 1


def wal_that_a_failover_takes_back_stays_at_home(_, shared):
    pair, west, east, _ = shared
    old = west.await_primary()
    west.sql("CREATE TABLE notes (note text)")
    pair.await_caught_up()
    for node in west.standbys():
        west.signal_processes(node, "walreceiver", signal.SIGSTOP)
    west.sql("SET synchronous_commit = local; INSERT INTO notes VALUES ('unconfirmed')")
    await_rows(west, "SELECT count(*) FROM pg_stat_activity WHERE application_name LIKE 'standby/%' AND wait_event = 'Extension'",
               [(3,)], old)
    assert [east.sql("TABLE notes", node=node) for node in east.nodes] == [[]] * 3
    west.kill(old)
    for node in set(west.nodes) - {old}:
        west.signal_processes(node, "walreceiver", signal.SIGKILL)
    west.await_primary(other_than=old)
    west.start(old)
    pair.await_roles("sandbox")
    assert not any("rewinding" in east.log_since(node) for node in east.nodes)


def switchovers_lose_nothing(test, shared):
    pair, west, east, archive = shared
    with WriteLoad(pair) as load:
        load.await_acknowledged(10)
        archive.fail()
        left_behind = write_segment(pair)
        await_rows(east, "SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'pgquorum__archive'", [(1,)], "node1")
        began = time.monotonic()
        assert call(east, "ops", "node2", "dr_switchover()").startswith("standby/")
        archive.mend()
        pair.await_roles("standby")
        archive.await_files(left_behind, write_segment(pair))
        load.await_acknowledged(10, time.monotonic())
        test.note(f"outage {load.outage(began).milliseconds:.0f} ms")
        assert load.overlap_ms() == 0
        for node in pair.nodes.values():
            await_status(node, "/primary", 200 if node.id == pair.await_primary() else 503)
        pair.switch_over("sandbox", node=pair.await_primary())
        load.await_acknowledged(10, time.monotonic())
    Checker(pair, load).check()
    archive.await_files(write_segment(pair))
    archive.assert_one_history()
    assert west.value("SELECT status FROM system.dr_objectives WHERE (objective, scenario) = ('rto', 'cluster')") == "met"


def the_standby_cluster_restarts_node_by_node(_, shared):
    pair, _, east, _ = shared
    assert "1 restarted" in pgquorum("cluster", "restart", "node3", "--url", east.node_url("node1")).stdout
    pair.await_roles("sandbox")


main(both_clusters_show_the_pair, the_standby_cluster_has_a_leader_for_patronis_clients,
     senders_are_kept_for_the_other_cluster_too, every_view_answers_on_the_standby_cluster, wrong_orders_change_nothing,
     wal_that_a_failover_takes_back_stays_at_home, switchovers_lose_nothing, the_standby_cluster_restarts_node_by_node,
     shared=two_clusters)
