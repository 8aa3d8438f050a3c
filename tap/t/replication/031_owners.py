#!/usr/bin/python3
"""What the owner of a table, who is no superuser, does to it at one site does not take it out of the group unnoticed."""
import psycopg2
from pgquorum_tap import main
from pgquorum_tap.sites import GROUP, Sites

APP = "SET ROLE app; "


def two_sites(test):
    sites = test.cluster(Sites, own_roles=True, settings={"max_prepared_transactions": 10}).group()
    for node in sites.names():
        sites.at(node, "CREATE ROLE app; GRANT CREATE ON DATABASE postgres TO app")
    return sites


def own_schema(sites, name, *tables):
    """Each table is (name, what follows it in CREATE TABLE)."""
    for node in sites.names():
        sites.at(node, f"{APP} CREATE SCHEMA {name}; CREATE DOMAIN {name}.amount AS int")
    for table, definition in tables:
        sites.replicate(f"{APP} CREATE TABLE {name}.{table} {definition}", f"{name}.{table}")


def all_is_well(sites):
    sites.settle()
    assert sites.at("node1", f"SELECT * FROM system.verify_convergence('{GROUP}')") == []
    for node in sites.names():
        assert sites.at(node, "SELECT * FROM system.replication_alerts WHERE severity = 'critical'") == []


def nothing_is_dropped_at_one_site(_test, sites):
    own_schema(sites, "a", ("t", "(id serial PRIMARY KEY, n a.amount)"), ("u", "(id int PRIMARY KEY)"))
    sites.at("node1", "INSERT INTO a.t (n) VALUES (1), (2); DELETE FROM a.t WHERE n = 1")
    for statement in ("DROP TABLE a.t", "DROP SCHEMA a CASCADE", "DROP OWNED BY app", "DROP DOMAIN a.amount CASCADE"):
        sites.refused("node1", APP + statement, "2BP01", "replicated table")
    sites.at("node1", "SELECT system.replicate_ddl('DROP TABLE a.t')")
    sites.at("node2", f"SELECT system.remove_replicated_table('{GROUP}', 'a.u')")
    for node in sites.names():
        sites.at(node, f"{APP} DROP SCHEMA a CASCADE")
        for catalogue in ("replicated_table", "replicated_sequence", "tombstone"):
            assert sites.at(node, f"SELECT * FROM pgquorum_internal.{catalogue}") == []
    all_is_well(sites)


def rows_stay_in_the_log_and_keep_their_times(_test, sites):
    own_schema(sites, "b", ("t", "(id int PRIMARY KEY)"), ("p", "(id int PRIMARY KEY) PARTITION BY RANGE (id)"))
    sites.at("node1", "CREATE ACCESS METHOD other TYPE TABLE HANDLER heap_tableam_handler")
    for node in sites.names():
        sites.at(node, f"{APP} CREATE TABLE b.low PARTITION OF b.p FOR VALUES FROM (0) TO (10)")
    for statement, state, text in (("ALTER TABLE b.t SET UNLOGGED", "0A000", "would be rewritten"),
                                   ("ALTER TABLE b.low SET UNLOGGED", "0A000", "would be rewritten"),
                                   ("ALTER TABLE b.t SET ACCESS METHOD other", "0A000", "would be rewritten"),
                                   ("CREATE UNLOGGED TABLE b.rest PARTITION OF b.p DEFAULT", "55000", "unlogged"),
                                   ("CREATE TABLE b.parent (); ALTER TABLE b.t INHERIT b.parent", "55000", "inherits from"),
                                   ("CREATE TABLE b.above (id int) PARTITION BY RANGE (id);"
                                    " ALTER TABLE b.above ATTACH PARTITION b.t DEFAULT", "55000", "It is a partition"),
                                   ("ALTER SCHEMA b RENAME TO c", "0A000", "or change its schema")):
        sites.refused("node1", APP + statement, state, text)
    sites.at("node1", f"{APP} INSERT INTO b.t VALUES (1); INSERT INTO b.p VALUES (1); CLUSTER b.t USING t_pkey")
    sites.settle("b.t", "b.p")
    all_is_well(sites)


