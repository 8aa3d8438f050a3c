#!/usr/bin/python3
"""Code that an owner attaches to a table runs as that owner, wherever replication touches the table. The probes only log who
runs them."""
import re

from pgquorum_tap import main
from pgquorum_tap.sites import GROUP, Sites

PROBES = """
CREATE ROLE app; CREATE ROLE other; GRANT CREATE ON SCHEMA public TO app, other;
CREATE FUNCTION who(what text, i int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS
  $$BEGIN RAISE LOG 'probe % runs as %', what, current_user; RETURN i; END$$;
CREATE FUNCTION fire() RETURNS trigger LANGUAGE plpgsql AS
  $$BEGIN PERFORM public.who(TG_ARGV[0], 0); RETURN coalesce(NEW, OLD); END$$"""
# The planner evaluates the call with constant arguments in the index expression.
PROBED = """SET ROLE app;
CREATE DOMAIN checked AS int CHECK (who('app domain', VALUE) > 0);
CREATE TYPE mood AS ENUM ('calm');
CREATE FUNCTION mood_json(mood) RETURNS json LANGUAGE sql AS $$SELECT to_json(public.who('app json', 1))$$;
CREATE FUNCTION mood_text(mood) RETURNS text LANGUAGE sql AS $$SELECT public.who('app text', 1)::text$$;
CREATE CAST (mood AS json) WITH FUNCTION mood_json; CREATE CAST (mood AS text) WITH FUNCTION mood_text;
CREATE TABLE t (id checked PRIMARY KEY, n serial CHECK (who('app check', n) > 0), m mood DEFAULT 'calm', u int UNIQUE,
                g int GENERATED ALWAYS AS (who('app generated', n)) STORED);
CREATE INDEX ON t ((who('app index', n) + who('app planner', 1)));
CREATE TRIGGER fire BEFORE INSERT OR UPDATE OR DELETE ON t FOR EACH ROW EXECUTE FUNCTION fire('app trigger');
CREATE CONSTRAINT TRIGGER late AFTER INSERT OR UPDATE ON t INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION fire('app deferred');
ALTER TABLE t ENABLE ALWAYS TRIGGER fire, ENABLE ALWAYS TRIGGER late, ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
CREATE POLICY nothing ON t USING (who('app policy', 0) = 1);
GRANT REFERENCES ON t TO other;
SET ROLE other;
CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES t);
CREATE INDEX ON child ((id + who('other planner', 1)));
RESET ROLE;
CREATE TABLE parts (id int PRIMARY KEY, v int) PARTITION BY RANGE (id);
CREATE TABLE low PARTITION OF parts FOR VALUES FROM (0) TO (500); ALTER TABLE low OWNER TO app;
CREATE TABLE high PARTITION OF parts DEFAULT; ALTER TABLE high OWNER TO other;
CREATE INDEX ON low ((who('app partition', v) + who('app partition planner', 1)));
CREATE INDEX ON high ((who('other partition', v) + who('other partition planner', 1)))"""
TABLES = ("t", "child", "parts")
VERIFY = f"SELECT DISTINCT differing_table, key::text FROM system.verify_convergence('{GROUP}') ORDER BY 1, 2"


class Watch:
    """Which probes have run at a site since this was made. Each must have run as the role that its name begins with."""

    def __init__(self, sites):
        self.sites = sites
        self.since = {node: sites.log_size(node) for node in sites.names()}

    def saw(self, node, *expected):
        runs = set(re.findall(r"LOG:  probe ([a-z ]+) runs as (\w+)", self.sites.log_since(node, self.since[node])))
        assert not [run for run in runs if run[0].split()[0] != run[1]], runs
        assert set(expected) <= {probe for probe, _ in runs}, runs
        return {probe for probe, _ in runs}


def first_site(test):
    sites = test.cluster(Sites, own_roles=True, settings={"max_prepared_transactions": 10})
    for node in sites.names():
        sites.at(node, PROBES)
        sites.at(node, PROBED)
    sites.at("node1", "INSERT INTO t (id) VALUES (1), (2); INSERT INTO child VALUES (1, 1);"
                      " INSERT INTO parts SELECT i, i FROM generate_series(1, 1000) i")
    sites.at("node1", f"SELECT system.create_replication_group('{GROUP}')")
    return sites


