#!/usr/bin/python3
"""Adding tables and schemas changes no row, fires no trigger, and takes effect at all sites or at none."""
import psycopg2
from pgquorum_tap import main, wait_for
from pgquorum_tap.sites import GROUP, Sites

FAIL = "CREATE FUNCTION fail() RETURNS {} LANGUAGE plpgsql AS 'BEGIN RAISE ''fired''; END'"


def add(*tables):
    return f"SELECT system.add_replicated_table('{GROUP}', t::regclass) FROM unnest('{{{','.join(tables)}}}'::text[]) t"


def everywhere(sites, statement):
    for node in sites.names():
        sites.at(node, statement)


def listed(sites, table):
    return [sites.value("SELECT count(*) FROM system.replicated_tables WHERE table_name = %s", (table,), node)
            for node in sites.names()]


def three_sites(test):
    sites = test.cluster(Sites, nodes=3, settings={"fsync": "off", "max_prepared_transactions": 4}).group()
    everywhere(sites, FAIL.format("trigger") + "; CREATE EXTENSION citext; CREATE EXTENSION ltree")
    return sites


def rows_stay_as_they_are_and_no_trigger_fires(_test, sites):
    everywhere(sites, "CREATE TABLE item (id int PRIMARY KEY, v text UNIQUE); CREATE TABLE tally (id int PRIMARY KEY,"
                      " n crdt.pn_counter DEFAULT 5)")
    sites.at("node2", "INSERT INTO item SELECT i, i FROM generate_series(1, 700) i; INSERT INTO tally VALUES (1)")
    sites.at("node2", "UPDATE item SET v = 'alone' WHERE id = 7")
    everywhere(sites, "ALTER TABLE item ADD CHECK (id NOT IN (6, 7)) NOT VALID, ADD FOREIGN KEY (id) REFERENCES tally NOT VALID")
    for table in ("item", "tally"):
        everywhere(sites, f"CREATE TRIGGER fail BEFORE INSERT OR UPDATE OR DELETE ON {table} FOR EACH ROW"
                          f" EXECUTE FUNCTION fail(); ALTER TABLE {table} ENABLE ALWAYS TRIGGER fail")
    everywhere(sites, FAIL.format("event_trigger").replace("fail", "no_ddl") + """;
               CREATE EVENT TRIGGER no_ddl ON ddl_command_start EXECUTE FUNCTION no_ddl()""")
    stamped = "SELECT id, v, pg_xact_commit_timestamp(xmin) FROM item ORDER BY id"
    before = sites.at("node2", stamped)
    sites.at("node2", add("item", "tally"))
    for node in sites.names():
        sites.at(node, "SELECT system.await_all_sites('30 s')")
        assert sites.at(node, stamped) == before, node
    everywhere(sites, "DROP EVENT TRIGGER no_ddl; SET pgquorum.replicate_ddl = off;"
                      " DROP TRIGGER fail ON item; DROP TRIGGER fail ON tally")
    everywhere(sites, "UPDATE tally SET n = n + 1")
    sites.at("node3", "UPDATE item SET v = 'from 3' WHERE id = 1")
    sites.settle("item", "tally")
    assert sites.at("node1", "SELECT n::bigint, (SELECT count(*) FROM system.replication_conflicts) FROM tally") == [(8, 0)]


def a_failed_add_leaves_no_trace(_test, sites):
    everywhere(sites, "CREATE TABLE one (id serial PRIMARY KEY); CREATE TABLE unfit (id float PRIMARY KEY);"
                      " CREATE TABLE two (id int);"
                      " CREATE CONSTRAINT TRIGGER late AFTER INSERT ON two INITIALLY DEFERRED FOR EACH ROW"
                      " EXECUTE FUNCTION fail()")
    sites.refused("node1", add("one", "unfit"), "55000", "equal bytes")
    sites.at("node1", f"BEGIN; {add('one')}; ROLLBACK")
    sites.at("node1", f"BEGIN; SAVEPOINT s; {add('one')}; ROLLBACK TO s; COMMIT")
    sites.refused("node1", f"{add('one')}; INSERT INTO two VALUES (1)", "P0001", "fired")
    sites.refused("node1", f"BEGIN; {add('one')}; PREPARE TRANSACTION 'p'", "0A000", "cannot be prepared")
    # The last site gets a row between the call and its commit.
    session = sites.admin("node1")
    session.autocommit = False
    session.cursor().execute(add("one"))
    sites.at("node3", "INSERT INTO one VALUES (1)")
    try:
        session.commit()
        raise AssertionError("committed")
    except psycopg2.Error as error:
        assert "not empty at site 3" in str(error), error
    session.close()
    assert listed(sites, "one") == [0, 0, 0]
    for node in sites.names():
        assert sites.value("SELECT increment_by FROM pg_sequences WHERE sequencename = 'one_id_seq'", node=node) == 1


