#!/usr/bin/python3
"""A whole database is replicated, with its future schemas; and the sites notice when their schemas differ."""
import contextlib

from pgquorum_tap import main, wait_for
from pgquorum_tap.migrations import OwnedSchema
from pgquorum_tap.sites import GROUP

# With expressions that a dump and its restore print differently.
APPLICATION = """
CREATE SCHEMA billing; CREATE TYPE mood AS ENUM ('good');
CREATE DOMAIN amount AS int CHECK (VALUE BETWEEN 1 AND 9 AND VALUE <> 5);
CREATE TABLE customer (id serial PRIMARY KEY, state varchar(9) DEFAULT 'new' CHECK (state IN ('new', 'old')), m mood, n amount);
CREATE INDEX by_state ON customer (id) WHERE state IN ('new', 'old'); INSERT INTO customer DEFAULT VALUES;
CREATE TABLE billing.invoice (id int PRIMARY KEY, customer int REFERENCES customer) PARTITION BY RANGE (id);
CREATE TABLE billing.rest PARTITION OF billing.invoice DEFAULT; CREATE POLICY own ON customer TO reader USING (id > 0);
CREATE VIEW names AS SELECT 'a' AS name, 1 AS n UNION SELECT 'b', id FROM customer; GRANT SELECT ON names TO reader;
CREATE FUNCTION pass() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END'; CREATE EXTENSION tcn;
CREATE TRIGGER pass BEFORE UPDATE ON customer FOR EACH ROW EXECUTE FUNCTION pass();
CREATE TABLE bare AS SELECT FROM generate_series(1, 5); INSERT INTO bare DEFAULT VALUES;
ALTER DEFAULT PRIVILEGES IN SCHEMA billing GRANT SELECT ON TABLES TO reader"""
LOCALLY = "SET pgquorum.replicate_ddl = off; SET ROLE app;"
ALERTS = "SET ROLE pgquorum_monitor; SELECT message FROM system.replication_alerts WHERE alert = 'schema differs'"
OBSTACLE = ALERTS.replace("schema differs", "schema not compared")
COMPARE = "SELECT pgquorum_internal.compare_schemas(true)"


def two_sites(test):
    sites = test.cluster(OwnedSchema)
    sites.create_roles()
    sites.migrate("node1", APPLICATION)
    sites.at("node1", f"SELECT system.create_replication_group('{GROUP}'); SELECT system.add_replicated_database('{GROUP}')")
    sites.migrate("node1", "CREATE UNLOGGED TABLE cache (id serial)")
    sites.at("node1", f"{LOCALLY} CREATE UNLOGGED TABLE scratch (id int)")
    sites.at("node2", f"SELECT system.join_replication_group('{GROUP}', '{sites.address('node1')}', '{sites.address('node2')}',"
                      " copy_schema => true)")
    sites.await_value("node2", "SELECT bool_and(captured) FROM system.replicated_tables", True)
    wait_for(lambda: all(map(sites.streaming, sites.names())), "the sites stream")
    return sites


def differences(sites):
    wait_for(lambda: sites.value(COMPARE, node="node1"), "a comparison is undisturbed")
    return {message for (message,) in sites.everywhere(ALERTS + " ORDER BY 1")}


def all_schemas_are_replicated(_test, sites):
    sites.migrate("node2", "INSERT INTO billing.invoice VALUES (1, 1)")
    sites.migrate("node2", "BEGIN", "CREATE SCHEMA audit CREATE TABLE entry (id int PRIMARY KEY REFERENCES public.customer)",
                  "INSERT INTO audit.entry VALUES (1)", "SAVEPOINT s", "CREATE SCHEMA never", "ROLLBACK TO s", "COMMIT")
    assert not sites.migrate("node1", "CREATE SCHEMA AUTHORIZATION CURRENT_USER", "DROP SCHEMA app",
                             "UPDATE billing.invoice SET customer = NULL", "ALTER SCHEMA billing RENAME TO sales")
    sites.migrate("node2", "CREATE TABLE sales.offer (id int PRIMARY KEY)", "INSERT INTO sales.invoice VALUES (2, 1)")
    sites.settle("sales.invoice", "audit.entry")
    assert sites.everywhere("SELECT schema_name FROM pgquorum_internal.replicated_schema ORDER BY 1") == \
        [("audit",), ("public",), ("sales",)]
    assert sites.everywhere("SELECT table_name FROM system.replicated_tables ORDER BY 1") == \
        [("audit.entry",), ("bare",), ("customer",), ("sales.invoice",), ("sales.offer",)]
    assert sites.everywhere("SELECT count(*) FROM bare") == [(6,)]


