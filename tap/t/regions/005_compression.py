#!/usr/bin/python3
"""WAL travels compressed to the standbys that wal_stream_compression names."""
import os

from pgquorum_tap import Checker, WriteLoad, main
from pgquorum_tap.cluster import bindir, run
from pgquorum_tap.operating import await_promotable, await_rows
from pgquorum_tap.pair import paired
from pgquorum_tap.regions import await_voters, configure

SENT = "SELECT split_part(application_name, '.', 1), wal_bytes, sent_bytes FROM system.wal_sender_buffers WHERE wal_bytes > 0"


def compress(cluster, key, value):
    configure(cluster, **{key: value})
    for node in cluster.nodes:
        await_rows(cluster, f"SHOW {key}", [(value,)], node)


def compressed_standbys(cluster):
    before = {name: counts for name, *counts in cluster.sql(SENT)}
    cluster.sql("CREATE TABLE IF NOT EXISTS t (n int); INSERT INTO t SELECT generate_series(1, 30000)")
    end = cluster.value("SELECT pg_current_wal_flush_lsn()")
    await_rows(cluster, f"SELECT bool_and(replay_lsn >= '{end}') FROM pg_stat_replication", [(True,)])
    return {name for name, wal, sent in cluster.sql(SENT)
            for old_wal, old_sent in [before.get(name, (0, 0))] if 2 * (sent - old_sent) < wal - old_wal}


def only_the_other_region_or_all_standbys(_, cluster):
    primary, (near, far) = cluster.await_primary(), cluster.standbys()
    configure(cluster, geo_replication=True, **{"cluster.regions.near": f"{primary}, {near}", "cluster.regions.far": far})
    await_voters(cluster, sorted([primary, near]))
    for key, value, standbys in (("wal_stream_compression", "asynchronous", {far}), ("wal_stream_compression", "off", set()),
                                 ("replication.enable_compression", "on", {near, far})):
        compress(cluster, key, value)
        assert compressed_standbys(cluster) == standbys, value
    configure(cluster, geo_replication=False)
    await_voters(cluster, sorted(cluster.nodes))


def other_clients_get_plain_wal(test, cluster):
    compress(cluster, "wal_stream_compression", "all")
    cluster.sql("CREATE ROLE keeper LOGIN REPLICATION PASSWORD 'secret'")
    run(bindir() / "pg_basebackup", "-w", "--checkpoint=fast", "--no-sync", "-D", copy := test.directory() / "copy",
        "-d", cluster.node_url(cluster.await_primary()).replace("postgres@", "keeper:secret@"))
    assert "successfully verified" in run(bindir() / "pg_verifybackup", copy).stdout


def noise_and_a_failover_lose_nothing(_, cluster):
    compress(cluster, "wal_stream_compression", "all")
    noise = os.urandom(1 << 20)
    cluster.sql("SELECT pg_logical_emit_message(true, '', %s); CREATE TABLE noise AS SELECT %s", (noise, noise))
    await_promotable(cluster)
    with WriteLoad(cluster) as load:
        load.await_acknowledged(50)
        cluster.kill(old := cluster.await_primary())
        cluster.await_primary(other_than=old)
        cluster.start(old)
        cluster.await_healthy()
    Checker(cluster, load).check()
    assert bytes(cluster.value("TABLE noise")) == noise
    assert compressed_standbys(cluster) == set(cluster.standbys())


def a_standby_cluster_gets_it_compressed(test, _):
    _, west, _ = paired(test, nodes=(1, 1))
    compress(west, "wal_stream_compression", "asynchronous")
    assert compressed_standbys(west) == {"standby/node1"}


main(only_the_other_region_or_all_standbys, other_clients_get_plain_wal, noise_and_a_failover_lose_nothing,
     a_standby_cluster_gets_it_compressed, shared=lambda test: test.cluster())