def unique_indexes_come_and_go_everywhere(_test, sites):
    own_schema(sites, "d", ("t", "(id int PRIMARY KEY, n int)"))
    indexes = "SELECT array_agg(indexname::text ORDER BY indexname) FROM pg_indexes WHERE schemaname = 'd'"
    sites.at("node1", f"{APP} CREATE UNIQUE INDEX once ON d.t (n); CREATE INDEX own ON d.t (n)")
    for statement in ("CREATE UNIQUE INDEX CONCURRENTLY ON d.t (n)", "DROP INDEX CONCURRENTLY d.once",
                      "DROP INDEX d.own, d.once"):
        sites.refused("node1", statement, "0A000", "unique index")
    assert sites.value(indexes, node="node2") == ["once", "t_pkey"]
    sites.at("node1", f"{APP} DROP INDEX d.once; DROP INDEX d.own")
    assert [sites.value(indexes, node=node) for node in sites.names()] == [["t_pkey"]] * 2


def the_guard_has_the_last_word(_test, sites):
    """A trigger behind it could give a row another key, or keep one whose deletion is noted."""
    own_schema(sites, "f", ("t", "(id int PRIMARY KEY)"))
    for node in sites.names():
        sites.at(node, f"""{APP} CREATE TABLE f.u (id int PRIMARY KEY);
                           CREATE FUNCTION f.skip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'""")
    trigger = APP + "CREATE TRIGGER {} DELETE ON f.{} FOR EACH ROW EXECUTE FUNCTION f.skip()"
    sites.at("node1", trigger.format("early BEFORE", "t"))
    sites.at("node1", trigger.format("zzz AFTER", "t"))
    for statement in (trigger.format('"ändern" BEFORE', "t"), "ALTER TRIGGER early ON f.t RENAME TO zzzz"):
        sites.refused("node1", statement, "55000", "after the capture trigger")
    sites.at("node2", trigger.format("zzz BEFORE", "u"))
    sites.refused("node1", f"SELECT system.add_replicated_table('{GROUP}', 'f.u')", "55000", "after the capture trigger")
    for mode in ("ALWAYS", "REPLICA"):
        sites.refused("node1", f"{APP} ALTER TABLE f.t ENABLE {mode} TRIGGER zz_pgquorum_guard", "0A000")


def nobody_else_makes_a_guard(_test, sites):
    """Its name makes a table a replicated one, and has functions of the extension run as a superuser."""
    forged = """
        CREATE TABLE e.t (id int PRIMARY KEY);
        CREATE FUNCTION e.nothing() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
        CREATE TRIGGER {} BEFORE INSERT ON e.t FOR EACH ROW EXECUTE FUNCTION e.nothing();"""
    sites.at("node1", "CREATE DATABASE bare OWNER app")
    bare = psycopg2.connect(sites.node_url("node1"), dbname="bare")
    bare.autocommit = True
    with bare.cursor() as cursor:
        cursor.execute(f"""{APP} CREATE SCHEMA e; {forged.format('zz_pgquorum_guard')} CREATE SCHEMA system;
            CREATE FUNCTION system.begin_read() RETURNS void LANGUAGE sql AS 'ALTER ROLE app SUPERUSER'""")
        cursor.execute("SET pgquorum.read_level = strong; SELECT * FROM e.t")
    bare.close()
    assert sites.value("SELECT rolsuper FROM pg_roles WHERE rolname = 'app'", node="node1") is False
    own_schema(sites, "e")
    sites.refused("node1", APP + forged.format("zz_pgquorum_guard"), "42939")
    sites.refused("node1", APP + forged.format("mine") + "ALTER TRIGGER mine ON e.t RENAME TO zz_pgquorum_guard", "42939")


def the_replica_role_does_not_let_schemas_differ(_, sites):
    sites.replicate("CREATE TABLE t (id int PRIMARY KEY, n int) PARTITION BY LIST (id);"
                    "CREATE TABLE t1 PARTITION OF t FOR VALUES IN (1)", "t")
    replica = "SET session_replication_role = replica; "
    sites.refused("node1", replica + "DROP TABLE t", "2BP01")
    sites.refused("node1", replica + "ALTER TABLE t1 SET UNLOGGED", "0A000", "would be rewritten")
    sites.at("node1", replica + "CREATE TABLE t2 (LIKE t); INSERT INTO t2 VALUES (2)")
    sites.refused("node1", replica + "ALTER TABLE t ATTACH PARTITION t2 DEFAULT", "55000", "has rows")


main(nothing_is_dropped_at_one_site, rows_stay_in_the_log_and_keep_their_times, unique_indexes_come_and_go_everywhere,
     the_guard_has_the_last_word, nobody_else_makes_a_guard, the_replica_role_does_not_let_schemas_differ, shared=two_sites)
