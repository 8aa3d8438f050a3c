#!/usr/bin/python3
"""A capability that is forbidden, or whose files are not installed: errors with hints, guards, and no promotion."""
import pathlib

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import NOT_YET
from pgquorum_tap.fusion import FusionServer
from pgquorum_tap.ports import free_ports
from pgquorum_tap.routing import Routed
from pgquorum_tap.sharding import AdminSession, Session, Sharded
from pgquorum_tap.sites import Sites
from pgquorum_tap.upgrade import copy_installation, current_installation, using

SCALE_OUT = ("fusion", "replication", "replication_hooks", "crdt_types", "publication", "sharding", "sharding_hooks")
USES = {"fusion": "CREATE TABLE f (i int) USING fusion", "multimaster": "SELECT crdt.pn_counter(1)",
        "sharding": "SELECT system.add_shard_group('g', 'host=127.0.0.1 port=1', dry_run => true)"}


def restart_with(cluster, node, capabilities):
    cluster.stop(node)
    with open(cluster.nodes[node].data / "postgresql.conf", "a", encoding="utf-8") as conf:
        conf.write(f"pgquorum.capabilities = '{capabilities}'\n")
    cluster.start(node)


def is_forbidden(session, statement, capability):
    error = session.fails(statement, "55000")
    assert error.message_hint == f"Add {capability} to pgquorum.capabilities, and restart the server.", (statement, error)


def await_lack(cluster, node, capability):
    reason = f"it lacks a capability that the cluster uses: {capability}"
    wait_for(lambda: cluster.sql("SELECT status, reason FROM system.cluster_health WHERE node_id = %s", (node,))
             == [("degraded", reason)], f"{node} is reported", errors=NOT_YET)
    assert cluster.sql("SELECT * FROM system.promotability WHERE node_id = %s", (node,))[0][1:3] == (False, reason)


def the_core_works_without_the_files_and_takes_them_later(test):
    installation = copy_installation(current_installation(), test.directory())
    files = [pathlib.Path(installation["PGQUORUM_PKGLIBDIR"], f"pgquorum_{name}.so") for name in SCALE_OUT]
    for file in files:
        file.rename(file.with_suffix(".away"))
    with using(installation):
        cluster = test.cluster(Routed, nodes=2)
        views = cluster.sql("SELECT 'system.' || viewname FROM pg_views WHERE schemaname = 'system'")
        for node in cluster.members():
            session = AdminSession(cluster, node)
            assert [view for (view,) in views if session.outcome(f"TABLE {view}") == "58P01"] == []
        with cluster.routed() as routed, routed.cursor() as cursor:
            cursor.execute("CREATE TABLE t (id serial PRIMARY KEY); ALTER TABLE t ADD note text; DROP TABLE t")
        session = AdminSession(cluster, "node1")
        for capability, statement in USES.items():
            error = session.fails(statement, "58P01")
            assert f'"{capability}"' in error.message_primary and "Install" in error.message_hint
        for file in files:
            file.with_suffix(".away").rename(file)
        assert session("SELECT crdt.pn_counter(1)::bigint") == [(1,)]
        cluster.await_healthy()


def the_update_from_the_last_release_needs_no_module(test):
    cluster = test.cluster(nodes=1)
    cluster.sql("CREATE DATABASE earlier TEMPLATE template0")
    AdminSession(cluster, "node1", dbname="earlier")("CREATE EXTENSION pgquorum VERSION '0.3.0'")
    restart_with(cluster, "node1", "")
    cluster.await_healthy()
    session = AdminSession(cluster, "node1", dbname="earlier")
    session("ALTER EXTENSION pgquorum UPDATE")
    assert session("SELECT DISTINCT probin FROM pg_proc WHERE probin LIKE '%pgquorum%' ORDER BY 1") \
        == [("$libdir/pgquorum",), ("$libdir/pgquorum_flashback",)]


