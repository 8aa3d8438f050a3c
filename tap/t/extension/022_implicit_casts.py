#!/usr/bin/python3
"""pgquorum works in a database with implicit casts to text, which make `text || integer` ambiguous."""
from pgquorum_tap import main
from pgquorum_tap.cluster import pgquorum
from pgquorum_tap.migrations import OwnedSchema
from pgquorum_tap.operating import await_promotable
from pgquorum_tap.sharding import Bank, Session, Sharded
from pgquorum_tap.sites import GROUP

CASTS = "".join(f"CREATE CAST ({name} AS text) WITH INOUT AS IMPLICIT;"
                for name in "int2 int4 int8 oid numeric float8 date timestamptz interval uuid pg_lsn xid regclass".split())
SQL_FUNCTIONS = """SELECT count(fmgr_sql_validator(p.oid)) FROM pg_proc p JOIN pg_language l ON l.oid = prolang
                   WHERE lanname = 'sql' AND pronamespace::regnamespace::text IN ('system', 'pgquorum_internal')"""


def sites_replicate_and_compare(test):
    sites = test.cluster(OwnedSchema)
    for node in sites.names():
        sites.sql(f"DROP EXTENSION pgquorum; {CASTS} CREATE EXTENSION pgquorum", node=node, user=sites.account)
    assert sites.sql(SQL_FUNCTIONS, node="node1", user=sites.account)[0][0] > 100
    sites.ready()
    sites.migrate("node1", "CREATE TYPE mood AS ENUM ('calm')", "CREATE TABLE t (id serial PRIMARY KEY, m mood)",
                  "INSERT INTO t (m) VALUES ('calm')", "CREATE TABLE keyless AS SELECT 1 AS n")
    sites.settle("t", "keyless")
    assert sites.at("node2", f"SELECT * FROM system.verify_convergence('{GROUP}')") == []


def tables_are_distributed_and_moved(test):
    cluster = test.cluster(Sharded)
    for each in (cluster, *cluster.groups.values()):
        each.sql(CASTS)
    bank = Bank(cluster)
    cluster.sql("SELECT system.move_chunk(min(chunk_id), 'shard2') FROM system.chunks WHERE shard_group = 'shard1'")
    bank.transfer(Session(cluster))
    cluster.await_moves()
    assert cluster.sql("SELECT count(*), sum(balance), (SELECT count(*) FROM ledger) FROM accounts") == [(200, 0, 1)]
    report = pgquorum("doctor", "--data", cluster.nodes["node1"].data, check=False)
    assert report.stdout and "is not unique" not in report.stdout + report.stderr, report


def a_former_primary_is_rewound(test):
    cluster = test.cluster()
    cluster.sql(f"{CASTS} CREATE TABLE t AS SELECT 1 AS n")
    former = cluster.await_primary()
    await_promotable(cluster)
    cluster.await_caught_up()
    cluster.write_without_standbys(former, "UPDATE t SET n = 2")
    cluster.kill(former)
    cluster.await_primary(other_than=former)
    cluster.start(former)
    cluster.await_healthy()
    assert cluster.sql("TABLE t", node=former) == [(1,)]
    assert cluster.value("SELECT last_repair FROM system.node_status", node=former) == "rewound"


main(sites_replicate_and_compare, tables_are_distributed_and_moved, a_former_primary_is_rewound)
