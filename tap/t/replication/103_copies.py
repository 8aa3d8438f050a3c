#!/usr/bin/python3
"""A copy of a site changes no live site and takes no stream. A site that is started from older files is not followed."""
import shutil

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import bindir, run
from pgquorum_tap.migrations import OwnedSchema
from pgquorum_tap.ports import free_ports
from pgquorum_tap.sharding import AdminSession
from pgquorum_tap.sites import GROUP, SETTINGS, Door, Sites

LEAVE = f"SELECT system.leave_replication_group('{GROUP}', force => %s)"
REMOVE = f"SELECT system.remove_replication_site('{GROUP}', 1, force => true)"
STATE = "SELECT state FROM system.replication_peers"


def two_sites(test):
    sites = test.cluster(OwnedSchema).ready()
    sites.migrate("node1", "CREATE TABLE t (id int PRIMARY KEY, v int); CREATE INDEX by_v ON t (v)")
    return sites


def is_refused_until_it_leaves(sites, copy):
    for statement in ("DROP INDEX CONCURRENTLY by_v", "DROP TABLE t", f"SELECT system.set_write_quorum('{GROUP}', 2)"):
        assert "as a copy of site 2" in copy.fails(statement, "55000").message_primary
    copy(LEAVE % "true")
    copy("DROP TABLE t")
    assert sites.value("SELECT to_regclass('by_v') IS NOT NULL", node="node1")
    sites.settle("t")


def a_base_backup_is_inert(test):
    sites = two_sites(test)
    sites.copy("node2", lambda data: (data / "standby.signal").unlink())
    sites.stop("node2")
    sites.at("node1", "INSERT INTO t VALUES (1)")
    sites.await_value("standby", "SELECT bool_or(message ~ 'as a copy of site 2') FROM system.replication_alerts", True)
    sites.refused("standby", "DROP TABLE t", "08006", "as a copy of site 2")
    assert sites.at("standby", "TABLE t") == []
    sites.doors["node2"].shut()  # the original is known without a connection back
    sites.start("node2")
    sites.await_value("node2", "SELECT count(*) FROM t", 1)
    sites.heal()
    is_refused_until_it_leaves(sites, AdminSession(sites, "standby"))


def a_database_from_its_template_is_inert(test):
    sites = two_sites(test)
    for databases in ("", "postgres"):  # the workers would keep it from being a template
        sites.at("node2", f"ALTER SYSTEM SET pgquorum.replication_databases = '{databases}'")
        sites.stop("node2")
        sites.start("node2")
        if not databases:
            sites.at("node2", "CREATE DATABASE copied TEMPLATE postgres")
    is_refused_until_it_leaves(sites, AdminSession(sites, "node2", dbname="copied"))


def a_copy_replaces_a_running_site_only_by_force(test):
    sites = two_sites(test)
    sites.copy("node2")
    sites.refused("standby", REMOVE, "25006", "this server is a standby")
    sites.at("standby", "SELECT pg_promote()")
    change = f"SELECT system.set_site_conninfo('{GROUP}', 2, '{sites.name_standby('copy')}'%s)"
    sites.refused("node1", change % "", "55000", "The original still answers")
    sites.at("node1", change % ", force => true")
    sites.await_value("node2", "SELECT last_error ~ 'as a copy of site 2' FROM system.replication_peers", True)
    sites.at("node1", "INSERT INTO t VALUES (1)")
    sites.await_value("copy", "SELECT count(*) FROM t", 1)
    assert sites.at("node2", "TABLE t") == []


def a_site_that_went_back_is_not_followed(test):
    """Its WAL passes the former end, and it restarts once more, before the other site hears of it."""
    sites = two_sites(test)
    data = sites.nodes["node2"].data
    sites.stop("node2")
    run("cp", "-a", data, data.with_name("old"))
    sites.start("node2")
    sites.at("node2", "INSERT INTO t VALUES (1)")
    sites.settle("t")
    sites.doors["node2"].shut()
    sites.stop("node2")
    shutil.rmtree(data)
    data.with_name("old").rename(data)
    sites.start("node2")
    sites.at("node2", "SELECT pg_switch_wal(); INSERT INTO t VALUES (2)")
    sites.stop("node2")
    sites.start("node2")
    sites.heal()
    sites.await_value("node1", STATE, "diverged")
    assert sites.at("node1", "SELECT id FROM t") == [(1,)]


def a_snapshot_of_a_running_site_is_not_followed(test):
    """Its WAL passes the former end before anything of pgquorum runs."""
    sites = two_sites(test)
    data = sites.nodes["node2"].data
    run(bindir() / "pg_basebackup", "-D", data.with_name("old"), "-d", sites.node_url("node2"), "-c", "fast", "--no-sync")
    run("chown", "-R", "--reference", data, data.with_name("old"))
    sites.at("node2", "INSERT INTO t VALUES (1)")
    sites.settle("t")
    sites.cut()
    sites.stop("node2")
    shutil.rmtree(data)
    data.with_name("old").rename(data)
    with open(data / "postgresql.auto.conf", "a", encoding="utf-8") as conf:
        conf.write("pgquorum.replication_databases = ''\n")
    sites.start("node2")
    for _ in range(3):
        sites.at("node2", "SELECT pg_logical_emit_message(false, '', ''), pg_switch_wal()")
    sites.heal()
    sites.await_value("node1", STATE, "diverged")


def a_clone_of_a_cluster_is_a_copy(test):
    """It has the cluster's state directory too, and is not at the site's address."""
    alone = test.cluster(Sites, nodes=1)
    cluster = test.cluster(nodes=1, settings={key: value for key, value in SETTINGS.items()
                                              if key not in ("shared_preload_libraries", "fsync")})
    name = cluster.await_primary()
    node = cluster.nodes[name]
    door = alone.doors["cluster"] = Door(free_ports(1), node.port)
    alone.sql(f"SELECT system.create_replication_group('{GROUP}')")
    cluster.sql("CREATE EXTENSION IF NOT EXISTS pgquorum")
    cluster.sql("SELECT system.join_replication_group(%s, %s, %s)",
                (GROUP, alone.address("node1"), f"host=127.0.0.1 port={door.port} user={cluster.account} dbname=postgres"))
    alone.await_value("node1", STATE, "streaming")
    door.shut()
    cluster.stop(name)
    run("cp", "-a", node.data.rename(node.data.with_name("original")), node.data)
    cluster.start(name)
    cluster.await_primary()
    wait_for(lambda: cluster.value("SELECT last_error ~ 'as a copy of site 2' FROM system.replication_peers"), "it is refused")


main(a_base_backup_is_inert, a_database_from_its_template_is_inert, a_copy_replaces_a_running_site_only_by_force,
     a_site_that_went_back_is_not_followed, a_snapshot_of_a_running_site_is_not_followed, a_clone_of_a_cluster_is_a_copy)
