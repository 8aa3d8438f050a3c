#!/usr/bin/python3
"""A site may be a cluster with failover of its own: its primary is killed while both sites write. Nobody is asked to do
anything, nothing that was acknowledged is missing at either site, and nothing is there twice."""
import os
import threading

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.sites import GROUP, SETTINGS, Sites

CLUSTER = {name: value for name, value in SETTINGS.items() if name not in ("shared_preload_libraries", "fsync")}


def write(connect, first, acknowledged, ended):
    """Rows with numbers of its own, until it is told to end. One that was not acknowledged may be there."""
    connection, key = None, first
    while not ended.is_set():
        key += 1
        try:
            connection = connection or connect()
            with connection.cursor() as cursor:
                cursor.execute("INSERT INTO t VALUES (%s); UPDATE counted SET n = n + 1", (key,))
            acknowledged.append(key)
        except psycopg2.Error:
            connection = None
    if connection:
        connection.close()


def a_copy_of_its_primary_becomes_a_site(alone, cluster, place):
    """As docs/multi-master/adding-a-site.md says."""
    def leave_cluster(data):
        (data / "pgquorum.member").unlink()
        (data / "pgquorum.conf").write_text("")
    cluster.sql("ALTER ROLE postgres PASSWORD 'secret'")
    os.environ["PGPASSWORD"] = "secret"
    alone.copy(cluster.nodes[cluster.await_primary()], leave_cluster)
    standby = alone.name_standby("node2")
    assert cluster.value("SELECT system.promote_standby_to_site(%s, %s, %s)", (GROUP, standby, place)) == 3
    alone.at("node2", "INSERT INTO t VALUES (-1)")
    cluster.sql("INSERT INTO t VALUES (-2)")
    for node in alone.names():
        alone.await_value(node, "SELECT count(*) FROM t WHERE id < 0", 2)
    assert alone.at("node2", f"SELECT * FROM system.verify_convergence('{GROUP}')") == []
    cluster.await_healthy()


def its_primary_is_killed(test):
    alone, cluster = test.cluster(Sites, nodes=1), test.cluster(settings=CLUSTER)
    cluster.await_healthy()
    nodes = cluster.nodes.values()
    place = (f"host={','.join(n.host for n in nodes)} port={','.join(str(n.port) for n in nodes)} user={cluster.account}"
             " dbname=postgres target_session_attrs=read-write connect_timeout=2")
    there = f"host=127.0.0.1 port={alone.nodes['node1'].port} user=postgres dbname=postgres"
    cluster.sql("CREATE EXTENSION IF NOT EXISTS pgquorum")
    for site in (alone, cluster):
        site.sql("CREATE TABLE t (id bigint PRIMARY KEY)")
        site.sql("CREATE TABLE counted (id int PRIMARY KEY, n crdt.pn_counter DEFAULT 0)")
    alone.sql(f"SELECT system.create_replication_group('{GROUP}')")
    cluster.sql(f"SELECT system.join_replication_group('{GROUP}', '{there}', '{place}')")
    streams = "SELECT count(*) FROM system.replication_peers WHERE state = 'streaming' AND sending"
    wait_for(lambda: alone.value(streams) == cluster.value(streams) == 1, "both stream")
    for table in ("t", "counted"):
        alone.sql(f"SELECT system.add_replicated_table('{GROUP}', '{table}')")
    alone.sql("INSERT INTO counted VALUES (1)")
    wait_for(lambda: cluster.value("SELECT count(*) FROM counted") == 1, "the row is there")
    ended = threading.Event()
    acknowledged = {alone: [], cluster: []}
    writers = [threading.Thread(target=write, args=(site.connect, first, acknowledged[site], ended))
               for site, first in ((alone, 0), (cluster, 10**9))]
    for writer in writers:
        writer.start()
    try:
        wait_for(lambda: all(len(keys) > 100 for keys in acknowledged.values()), "both write")
        for _ in range(2):
            killed, before = cluster.await_primary(), len(acknowledged[cluster])
            cluster.kill(killed)
            cluster.await_primary(other_than=killed)
            wait_for(lambda was=before: len(acknowledged[cluster]) > was + 100, "the cluster writes again")
            cluster.start(killed)
            cluster.await_healthy()
    finally:
        ended.set()
        for writer in writers:
            writer.join()
    wait_for(lambda: alone.value(streams) == cluster.value(streams) == 1, "both stream again")
    rows = "SELECT count(*), sum(id)::bigint, (SELECT n::bigint FROM counted) FROM t"
    wait_for(lambda: alone.sql(rows) == cluster.sql(rows), "the sites agree")
    there = {key for (key,) in alone.sql("SELECT id FROM t")}
    for site, keys in acknowledged.items():
        assert set(keys) <= there, (site.name, sorted(set(keys) - there)[:10])
    assert alone.sql(rows)[0][2] == len(there), "each counted once"
    assert alone.sql(f"SELECT * FROM system.verify_convergence('{GROUP}')") == []
    assert alone.sql("SELECT * FROM system.replication_dead_letters") == []
    a_copy_of_its_primary_becomes_a_site(alone, cluster, place)


main(its_primary_is_killed)
