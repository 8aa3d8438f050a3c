#!/usr/bin/python3
"""Two regions and a witness: set-up, switchover, reads, and the loss of nodes and regions."""
import concurrent.futures
import contextlib
import json

from pgquorum_tap import Checker, WriteLoad, main, wait_for
from pgquorum_tap.cluster import NOT_YET, pgquorum
from pgquorum_tap.metrics import await_metrics
from pgquorum_tap.operating import await_promotable, await_rows, call, refused, staffed
from pgquorum_tap.regions import (REGIONS, await_home, await_voters, configure, kill_region, region_of, sides, start_region,
                                  stretch)
from pgquorum_tap.routing import Routed
from pgquorum_tap.runbook import Runbook
from pgquorum_tap.topology import refused as refused_sql


def five_nodes(test):
    cluster = staffed(test, kind=Routed, nodes=5, witness=True)
    cluster.sql("CREATE ROLE dba LOGIN IN ROLE pgquorum_admin; CREATE TABLE t (n int)")
    cluster.await_caught_up()
    refused("RX100", "multi_region", cluster, "ops", "node2", "failover_region('us-east')")
    return stretch(cluster)


def the_regions_are_shown(_, cluster):
    home, other = sides(cluster)

    def status():
        return json.loads(pgquorum("geo-replication-status", "--json", "--url", cluster.node_url("node3")).stdout)
    wait_for(lambda: any(row["region"] == other and row["lag_ms"] is not None for row in status()), "the lag is shown")
    shown = status()
    assert {row["region"]: (row["role"], row["votes"]) for row in shown} == {
        home: ("primary", 2), other: ("standby", 2), "central": ("witness", 1)}
    assert [(row["region"], row["priority"]) for row in shown if row["is_local"]] == [("us-east", 2)]
    for key, value in {"local_dc": other, "geo_replication.mode": "standby", "primary_region": home, "dr_region": other}.items():
        await_rows(cluster, f"SHOW {key}", [(value,)], REGIONS[other][0])
    await_rows(cluster, "SELECT status FROM system.dr_objectives WHERE objective = 'rpo'", [("met",)])
    await_metrics(cluster.nodes["node1"], lambda m: m.value("regions_failing") == 0 and 0 < m.value("regions_lag_seconds") < 5,
                  "the regions have their metrics")
    await_rows(cluster, "SELECT count(value) FROM system.alert_values WHERE name ~ '^regions'", [(2,)])


def mistakes_change_nothing(_, cluster):
    before = cluster.sql("SELECT region, nodes FROM system.regions")
    for sqlstate, text, user, function in (
            ("42501", "permission", "ops", "add_region('x', '{node1}')"),
            ("42501", "permission", "app", "failover_region('us-east')"),
            ("42710", "already exists", "dba", "add_region('us-east', '{node3}')"),
            ("42710", "is in region", "dba", "add_region('x', '{node3}')"),
            ("22023", "no member", "dba", "alter_region('us-east', '{node3,NULL}')"),
            ("22023", "at least one", "dba", "alter_region('us-east', '{}')"),
            ("22023", "region name", "dba", "add_region('a,b', '{node3}')"),
            ("2BP01", "region_failover_priority", "dba", "drop_region('us-east')"),
            ("42704", "does not exist", "ops", "failover_region('mars')"),
            ("RX100", "can be the primary", "ops", "failover_region('central')")):
        refused(sqlstate, text, cluster, user, "node3", function)
    refused_sql(cluster, "42704", "ALTER SYSTEM SET region_failover_priority = 'us-west, mars'")
    assert cluster.sql("SELECT region, nodes FROM system.regions") == before
    call(cluster, "dba", "node3", "drop_region('central')")
    await_rows(cluster, "SELECT nodes, problem FROM system.regions WHERE region IS NULL",
               [(["node5"], "not assigned to a region")])
    call(cluster, "dba", "node3", "add_region('central', '{node5}')")
    for clause, rows in (("RESET cluster.regions.central", []), ("SET cluster.regions.central = 'node5'", [(["node5"],)])):
        cluster.sql(f"ALTER SYSTEM {clause}")
        await_rows(cluster, "SELECT nodes FROM system.regions WHERE region = 'central'", rows)


def reads_stay_in_the_routers_region(_, cluster):
    def readers(node):
        with contextlib.closing(cluster.routed(node, read=True)) as connection:
            cursor = connection.cursor()
            for _ in range(12):
                cursor.execute("SELECT current_setting('port')")
                yield region_of(cluster.node_of_port(cursor.fetchone()[0]))
    for region, nodes in REGIONS.items():
        wait_for(lambda: set(readers(nodes[0])) == {region}, f"reads stay in {region}")