def the_setting_forbids_what_it_does_not_name(test):
    cluster = test.cluster(nodes=1, settings={"pgquorum.capabilities": "router"})
    session = AdminSession(cluster, "node1")
    for capability, statement in USES.items():
        is_forbidden(session, statement, capability)
    assert session("SELECT /*+ PARALLEL(4) */ count(*) FROM (VALUES (1)) v") == [(1,)]
    assert "Use all, or a list" in session.fails("ALTER SYSTEM SET pgquorum.capabilities = router, fusoin", "22023").message_hint
    cluster.await_healthy()


def a_coordinator_without_sharding_is_not_promoted(test):
    cluster = test.cluster(Sharded, nodes=3, groups=1)
    cluster.sql("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1); SELECT system.distribute_table('t', 'id', 2)")
    cluster.sql("SELECT system.set_priority('node2', 100), system.set_priority('node3', 1)")
    restart_with(cluster, "node2", "router, fusion, multimaster")
    await_lack(cluster, "node2", "sharding")
    is_forbidden(Session(cluster, "node2"), "TABLE t", "sharding")
    assert "lacks a capability" in AdminSession(cluster).fails("SELECT system.failover('node2')", "RX100").message_detail
    cluster.kill("node1")
    assert cluster.await_primary(other_than="node1") == "node3"
    cluster.await_true("SELECT count(*) = 1 FROM t")
    cluster.start("node1")
    restart_with(cluster, "node2", "all")
    cluster.await_healthy()

    group = cluster.groups["shard1"]
    restart_with(group, "node1", "")
    await_lack(group, "node1", "sharding")


def a_sole_coordinator_without_sharding_keeps_its_schema(test):
    cluster = test.cluster(Sharded, groups=1)
    cluster.sql("CREATE TYPE mood AS ENUM ('good'); CREATE TABLE t (id int, mood mood); CREATE TABLE plain (id int);"
                "SELECT system.distribute_table('t', 'id', 2)")
    restart_with(cluster, "node1", "")
    await_lack(cluster, "node1", "sharding")
    session = Session(cluster)
    session("INSERT INTO plain VALUES (1)")
    for statement in ("INSERT INTO t VALUES (1)", "ALTER TYPE mood RENAME VALUE 'good' TO 'bad'", "DROP TABLE t"):
        is_forbidden(session, statement, "sharding")


def a_member_without_the_router_is_reported(test):
    cluster = test.cluster(Routed)
    with open(cluster.nodes["node3"].data / "postgresql.conf", "a", encoding="utf-8") as conf:
        conf.write("pgquorum.router_port = 0\npgquorum.router_read_port = 0\n")
    restart_with(cluster, "node3", "")
    await_lack(cluster, "node3", "router")
    with cluster.routed(read=True) as routed, routed.cursor() as cursor:
        cursor.execute("SELECT current_setting('port')")
        assert cluster.node_of_port(cursor.fetchone()[0]) != "node3"


def a_module_that_does_not_fit_the_server_is_refused(test):
    installation = copy_installation(current_installation(), test.directory())
    program = pathlib.Path(installation["PGQUORUM_BINDIR"], "postgres")
    program.write_bytes(program.read_bytes().replace(b"Sequence values", b"Sequence states"))
    with using(installation):
        cluster = test.cluster(nodes=1)
        with open(cluster.nodes["node1"].data / "postgresql.conf", "a", encoding="utf-8") as conf:
            conf.write(f"pgquorum.router_port = {free_ports(1)}\n")
        restart_with(cluster, "node1", "all")
        await_lack(cluster, "node1", "router")
        assert "Module pgquorum_router: the server keeps sequence values in another way." in cluster.log_since("node1")
        cluster.sql("CREATE TABLE t (id serial); INSERT INTO t DEFAULT VALUES")


