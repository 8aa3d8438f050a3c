#!/usr/bin/python3
"""The extension's catalog under PostgreSQL's tools: FOR ALL TABLES, pg_restore --clean and pg_upgrade."""
import os

from pgquorum_tap import main
from pgquorum_tap.cluster import bindir, run
from pgquorum_tap.machine import as_account
from pgquorum_tap.migrations import OwnedSchema
from pgquorum_tap.ports import free_ports
from pgquorum_tap.sharding import Sharded
from pgquorum_tap.sites import GROUP, Sites

WITHOUT_IDENTITY = """SELECT relname FROM pg_class c
                      WHERE relnamespace = 'pgquorum_internal'::regnamespace AND (relkind, relpersistence) = ('r', 'p')
                        AND relreplident <> 'f' AND NOT EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisprimary)"""


def all_tables_are_the_users(test):
    servers = test.cluster(Sites)
    servers.at("node2", "DROP EXTENSION pgquorum")
    for node in servers.names():
        servers.at(node, "CREATE TABLE t (id int PRIMARY KEY)")
    servers.at("node1", "INSERT INTO t VALUES (1); CREATE PUBLICATION p FOR ALL TABLES")
    assert servers.at("node1", "SELECT tablename FROM pg_publication_tables") == [("t",)]
    # As subscribers of PostgreSQL 16 and later ask.
    assert servers.at("node1", "SELECT relid::regclass::text FROM (SELECT (pg_get_publication_tables('p')).*) g") == [("t",)]
    servers.at("node2", f"CREATE SUBSCRIPTION s CONNECTION '{servers.address('node1')}' PUBLICATION p")
    servers.await_value("node2", "SELECT count(*) FROM t", 1)
    servers.at("node1", f"SELECT system.create_replication_group('{GROUP}')")
    servers.at("node1", f"SELECT system.add_replicated_table('{GROUP}', 't')")
    servers.at("node1", "DELETE FROM t; INSERT INTO t VALUES (2)")
    servers.await_value("node2", "SELECT sum(id) FROM t", 2)
    assert servers.at("node1", WITHOUT_IDENTITY) == [("membership_lock",)]  # which is only locked


def restore_over(cluster, *options, restoring=(), **arguments):
    """Dumps node1, deletes a row of t, and restores with --clean."""
    url, dump = cluster.node_url("node1"), cluster.directory / "dump"
    run(bindir() / "pg_dump", "-Fc", "-f", dump, *options, url)
    cluster.sql("DELETE FROM t WHERE id = 1", node="node1")
    return run(bindir() / "pg_restore", "--clean", "--if-exists", *restoring, "-d", url, dump, **arguments)


def a_site_refuses_a_clean_restore(test):
    sites = test.cluster(OwnedSchema).ready()
    sites.migrate("node1", "CREATE TABLE t (id serial PRIMARY KEY, up int REFERENCES t)", "INSERT INTO t VALUES (1), (2)")
    sites.migrate("node1", "CREATE TABLE keyless AS SELECT 1 AS n")
    refused = restore_over(sites, restoring=("--jobs=2", "--enable-row-security"), check=False).stderr
    assert "cannot restore a dump with --clean" in refused and "Start another restore" in refused, refused
    sites.settle("t", "keyless")
    assert sites.everywhere("TABLE keyless") == [(1,)]
    assert sites.at("node2", "SELECT id, count(*) FROM t JOIN pg_constraint ON conrelid = t.tableoid AND contype IN ('p', 'f')"
                             " GROUP BY 1") == [(2, 2)]
    sites.create_local_schema("own", "node1")
    sites.at("node1", "CREATE TABLE own.u (id int PRIMARY KEY)")
    restore_over(sites, "-n", "own", env=os.environ | {"PGOPTIONS": "-c pgquorum.replicate_ddl=off"})


def a_coordinator_keeps_its_groups_in_a_clean_restore(test):
    cluster, distribute = test.cluster(Sharded, groups=1), "SELECT system.distribute_table('t', 'id', 2)"
    cluster.sql(f"CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2); {distribute}")
    restore_over(cluster)
    cluster.sql(distribute)
    assert cluster.value("SELECT count(*) FROM t") == 2


def pg_upgrade_refuses_a_site_and_keeps_a_masked_publication(test):
    server = test.cluster(Sites, nodes=1, fresh=True)
    old, new, port = server.nodes["node1"].data, server.directory / "new", free_ports(1)
    server.sql("CREATE TABLE t (v text)")
    server.sql("SELECT system.create_publication('p', %s)",
               ('[{"table": "t", "operations": ["insert"], "transformations": {"v": "hash"}}]',))

    def sent():
        server.sql("SELECT system.create_publication_slot('p', 's')")
        server.sql("INSERT INTO t VALUES ('secret')")
        rows = server.sql(f"""{server.allow_plugin()}; SELECT data::text FROM pg_logical_slot_get_binary_changes('s', NULL, NULL,
                              'proto_version', '1', 'publication_names', 'p') WHERE get_byte(data, 0) = ascii('I')""")
        server.sql("SELECT pg_drop_replication_slot('s')")
        return rows

    def upgrade(*words, **options):
        server.stop("node1")
        return as_account("env", "-C", server.directory, bindir() / "pg_upgrade", "-b", bindir(), "-d", old, "-D", new, "-N",
                          "-U", "postgres", "-p", port, "-P", port, *words, **options)
    before = sent()
    as_account(bindir() / "initdb", "-N", "-U", "postgres", "--locale", "C.UTF-8", "-A", "trust", new)
    as_account("cp", old / "postgresql.conf", new)
    server.sql(f"SELECT system.create_replication_group('{GROUP}')")
    assert "cannot upgrade a multi-master site" in upgrade("--check", check=False).stdout
    server.start("node1")
    server.sql(f"SELECT system.leave_replication_group('{GROUP}')")
    upgrade()
    old.rename(old.with_name("old"))
    new.rename(old)
    server.start("node1")
    assert sent() == before != []
    server.sql("SELECT system.drop_publication('p'); DROP TABLE t")


main(all_tables_are_the_users, a_site_refuses_a_clean_restore, a_coordinator_keeps_its_groups_in_a_clean_restore,
     pg_upgrade_refuses_a_site_and_keeps_a_masked_publication)