def an_operator_switches_regions_without_loss(_, cluster):
    other = sides(cluster)[1]
    with WriteLoad(cluster) as load:
        load.await_acknowledged(20)
        assert call(cluster, "ops", REGIONS[other][1], f"failover_region('{other}')") in REGIONS[other]
        await_home(cluster, other)
    Checker(cluster, load).check()
    status = "SELECT status FROM system.dr_objectives WHERE (objective, scenario) = ('rto', 'region')"
    for settings, expected in (({"rto_target": 0}, "missed"), ({"rto_max": 0}, "violated"),
                               ({"rto_target": "5min", "rto_max": "10min"}, "met")):
        configure(cluster, **settings)
        await_rows(cluster, status, [(expected,)])
        await_rows(cluster, "SELECT value <> '0' FROM system.alert_values WHERE name ~ '^dr'", [(expected != "met",)])
    wait_for(lambda: "between regions was tried" in pgquorum("doctor", "--json", "--url", cluster.url(), check=False).stdout,
             "doctor knows of the rehearsal")


def a_failover_stays_in_the_region(_, cluster):
    old = cluster.await_primary()
    with WriteLoad(cluster) as load:
        load.await_acknowledged(20)
        cluster.kill(old)
        assert region_of(cluster.await_primary(other_than=old)) == region_of(old)
        cluster.start(old)
        await_home(cluster, region_of(old))
    Checker(cluster, load).check()


def a_forced_promotion_states_and_lists_its_loss(_, cluster):
    (home, other), old = sides(cluster), cluster.await_primary()
    cluster.sql("INSERT INTO t VALUES (1)")
    cluster.await_caught_up()
    for node in REGIONS[other]:
        cluster.stop(node)
    lost = [cluster.sql("INSERT INTO t VALUES (2) RETURNING xmin")[0] for _ in range(3)]
    await_rows(cluster, "SELECT region, problem FROM system.regions WHERE problem <> ''", [(other, "no node answers")])
    kill_region(cluster, home)
    for node in REGIONS[other]:
        cluster.start(node)
    survivor = REGIONS[other][0]
    wait_for(lambda: "accept_loss" in pgquorum("dr", "promote", "--url", cluster.node_url(survivor), check=False).stderr,
             "only the loss stands in the way")
    with Runbook("runbooks/lost-region.md", cluster, "Decide", "Take over", "Return",
                 replace={"us-west": home, "node1": old}) as book:
        assert "no node answers" in book.run("Decide", survivor, PGUSER="dba")
        assert "not known which commits" in book.next("Take over")(survivor, PGUSER="dba").stderr
        cluster.sql("INSERT INTO t VALUES (3)")
        start_region(cluster, home)
        await_home(cluster, other)
        assert lost[0][0] in book.run("Return", survivor, PGUSER="dba")
        book.run("Return", survivor, PGUSER="dba")
    await_home(cluster, home)
    assert cluster.sql("SELECT n FROM t ORDER BY 1") == [(1,), (3,)]
    for node in REGIONS[home]:
        # Autovacuum commits too.
        assert set(lost) <= set(cluster.sql("SELECT xid FROM system.lost_transactions WHERE committed_at < now()", node=node))
        assert cluster.sql("SET ROLE ops; SELECT status, measured > '0' FROM system.dr_measurements WHERE objective = 'rpo' "
                           "ORDER BY epoch DESC LIMIT 1", node=node) == [("met", True)]
    times = cluster.sql("SELECT measured, measured_at FROM system.dr_measurements WHERE scenario = 'region' ORDER BY epoch")
    latest = cluster.sql("SELECT measured, measured_at FROM system.dr_objectives WHERE (objective, scenario) = ('rto', 'region')")
    assert len(times) >= 2 and times[-1:] == latest, (times, latest)


def synchronous_regions_lose_nothing(_, cluster):
    home, other = sides(cluster)
    for value, mode in (("synchronous", "sync"), ("asynchronous", "async")):
        configure(cluster, **{"geo_replication.replication_mode": value})
        assert cluster.value("SHOW inter_region_replication") == mode
    configure(cluster, **{"standby.replication_mode": "Synchronous"}, dead_voter_timeout=1000)
    assert cluster.value("SHOW geo_replication.replication_mode") == "sync"
    await_voters(cluster, [cluster.await_primary(), *REGIONS[other]])
    await_rows(cluster, "SELECT region FROM system.regions WHERE synchronous", [(other,)])
    kill_region(cluster, other)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        try:
            commit = pool.submit(cluster.sql, "INSERT INTO t VALUES (4)")
            await_rows(cluster, "SELECT count(*) > 0 FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query ~ '^INSERT' "
                                "AND now() > query_start + '3 s'", [(True,)])
        finally:
            configure(cluster, replication_mode="semi_sync")
        commit.result()
    await_rows(cluster, "SELECT problem FROM system.regions WHERE role = 'primary'",
               [("commits do not wait for another region",)])
    start_region(cluster, other)
    configure(cluster, dead_voter_timeout=10000)
    await_voters(cluster, [cluster.await_primary(), *REGIONS[other]])
    await_promotable(cluster)
    with WriteLoad(cluster) as load:
        load.await_acknowledged(20)
        kill_region(cluster, home)
        wait_for(lambda: cluster.primary() in REGIONS[other], "the other region has taken over", errors=NOT_YET)
        start_region(cluster, home)
    Checker(cluster, load).check()


main(the_regions_are_shown, mistakes_change_nothing, reads_stay_in_the_routers_region, an_operator_switches_regions_without_loss,
     a_failover_stays_in_the_region, a_forced_promotion_states_and_lists_its_loss, synchronous_regions_lose_nothing,
     shared=five_nodes)
