#!/usr/bin/python3
"""The workers of a site give way to a statement that needs the database to itself, and to no other."""
from pgquorum_tap import main, wait_for
from pgquorum_tap.backup import error_of
from pgquorum_tap.databases import OWNER, create_owner, sql
from pgquorum_tap.sites import GROUP, Sites

WORKERS = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'pgquorum replication manager'"


def two_sites(test):
    sites = test.cluster(Sites, settings={"allow_in_place_tablespaces": "on", "fsync": "off"}).group()
    sites.replicate("CREATE TABLE t (id serial PRIMARY KEY)", "t")
    return sites


def refused_statements_disturb_no_worker(_, sites):
    url, before = sites.node_url("node1"), sites.at("node1", WORKERS)
    create_owner(url)
    copy = "CREATE DATABASE copied TEMPLATE postgres"
    for user, database, statement, sqlstate in (
            (OWNER, "template1", copy, "42501"), (sites.owner_role, "template1", copy, "42501"),
            (OWNER, "template1", "ALTER DATABASE postgres RENAME TO shop", "42501"),
            (None, "template1", f"BEGIN; {copy}", "25001"), (None, "postgres", "ALTER DATABASE postgres RENAME TO shop", "0A000"),
            (None, "template1", "ALTER DATABASE postgres RENAME TO shop", "55006")):
        assert error_of(sql, url, database, statement, user=user).pgcode == sqlstate, (user, statement)
    assert sites.at("node1", WORKERS) == before != []


def a_site_is_copied_and_moved(_, sites):
    sql(sites.node_url("node1"), "template1", "CREATE TABLESPACE other LOCATION ''", "CREATE DATABASE copied TEMPLATE postgres")
    sql(sites.node_url("node2"), "template1", "CREATE TABLESPACE other LOCATION ''",
        "ALTER DATABASE postgres SET TABLESPACE other")
    for node in sites.names():
        sites.at(node, "INSERT INTO t DEFAULT VALUES")
    sites.settle("t")
    assert len(sites.at("node1", "TABLE t")) == 2 and sql(sites.node_url("node1"), "copied", "TABLE t") == []


def a_site_is_renamed_as_the_hint_says(_, sites):
    url, rename = sites.node_url("node2"), "ALTER DATABASE postgres RENAME TO shop"
    assert "List the new name" in error_of(sql, url, "template1", rename).diag.message_hint
    sites.at("node2", "ALTER SYSTEM SET pgquorum.replication_databases = shop")
    sites.stop("node2")
    sites.start("node2")
    sql(url, "template1", rename)
    sites.at("node1", f"SELECT system.set_site_conninfo('{GROUP}', 2, '{sites.address('node2')} dbname=shop')")
    insert = "INSERT INTO t DEFAULT VALUES RETURNING id"
    ids = sites.at("node1", insert) + sql(url, "shop", insert)
    wait_for(lambda: set(ids) <= set(sites.at("node1", "TABLE t")) & set(sql(url, "shop", "TABLE t")), "both have both rows")


main(refused_statements_disturb_no_worker, a_site_is_copied_and_moved, a_site_is_renamed_as_the_hint_says, shared=two_sites)
