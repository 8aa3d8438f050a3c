#!/usr/bin/python3
"""One node goes through pgquorum cluster upgrade with a router, backups, several databases and a subscriber."""
import pathlib
import types

from pgquorum_tap import main, wait_for
from pgquorum_tap.backup import copy_url, require_pgbackrest
from pgquorum_tap.cluster import NOT_YET, pgquorum
from pgquorum_tap.databases import ORDERS, OWNER, Databases, create_owner, sql
from pgquorum_tap.machine import ACCOUNT, Machine, as_account
from pgquorum_tap.ports import free_ports
from pgquorum_tap.stock import StockCluster
from pgquorum_tap.upgrade import newer_installation, using

NEW_BINDIR = pathlib.Path(newer_installation()["PGQUORUM_BINDIR"])
SUBSCRIBE = "CREATE SUBSCRIPTION feed CONNECTION '{}' PUBLICATION p"


def back_up(node):
    """Returns the stanza."""
    stanza = node.sql(f"SELECT system.configure_backup('{node.home}/repository')")
    node.await_value("SELECT status || pending_jobs FROM system.backup_status", "ok0")
    return stanza


def upgraded_node(test):
    require_pgbackrest()
    node, router_port = Machine(test), free_ports(1)
    node.init("--set", f"pgquorum.router_port={router_port}", "--set", "wal_level=logical",
              "--hba", "host all all samehost trust")
    node.start()
    url, routed = (f"postgresql://{ACCOUNT}@127.0.0.1:{port}/postgres" for port in (node.port, router_port))
    create_owner(url)
    shop = Databases(url).copy(url)
    plain = Databases(url, "plain").drop_extension(url)
    subscriber = test.cluster(StockCluster, nodes=1).url()
    sql(url, "plain", "CREATE PUBLICATION p FOR ALL TABLES")
    sql(subscriber, "postgres", "CREATE TABLE orders (id int PRIMARY KEY)", SUBSCRIBE.format(f"{url}?dbname=plain"))
    wait_for(lambda: len(sql(subscriber, "postgres", ORDERS)) == len(plain.rows["plain"]), "the subscriber has the rows")
    sql(subscriber, "postgres", "DROP SUBSCRIPTION feed")
    wait_for(lambda: sql(routed, "shop", ORDERS, user=OWNER), "the router serves", errors=NOT_YET)
    node.sql("ALTER SYSTEM SET pgquorum.backup_verification = off", "ALTER SYSTEM SET pgquorum.backup_compression_level = 1")
    stanza, old_rows = back_up(node), sql(url, "shop", ORDERS)
    new = node.home / "new"
    test.on_end(lambda: as_account(NEW_BINDIR / "pg_ctl", "-D", new, "stop", "-m", "immediate", check=False))
    pgquorum("cluster", "upgrade", "--data", node.data, "--new-data", new, "--bindir", NEW_BINDIR, timeout=400)
    node.await_value("SELECT gate_open FROM system.write_gate", "t")
    return types.SimpleNamespace(node=node, new=new, url=url, routed=routed, shop=shop, plain=plain, subscriber=subscriber,
                                 stanza=stanza, old_rows=old_rows)


def databases_and_their_copies_are_kept(_, upgraded):
    with using(newer_installation()):
        for databases in (upgraded.shop, upgraded.plain):
            databases.copy(upgraded.url)


def the_router_serves_at_its_port(_, upgraded):
    wait_for(lambda: sql(upgraded.routed, "shop", ORDERS, user=OWNER), "the router serves", errors=NOT_YET)
    upgraded.shop.write(upgraded.routed).check(upgraded.url)


def a_publication_serves_a_new_slot(_, upgraded):
    subscribe = SUBSCRIBE.format(f"{upgraded.url}?dbname=plain")
    sql(upgraded.subscriber, "postgres", "TRUNCATE orders", subscribe)
    for _round in range(2):
        upgraded.plain.write(upgraded.url)
        wait_for(lambda: sql(upgraded.subscriber, "postgres", ORDERS) == sql(upgraded.url, "plain", ORDERS), "the rows arrive")
    sql(upgraded.subscriber, "postgres", "DROP SUBSCRIPTION feed")


def backups_of_both_versions_are_restored(_, upgraded):
    home = upgraded.node.home

    def restore(stanza):
        pgquorum("restore", "--repository", home / "repository", "--stanza", stanza, "--data", home / "restored")
        return copy_url(home / "restored", ACCOUNT)
    with using(newer_installation()):
        require_pgbackrest()
        with restore(back_up(upgraded.node)) as url:
            upgraded.shop.check(url)
    with restore(upgraded.stanza) as url:
        assert sql(url, "shop", ORDERS) == upgraded.old_rows


def the_upgraded_node_is_detached(_, upgraded):
    with using(newer_installation()):
        pgquorum("node", "stop", "--data", upgraded.new)
        pgquorum("node", "detach", "--data", upgraded.new, "--last-member")
        with copy_url(upgraded.new, ACCOUNT) as url:
            upgraded.shop.drop_extension(url).check(url)


main(databases_and_their_copies_are_kept, the_router_serves_at_its_port, a_publication_serves_a_new_slot,
     backups_of_both_versions_are_restored, the_upgraded_node_is_detached, shared=upgraded_node)
