#!/usr/bin/python3
"""A cluster of release 0.1.0 gets routers by the steps of docs/operate/upgrading.md."""
import pathlib
import re

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.ports import free_ports
from pgquorum_tap.upgrade import UpgradableCluster

MANUAL = pathlib.Path(__file__).parents[3] / "docs" / "operate/upgrading.md"


def add_entries(cluster, node):
    hba, ident = re.search(r"# pg_hba.conf\n(.*?)# pg_ident.conf\n(.*?)```", MANUAL.read_text(), re.S).groups()
    for setting, entries in (("hba_file", hba + "host shop app 127.0.0.0/8 scram-sha-256\n"), ("ident_file", ident)):
        path = pathlib.Path(cluster.value(f"SHOW {setting}", node=node))
        path.write_text(entries + path.read_text())


def an_ordinary_role_keeps_its_connection_through_a_failover(test):
    cluster = test.cluster(UpgradableCluster)
    cluster.sql("CREATE ROLE app LOGIN PASSWORD 'secret'")
    cluster.sql("CREATE DATABASE shop OWNER app")
    cluster.sql("ALTER ROLE app SET work_mem = '7MB'")
    old = cluster.await_primary()
    place = cluster.nodes[old]
    direct = psycopg2.connect(host=place.host, port=place.port, user=cluster.account, dbname="shop")
    with direct, direct.cursor() as cursor:
        cursor.execute("CREATE TABLE orders AS SELECT 1 AS n; GRANT ALL ON orders TO app")
    direct.close()

    for node in (*cluster.standbys(), old):
        cluster.upgrade(node)
        cluster.await_healthy()
    cluster.update_extension()
    wait_for(lambda: cluster.value("SELECT count(fingerprint) FROM system.member_keys") == 3, "all keys are recorded")
    ports = {node: free_ports(1) for node in cluster.nodes}
    for node, port in ports.items():
        add_entries(cluster, node)
        cluster.sql(f"ALTER SYSTEM SET pgquorum.router_port = {port}", node=node)
        cluster.stop(node)
        cluster.start(node)
        cluster.await_healthy()

    survivor = cluster.standbys()[0]
    url = f"postgresql://app:secret@{cluster.nodes[survivor].host}:{ports[survivor]}/shop"
    routed = wait_for(lambda: psycopg2.connect(url), "the router admits the role", errors=(psycopg2.OperationalError,))
    routed.autocommit = True
    cursor = routed.cursor()
    cursor.execute("INSERT INTO orders VALUES (2)")
    old = cluster.await_primary()
    cluster.kill(old)
    assert cluster.await_primary() != old
    cursor.execute("INSERT INTO orders VALUES (3)")
    cursor.execute("SELECT array_agg(n ORDER BY n), current_user::text, current_setting('work_mem') FROM orders")
    assert cursor.fetchone() == ([1, 2, 3], "app", "7MB")


main(an_ordinary_role_keeps_its_connection_through_a_failover)