def a_joined_site_has_its_own_ids_in_an_unlogged_table(_test, sites):
    draw = "INSERT INTO cache SELECT FROM generate_series(1, 40) RETURNING id"
    assert not set(sites.at("node1", draw)) & set(sites.at("node2", draw))


def a_local_unlogged_table_stays_local_at_a_joined_site(_test, sites):
    sites.migrate("node2", "DROP TABLE scratch", "DROP TABLE cache")
    assert sites.at("node1", "SELECT to_regclass('scratch'), to_regclass('cache')") == [("scratch", None)]


def what_is_local_by_decision_raises_no_alert(_test, sites):
    sites.create_local_schema("own", "node2")
    sites.refused("node1", "SET ROLE app; CREATE SCHEMA IF NOT EXISTS own", "42P06", "at site 2")
    sites.at("node2", f"{LOCALLY} CREATE TABLE mine (id serial PRIMARY KEY, n int); CREATE STATISTICS related ON id, n FROM mine")
    sites.migrate("node2", "CREATE VIEW own.v AS SELECT", "CREATE PUBLICATION p FOR TABLE customer")
    assert differences(sites) == set()
    with contextlib.closing(sites.owner("node2")) as migration:
        migration.cursor().execute("BEGIN; CREATE TABLE late (id int PRIMARY KEY)")
        assert sites.value(COMPARE, node="node1") is False
        migration.cursor().execute("COMMIT")
    assert differences(sites) == set()


def what_builds_on_a_temporary_type_is_local(_test, sites):
    with contextlib.closing(sites.owner("node1")) as session:
        session.cursor().execute("CREATE TEMP TABLE draft (n int); CREATE DOMAIN drafts AS draft[];"
                                 " CREATE FUNCTION size(drafts) RETURNS int RETURN 1; ALTER DOMAIN drafts SET NOT NULL;"
                                 " COMMENT ON FUNCTION size IS 'local'; CREATE DOMAIN lasting AS amount")
        assert sites.at("node2", "SELECT to_regtype('drafts'), to_regtype('lasting')") == [(None, "lasting")]
        assert differences(sites) == set()
        session.cursor().execute("DROP TABLE draft CASCADE")
    sites.refused("node1", "SET ROLE app; CREATE TEMP TABLE model (); CREATE TABLE t (LIKE model)", "42P01", "temporary objects")


def an_alert_names_the_object_that_differs(_test, sites):
    changes = f"""{LOCALLY} DROP INDEX by_state; ALTER TABLE customer ALTER state SET DEFAULT 'old', DISABLE TRIGGER pass;
                  ALTER FUNCTION pass STABLE; REVOKE SELECT ON names FROM reader; ALTER TYPE mood ADD VALUE 'bad'"""
    sites.at("node2", changes)
    assert differences(sites) == {"index public.by_state is only at site 1"} | {f"{name} differs: site 1 versus 2" for name in (
        "table column public.customer.state", "trigger pass on public.customer", "function public.pass()", "view public.names",
        "type public.mood")}
    sites.at("node1", changes)
    wait_for(lambda: sites.at("node2", f"SELECT * FROM system.verify_convergence('{GROUP}')") == sites.at("node1", ALERTS) == [],
             "verification ends the alerts")


def compare_every(sites, interval):
    for node in sites.names():
        sites.at(node, f"ALTER SYSTEM SET pgquorum.replication_tombstone_interval = '{interval}'")
        sites.at(node, "SELECT pg_reload_conf()")
        sites.await_value(node, "SHOW pgquorum.replication_tombstone_interval", interval)


