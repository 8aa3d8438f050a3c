#!/usr/bin/python3
"""No trap fires while a cluster of instances with routers is administered, and changes its primary."""
from pgquorum_tap import main
from pgquorum_tap.instances import RoutedInstances
from pgquorum_tap.interface import MEMBER_COMMANDS
from pgquorum_tap.operating import await_promotable
from pgquorum_tap.ports import free_ports
from pgquorum_tap.traps import OWNER, SETTINGS, Traps, table

REPORTS = ("alert channels", "alert history", "alert list", "cluster drains", "cluster fences", "cluster history", "dr lost",
           "rac status", "rac-status", "stats grd", "geo-replication-status")
CALLS = """SELECT system.damaged_blocks('t'); SELECT system.repair_block('t', 0);
           SELECT system.execute('ALTER SYSTEM PREPARE FOR FAILOVER TO ''node2''');
           SELECT system.set_parameter('work_mem', '5MB'); SELECT system.reset_parameter('work_mem');
           SELECT system.force_failover(dry_run => true); SELECT system.remove_node('node3', dry_run => true);
           SELECT system.failover(dry_run => true); SELECT system.restart_node('node3', dry_run => true);
           SELECT system.grant_replication('streamer'); SELECT * FROM system.fusion_check();
           BEGIN; SELECT pg_catalog.pg_advisory_xact_lock(1); SELECT system.set_advisory_lock_value(1, 'a');
           SELECT system.advisory_lock_value(1); COMMIT"""


def use_instances(cluster, standby):
    """Through a router, whose pooled sessions the superuser opens, and at another instance."""
    statements = ("INSERT INTO shared (id) VALUES (3)", "SELECT * FROM shared_view", "DELETE FROM shared WHERE id = 3")
    standby.owner(*statements, "SET search_path = pg_catalog; SELECT /*+ PARALLEL(3) */ count(*) FROM public.large")
    session = cluster.routed("node2", user=OWNER)
    for statement in (*statements, "LISTEN news", "CREATE TEMP TABLE mine ()", "DISCARD ALL", "INSERT INTO t (id) VALUES (3)"):
        session.cursor().execute(statement)
    session.close()
    cluster.routed("node2", read=True, user=OWNER).cursor().execute("TABLE t")


def a_cluster_is_administered(test):
    with Traps(test, "cluster") as traps:
        cluster = test.cluster(RoutedInstances, settings=SETTINGS)
        primary, standby, _ = traps.watch(cluster)
        primary.plant().owner(table("t"), table("shared", "USING fusion", rule=False), "SET search_path = pg_catalog",
                              "CREATE TABLE public.large USING fusion AS SELECT generate_series(1, 100000); ANALYZE public.large")
        primary.with_look_alikes("shop")
        primary.inspect("CREATE ROLE streamer")
        cluster.await_caught_up()
        await_promotable(cluster)
        use_instances(cluster, standby)
        primary.admin(*CALLS.split(";"))
        places = {"standby": "node2", "port": free_ports(1), "later": cluster.value("SELECT (current_date + 7)::text")}
        for line in (*MEMBER_COMMANDS, *REPORTS):
            if not line.startswith("sql"):
                traps.command(line.format(**places), "--url", primary.address, codes=(0, 3))
        traps.command("config set-hba", cluster.nodes["node1"].data / "pg_hba.conf", "--url", primary.address)
        traps.command("doctor", "--url", cluster.router_url(), codes=(0, 3))
        for database in (primary, standby):
            database.read_views()
        traps.count_calls()
        traps.command("cluster restart node3", "--url", primary.address)
        await_promotable(cluster)
        traps.command("cluster failover node2", "--url", primary.address)
        cluster.await_healthy()
        await_promotable(cluster)
        cluster.await_caught_up()
        traps.count_calls()
        cluster.kill("node2")
        cluster.await_primary(other_than="node2")
        cluster.start("node2")
        cluster.await_healthy()


main(a_cluster_is_administered)