def a_crash_during_the_commit_ends_the_same_everywhere(_test, sites):
    for table, message, expected in (("lost", "PREPARE TRANSACTION", 0), ("kept", "COMMIT PREPARED", 1)):
        everywhere(sites, f"CREATE TABLE {table} (id int PRIMARY KEY)")
        sites.at("node1", f"INSERT INTO {table} VALUES (1)")
        sites.dies_at("node1", "node3", message, False, lambda t=table: sites.at("node1", add(t)))
        wait_for(lambda: not any(sites.at(node, "SELECT FROM pg_prepared_xacts") for node in sites.names()), "all is decided")
        assert listed(sites, table) == [expected] * 3, table
    sites.settle("kept")


def foreign_keys_may_have_any_shape(_test, sites):
    everywhere(sites, """
        CREATE TABLE department (id int PRIMARY KEY, head int, mail citext UNIQUE, path ltree UNIQUE);
        CREATE TABLE employee (id int PRIMARY KEY, department int REFERENCES department, mail citext REFERENCES department (mail),
                               path ltree REFERENCES department (path));
        ALTER TABLE department ADD FOREIGN KEY (head) REFERENCES employee;
        CREATE TABLE pay (id int PRIMARY KEY, employee int) PARTITION BY RANGE (id);
        CREATE TABLE pay_checked PARTITION OF pay (FOREIGN KEY (employee) REFERENCES employee) FOR VALUES FROM (0) TO (10);
        CREATE TABLE pay_rest PARTITION OF pay DEFAULT""")
    tables = ("pay", "employee", "department")
    sites.at("node1", """INSERT INTO department VALUES (1, NULL, 'Info', 'a.b');
        INSERT INTO employee VALUES (1, 1, 'INFO', 'a.b'), (2, 1, NULL, NULL); UPDATE department SET head = 1;
        INSERT INTO pay SELECT i, CASE WHEN i < 10 THEN 1 ELSE 99 END FROM generate_series(5, 15) i""")
    sites.refused("node1", add("pay"), "55000", "or in the same transaction")
    sites.at("node1", add(*tables))
    sites.settle(*tables)
    sites.at("node2", "INSERT INTO employee VALUES (3, 1, 'info', 'a.b'); INSERT INTO pay VALUES (1, 3), (20, 98)")
    sites.settle(*tables)
    sites.cut()
    sites.at("node1", "DELETE FROM employee WHERE id = 2")
    sites.at("node3", "INSERT INTO pay VALUES (2, 2), (22, 2)")
    sites.heal()
    sites.settle(*tables)
    for node in sites.names():
        assert sites.at(node, "SELECT table_name, row_value ->> 'id' FROM system.displaced_rows") == [("pay", "2")], node


def a_schema_is_added_whole_or_not_at_all(_test, sites):
    call = f"SELECT system.add_replicated_schema('{GROUP}', '%s')"
    sites.refused("node1", call % "s", "3F000")
    sites.refused("node1", call % "pg_catalog", "22023")
    everywhere(sites, "CREATE SCHEMA s CREATE TABLE a (id int PRIMARY KEY) CREATE TABLE log (line text) CREATE SEQUENCE ids")
    sites.at("node3", "CREATE TABLE s.extra (id int)")
    sites.refused("node1", call % "s", "42P16", "exists at site 3")
    assert listed(sites, "s.a") == [0, 0, 0]
    sites.at("node3", "DROP TABLE s.extra")
    sites.at("node1", call % "s")
    everywhere(sites, "INSERT INTO s.a VALUES (nextval('s.ids'))")
    sites.settle("s.a")
    for node in sites.names():
        assert sites.at(node, "SELECT schema_name, (SELECT count(*) FROM s.a) FROM pgquorum_internal.replicated_schema") == \
            [("s", 3)]


def prepared_transactions_are_optional(_test, sites):
    sites.at("node2", "ALTER SYSTEM SET max_prepared_transactions = 0")
    sites.stop("node2")
    sites.start("node2")
    sites.at("node1", f"BEGIN; {add('lost')}; ROLLBACK")
    assert listed(sites, "lost") == [0, 0, 0]
    sites.at("node1", f"INSERT INTO lost VALUES (2); {add('lost')}; INSERT INTO lost VALUES (3)")
    sites.settle("lost")
    assert len(sites.contents("node3", "lost")) == 3


main(rows_stay_as_they_are_and_no_trigger_fires, a_failed_add_leaves_no_trace,
     a_crash_during_the_commit_ends_the_same_everywhere, foreign_keys_may_have_any_shape, a_schema_is_added_whole_or_not_at_all,
     prepared_transactions_are_optional, shared=three_sites)