def await_obstacle(sites, reason, *nodes):
    wait_for(lambda: all(reason in str(sites.at(node, OBSTACLE)) for node in nodes or sites.names()), f"an alert says: {reason}")


def an_alert_says_why_there_is_no_comparison(_test, sites):
    compare_every(sites, "1h")
    with contextlib.closing(sites.owner("node2")) as migration:
        migration.cursor().execute("BEGIN; CREATE TABLE endless (id int PRIMARY KEY)")
        assert sites.value(COMPARE, node="node1") is False and sites.everywhere(OBSTACLE) == []
        compare_every(sites, "0")
        await_obstacle(sites, "a schema change")
    differences(sites)
    assert sites.everywhere(OBSTACLE) == []
    access = "SET pgquorum.replicate_ddl = off; {} EXECUTE ON FUNCTION pgquorum_internal.schema_state {} pgquorum_site"
    sites.at("node2", access.format("REVOKE", "FROM"))
    sites.at("node1", "SELECT pgquorum_internal.keep_up('schemas')")
    await_obstacle(sites, "permission denied")
    sites.at("node2", access.format("GRANT", "TO"))


def sites_compare_by_themselves(_test, sites):
    sites.at("node2", f"{LOCALLY} CREATE VIEW extra AS SELECT")
    compare_every(sites, "1s")
    sites.await_value("node2", ALERTS, "view public.extra is only at site 2")
    compare_every(sites, "0")


def new_schemas_after_an_upgrade_and_a_reset(test, _sites):
    sites = test.cluster(OwnedSchema)
    for node, version in (("node1", ""), ("node2", "VERSION '0.2.0'")):
        sites.at(node, "DROP EXTENSION pgquorum")
        sites.at(node, f"CREATE EXTENSION pgquorum SCHEMA pg_catalog {version}")
    sites.ready()
    for node in sites.names():
        assert "ALTER EXTENSION pgquorum UPDATE" in sites.migrate(node, "CREATE SCHEMA audit", "DROP SCHEMA audit")
        sites.migrate(node, f"CREATE TABLE {node} (id int PRIMARY KEY) PARTITION BY RANGE (id)")
    assert sites.everywhere("SELECT DISTINCT key_updates FROM system.replicated_tables") == [(False,)]
    sites.refused("node1", f"SELECT system.add_replicated_database('{GROUP}')", "55000", "ALTER EXTENSION pgquorum UPDATE")
    assert sites.value(COMPARE, node="node1") is False
    await_obstacle(sites, "older release", "node1")
    compare_every(sites, "1h")
    sites.at("node2", "ALTER EXTENSION pgquorum UPDATE")
    compare_every(sites, "0")
    await_obstacle(sites, "none has been tried", "node2")
    sites.migrate("node2", "DROP SCHEMA public CASCADE", "CREATE SCHEMA public", "CREATE TABLE t (id int PRIMARY KEY)")
    assert sites.everywhere("SELECT table_name FROM system.replicated_tables") == [("t",)]
    assert differences(sites) == set() and sites.everywhere(OBSTACLE) == []


def an_existing_group_adds_its_database(test, _sites):
    sites = test.cluster(OwnedSchema).ready()
    sites.create_local_schema("old")
    sites.at("node1", f"SELECT system.add_replicated_database('{GROUP}')")
    sites.create_local_schema("own", "node2")
    sites.migrate("node2", "CREATE SCHEMA new", "CREATE TABLE old.t (id int PRIMARY KEY)", "CREATE TABLE new.t (LIKE old.t)")
    assert sites.everywhere("SELECT table_name FROM system.replicated_tables ORDER BY 1") == [("new.t",), ("old.t",)]


main(all_schemas_are_replicated, a_joined_site_has_its_own_ids_in_an_unlogged_table,
     a_local_unlogged_table_stays_local_at_a_joined_site,
     what_is_local_by_decision_raises_no_alert, an_alert_names_the_object_that_differs,
     what_builds_on_a_temporary_type_is_local, an_alert_says_why_there_is_no_comparison,
     sites_compare_by_themselves, new_schemas_after_an_upgrade_and_a_reset, an_existing_group_adds_its_database,
     shared=two_sites)