def rows_are_added_and_copied_as_the_owner(_test, sites):
    watch = Watch(sites)
    for table in TABLES:
        sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', '{table}')")
    assert "app trigger" not in watch.saw("node1", "app planner")
    watch = Watch(sites)
    sites.at("node2", f"SELECT system.join_replication_group('{GROUP}', '{sites.address('node1')}', '{sites.address('node2')}')")
    sites.await_value("node2", "SELECT count(*) FROM pg_trigger WHERE tgname = 'zz_pgquorum_joining'", 0)
    watch.saw("node1", "app planner", "app partition planner")
    probes = watch.saw("node2", "app check", "app domain", "app generated", "app index", "other partition", "other planner")
    assert not probes & {"app trigger", "app deferred"}, probes
    sites.settle(*TABLES)
    assert sites.value("SELECT count(*) FROM t", node="node2") == 2, "row-level security hides nothing"


def orphans_are_found_between_tables_of_two_owners(_test, sites):
    """As at the end of a copy. The transaction is rolled back with its connection."""
    assert sites.at("node2", "BEGIN; SET session_replication_role = replica; SET pgquorum.replicate_ddl = off;"
                             " INSERT INTO child VALUES (8, 1), (9, 99);"
                             " SELECT c.id FROM pgquorum_internal.all_orphans() o JOIN child c ON c.ctid = o.place") == [(9,)]


def changes_and_conflicts_are_applied_as_the_owner(_test, sites):
    watch = Watch(sites)
    sites.at("node1", "INSERT INTO t (id) VALUES (3); INSERT INTO child VALUES (3, 3); DELETE FROM t WHERE id = 2;"
                      " UPDATE parts SET v = 0 WHERE id IN (1, 1000)")
    sites.at("node1", "SET pgquorum.eager_transactions = on; UPDATE t SET n = 7 WHERE id = 3")
    sites.settle()
    watch.saw("node2", "app check", "app domain", "app trigger", "app deferred", "app partition", "other partition")
    sites.cut()
    sites.at("node2", "UPDATE t SET n = 2 WHERE id = 1; INSERT INTO t (id, u) VALUES (4, 9); INSERT INTO child VALUES (4, 4)")
    watch = Watch(sites)
    sites.at("node1", "UPDATE t SET n = 1 WHERE id = 1; INSERT INTO t (id, u) VALUES (5, 9)")
    sites.heal()
    sites.settle()
    watch.saw("node2", "app json")
    assert sites.value("SELECT count(*) > 0 FROM system.replication_conflicts", node="node2")
    letters = sites.at("node2", "SELECT message FROM system.replication_dead_letters")
    displaced = sites.at("node2", "SELECT relation::regclass::text FROM pgquorum_internal.displaced_row ORDER BY 1")
    assert (letters, displaced) == ([], [("child",), ("t",)]), (letters, displaced)
    sites.settle(*TABLES)


def rows_are_compared_and_repaired_as_the_owner(_test, sites):
    sites.at("node2", "SELECT pg_replication_origin_create('unsent')")
    sites.at("node2", "SELECT pg_replication_origin_session_setup('unsent'); UPDATE t SET n = 99 WHERE id = 3;"
                      " INSERT INTO t (id) VALUES (6); UPDATE parts SET v = -1 WHERE id IN (7, 700)")
    watch = Watch(sites)
    differences = sites.at("node1", VERIFY)
    assert differences == [("public.parts", '{"id": "7"}'), ("public.parts", '{"id": "700"}'),
                           ("public.t", '{"id": "3"}'), ("public.t", '{"id": "6"}')], differences
    for table, key in differences:
        sites.at("node1", f"SELECT system.repair_row('{GROUP}', '{table}', '{key}', 1)")
    sites.settle()
    assert sites.at("node2", VERIFY) == []
    for node in sites.names():
        watch.saw(node, "app text", "app trigger", "app planner", "other partition planner")