def a_module_that_is_cut_short_is_missing(test):
    installation = copy_installation(current_installation(), test.directory())
    with using(installation):
        cluster = test.cluster(Sharded, groups=1)
        cluster.sql("CREATE TABLE t (id int); SELECT system.distribute_table('t', 'id', 2)")
        for name in ("sharding", "sharding_hooks"):
            file = pathlib.Path(installation["PGQUORUM_PKGLIBDIR"], f"pgquorum_{name}.so")
            whole = file.read_bytes()
            cluster.stop("node1")
            file.unlink()  # The shard group keeps its own.
            file.write_bytes(whole[:len(whole) // 2])
            cluster.start("node1")
            await_lack(cluster, "node1", "sharding")
            assert "incomplete" in Session(cluster).fails("TABLE t", "58P01").message_detail


def without_a_primary_the_lack_is_still_named(test):
    cluster = test.cluster(Sharded, nodes=3, groups=1)
    cluster.sql("CREATE TABLE t (id int); SELECT system.distribute_table('t', 'id', 2)")
    for node in ("node2", "node3"):
        restart_with(cluster, node, "")
        await_lack(cluster, node, "sharding")
    cluster.kill("node1")
    reason = "SELECT reason FROM system.cluster_health WHERE node_id = 'node2'"
    wait_for(lambda: "; it lacks a capability" in cluster.value(reason, node="node2"), "the reason stays", errors=NOT_YET)
    restart_with(cluster, "node2", "all")
    assert cluster.await_primary() == "node2"


def a_site_without_its_module_does_not_diverge(test):
    sites = test.cluster(Sites, own_roles=True).group()
    sites.replicate("CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE plain (id int)", "t")
    sites.await_value("node2", "SELECT bool_and(captured) FROM system.replicated_tables", True)
    restart_with(sites, "node2", "")
    assert 'capability "multimaster" of pgquorum is not allowed' in sites.log_since("node2")
    session = AdminSession(sites, "node2")
    session("INSERT INTO plain VALUES (1); TABLE t")
    replica = "SET LOCAL session_replication_role = replica;"
    for statement in ("INSERT INTO t VALUES (1)", f"{replica} INSERT INTO t VALUES (1)", f"{replica} TRUNCATE t",
                      "ALTER TABLE t ADD note text", "ALTER TABLE t DISABLE TRIGGER ALL", "DROP TABLE t",
                      "SET LOCAL pgquorum.read_level = global; TABLE t"):
        is_forbidden(session, statement, "multimaster")
    sites.at("node1", "INSERT INTO t VALUES (2)")
    restart_with(sites, "node2", "multimaster")
    sites.await_value("node2", "SELECT array_agg(id) FROM t", [2])


def fusion_tables_outlast_a_start_without_their_module(test):
    server = test.cluster(FusionServer, own_roles=True)
    server.sql("CREATE TABLE t (id int PRIMARY KEY) USING fusion; INSERT INTO t VALUES (1); CREATE TABLE plain (id int)")
    server.sql("CREATE DATABASE other")
    restart_with(server, "node1", "")
    session = AdminSession(server, "node1")
    session("INSERT INTO plain VALUES (1)")
    for statement in ("TABLE t", "TRUNCATE t", "DROP TABLE t", "CREATE PUBLICATION everything FOR ALL TABLES",
                      "CREATE DATABASE copy", "DROP DATABASE other"):
        is_forbidden(session, statement, "fusion")
    restart_with(server, "node1", "fusion")
    assert server.sql("TABLE t") == [(1,)]


main(the_core_works_without_the_files_and_takes_them_later, the_update_from_the_last_release_needs_no_module,
     the_setting_forbids_what_it_does_not_name,
     a_coordinator_without_sharding_is_not_promoted, a_sole_coordinator_without_sharding_keeps_its_schema,
     a_member_without_the_router_is_reported, a_module_that_does_not_fit_the_server_is_refused,
     a_module_that_is_cut_short_is_missing, without_a_primary_the_lack_is_still_named,
     a_site_without_its_module_does_not_diverge, fusion_tables_outlast_a_start_without_their_module)