def partitions_are_attached_and_published_as_the_owner(_test, sites):
    sites.replicate("SET ROLE app; CREATE TABLE later (id int PRIMARY KEY) PARTITION BY RANGE (id);"
                    " CREATE INDEX ON later ((id + who('app planner', 1)))", "later")
    watch = Watch(sites)
    sites.at("node1", "SET ROLE app; CREATE TABLE rest PARTITION OF later DEFAULT")
    sites.at("node1", """SELECT system.create_publication('p', '[{"table": "parts", "transformations": {"v": "null"}}]')""")
    watch.saw("node1", "app planner")
    sites.at("node1", "SELECT system.create_publication_slot('p', 'p')")
    watch = Watch(sites)
    sites.at("node1", "CALL system.copy_publication('p', 'p')")
    watch.saw("node1", "app partition planner", "other partition planner")
    inserts = (sites.allow_plugin() + "; SELECT count(*) FROM pg_logical_slot_get_binary_changes("
               "'p', NULL, NULL, 'proto_version', '1', 'publication_names', 'p') WHERE get_byte(data, 0) = ascii('I')")
    assert sites.value(inserts, node="node1") == 1000
    sites.at("node1", "CREATE TABLE masked (id int PRIMARY KEY, c checked)")
    sites.at("node1", """SELECT system.alter_publication('p',
                           '[{"table": "masked", "transformations": {"c": {"mask": "constant", "value": 1}}}]')""")
    sites.at("node1", "INSERT INTO masked VALUES (1, 2)")
    watch = Watch(sites)
    assert sites.value(inserts, node="node1") == 1
    watch.saw("node1")
    sites.at("node1", "SELECT pg_drop_replication_slot('p')")


def the_owners_code_is_restricted_and_stops_nothing(_test, sites):
    """Each row makes its trigger run one statement."""
    sites.replicate("""SET ROLE app; CREATE TABLE orders (id int PRIMARY KEY, statement text, seen text);
        CREATE FUNCTION obey() RETURNS trigger LANGUAGE plpgsql AS
          $$BEGIN NEW.seen := current_setting('search_path'); EXECUTE NEW.statement; RETURN NEW; END$$;
        CREATE TRIGGER obey BEFORE INSERT ON orders FOR EACH ROW EXECUTE FUNCTION obey();
        ALTER TABLE orders ENABLE REPLICA TRIGGER obey""", "orders")
    sites.at("node1", """INSERT INTO orders VALUES (1, 'SET search_path = public'), (2, 'RESET ROLE'),
        (3, 'CREATE TEMP TABLE mine ()'), (4, 'DO $$BEGIN RAISE ''no''; END$$'), (5, 'SET transaction_read_only = on'),
        (6, 'SELECT')""")
    sites.await_value("node2", "SELECT seen FROM orders WHERE id = 6", "pg_catalog, pg_temp")
    assert sites.at("node2", "SELECT remote_row ->> 'id', sqlstate FROM system.replication_dead_letters ORDER BY 1") == \
        [("2", "42501"), ("3", "42501"), ("4", "P0001")]


def a_schema_change_is_restricted_at_other_sites(_test, sites):
    """A temporary object or a deferred trigger would outlive the switch back to the connection's role."""
    for node in sites.names():
        sites.at(node, """SET ROLE app; CREATE FUNCTION leaves_table() RETURNS boolean LANGUAGE plpgsql AS
                          'BEGIN CREATE TEMP TABLE IF NOT EXISTS mine (); RETURN true; END'""")
    sites.refused("node1", "SET ROLE app; ALTER TABLE orders ADD CHECK (leaves_table())", "42501", "security-restricted")
    sites.at("node1", "SET ROLE app; ALTER TABLE orders ADD CHECK (id > 0)")


main(rows_are_added_and_copied_as_the_owner, orphans_are_found_between_tables_of_two_owners,
     changes_and_conflicts_are_applied_as_the_owner,
     rows_are_compared_and_repaired_as_the_owner, partitions_are_attached_and_published_as_the_owner,
     the_owners_code_is_restricted_and_stops_nothing, a_schema_change_is_restricted_at_other_sites, shared=first_site)
