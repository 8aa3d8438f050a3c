#!/usr/bin/python3
"""Tables whose key is a unique index, tables that inherit, and unlogged ones."""
import contextlib

from pgquorum_tap import main
from pgquorum_tap.migrations import OwnedSchema
from pgquorum_tap.sites import GROUP


def two_sites(test):
    return test.cluster(OwnedSchema).ready()


def key_of(sites, table):
    return sites.everywhere(f"SELECT string_agg(name, ' ' ORDER BY n) FROM pgquorum_internal.key_columns('{table}')")[0][0]


def rows(sites, table):
    sites.settle()
    return [row for (row,) in sites.everywhere(f"SELECT t::text FROM {table} t ORDER BY 1")]


def own_rows(sites, table):
    sites.settle()
    return [sites.value(f"SELECT array_agg(n ORDER BY n) FROM {table}", node=node) for node in sites.names()]


def is_replicated(sites, table):
    return sites.everywhere(f"SELECT count(*) FROM system.replicated_tables WHERE table_name = '{table}'") == [(1,)]


def concurrently(sites, *statements):
    """One at each site. They commit in that order, and none has seen another."""
    sites.settle()
    with contextlib.ExitStack() as stack:
        sessions = [stack.enter_context(contextlib.closing(sites.owner(node))) for node in sites.names()]
        for session, statement in zip(sessions, statements):
            session.cursor().execute(f"BEGIN; {statement}")
        for session in sessions:
            session.cursor().execute("COMMIT")
    sites.settle()


def a_unique_index_is_the_key(_test, sites):
    sites.migrate("node1", "CREATE TABLE post (id int PRIMARY KEY); INSERT INTO post VALUES (1), (2);"
                           " CREATE TABLE link (post int NOT NULL REFERENCES post ON DELETE CASCADE,"
                           " tag int NOT NULL, note json);"
                           " CREATE UNIQUE INDEX ON link (post, tag)", "INSERT INTO link VALUES (1, 1), (2, 1), (2, 2)")
    sites.settle()
    sites.cut()
    sites.at("node1", "DELETE FROM post WHERE id = 1; INSERT INTO link VALUES (2, 3, '1');"
                      " UPDATE link SET note = '1' WHERE tag = 1")
    sites.at("node2", "INSERT INTO link VALUES (2, 3, '2'); UPDATE link SET note = '2' WHERE (post, tag) = (2, 1);"
                      " UPDATE link SET tag = 4 WHERE tag = 2")
    sites.heal()
    assert rows(sites, "link") == ["(2,1,2)", "(2,3,2)", "(2,4,)"]
    sites.at("node2", "SELECT pg_replication_origin_create('unsent')")
    sites.at("node2", "SELECT pg_replication_origin_session_setup('unsent'), pg_replication_origin_xact_setup('0/0', now());"
                      " DELETE FROM link WHERE tag = 4")
    differing = f"SELECT DISTINCT key FROM system.verify_convergence('{GROUP}', 'link')"
    assert sites.at("node1", differing) == [({"post": "2", "tag": "4"},)]
    sites.at("node1", f"SELECT system.repair_row('{GROUP}', 'link', key, 1)"
                      " FROM system.replication_differences WHERE site_id = 1")
    sites.assert_equal()


def migrations_add_swap_and_drop_keys(_test, sites):
    sites.migrate("node1", "CREATE TABLE k (a int, b int NOT NULL, c int NOT NULL, f float NOT NULL UNIQUE);"
                           " CREATE UNIQUE INDEX ON k (b) WHERE b > 0; CREATE UNIQUE INDEX ON k ((c + 1))",
                  "INSERT INTO k SELECT i, i, i, i FROM generate_series(1, 12) i")
    steps = (("ALTER TABLE k ADD UNIQUE (a)", None), ("CREATE UNIQUE INDEX two ON k (c, b)", "c b"),
             ("CREATE UNIQUE INDEX CONCURRENTLY one ON k (c)", "c"), ("ALTER TABLE k ALTER a SET NOT NULL", "a"),
             ("ALTER TABLE k RENAME a TO z", "c"), ("ALTER TABLE k ADD PRIMARY KEY (b, z)", "b z"),
             ("ALTER TABLE k DROP CONSTRAINT k_pkey", "c"), ("DROP INDEX one, two", "z"),
             ("ALTER TABLE k ALTER z DROP NOT NULL", None))
    for number, (statement, key) in enumerate(steps, 1):
        sites.migrate("node1", statement)
        assert key_of(sites, "k") == key, statement
        assert sites.everywhere("SELECT count(*) FROM pgquorum_internal.tombstone WHERE relation = 'k'::regclass") == [(0,)]
        sites.migrate("node2", f"DELETE FROM k WHERE b = {number}; UPDATE k SET f = -f WHERE b = 12")
    assert rows(sites, "k") == ["(10,10,10,10)", "(11,11,11,11)", "(12,12,12,-12)"]
    sites.assert_equal()


def a_partition_has_the_key_of_its_table(_test, sites):
    sites.migrate("node1", "CREATE TABLE p (a int NOT NULL, b int NOT NULL, v int, UNIQUE (b, a)) PARTITION BY LIST (b);"
                           " CREATE TABLE p1 PARTITION OF p DEFAULT; CREATE UNIQUE INDEX ON p1 (a)",
                  "INSERT INTO p VALUES (1, 1), (2, 1)")
    assert key_of(sites, "p1") == "b a"
    sites.settle()
    sites.migrate("node2", "UPDATE p SET v = 1; DELETE FROM p WHERE a = 2")
    assert rows(sites, "p") == ["(1,1,1)"]


def another_key_at_one_site_makes_dead_letters(_test, sites):
    sites.migrate("node1", "CREATE TABLE odd (a text NOT NULL, b text)", "INSERT INTO odd VALUES ('a', 'b')")
    sites.settle()
    sites.at("node1", "SET pgquorum.replicate_ddl = off; CREATE UNIQUE INDEX here ON odd (a); DELETE FROM odd")
    sites.await_value("node2", "SELECT min(sqlstate) FROM system.replication_dead_letters", "42P16")
    sites.at("node2", "SET pgquorum.replicate_ddl = off; CREATE UNIQUE INDEX here ON odd (a);"
                      " SELECT system.retry_dead_letter(id) FROM system.replication_dead_letters")
    sites.await_value("node2", "SELECT count(*) FROM odd", 0)


def a_row_without_a_value_for_the_key_is_a_dead_letter(_test, sites):
    sites.migrate("node1", "CREATE TABLE loose (a text UNIQUE)")
    sites.at("node2", "SET pgquorum.replicate_ddl = off; ALTER TABLE loose ALTER a SET NOT NULL")
    sites.migrate("node1", "INSERT INTO loose VALUES (NULL)")
    sites.await_value("node2", "SELECT min(sqlstate) FROM system.replication_dead_letters", "23502")
    sites.refused("node1", "SET ROLE app; ALTER TABLE loose ALTER a DROP NOT NULL", "55000", "dead letters")
    sites.at("node2", "SELECT system.discard_dead_letter(id) FROM system.replication_dead_letters")
    sites.migrate("node1", "DROP TABLE loose")


def children_are_tables_of_their_own(_test, sites):
    sites.migrate("node1", "CREATE TABLE event (id int PRIMARY KEY, body text); CREATE TABLE plain () INHERITS (event);"
                           " CREATE TABLE keyed (PRIMARY KEY (id)) INHERITS (event); INSERT INTO event VALUES (1);"
                           " INSERT INTO plain VALUES (1), (2); INSERT INTO keyed VALUES (1), (2)")
    sites.migrate("node2", "UPDATE event SET body = 'x'", "DELETE FROM event WHERE id = 2",
                  "ALTER TABLE event RENAME body TO text; ALTER TABLE event ADD r float DEFAULT random()")
    assert len(rows(sites, "event")) == 3
    sites.migrate("node1", "UPDATE event SET r = 0", "ALTER TABLE plain NO INHERIT event", "TRUNCATE event",
                  "ALTER TABLE plain INHERIT event")
    assert rows(sites, "event") == ["(1,x,0)"]
    assert sites.at("node1", f"SELECT * FROM system.verify_convergence('{GROUP}')") == []
    sites.assert_equal()
    sites.migrate("node2", "DROP TABLE event CASCADE")
    assert not is_replicated(sites, "keyed")


def an_index_becomes_the_key_when_its_last_partition_is_attached(_test, sites):
    sites.migrate("node1", "CREATE TABLE late (n int NOT NULL, v int) PARTITION BY RANGE (n)",
                  "CREATE TABLE late_1 PARTITION OF late DEFAULT", "CREATE UNIQUE INDEX late_n ON ONLY late (n)",
                  "CREATE UNIQUE INDEX late_1_n ON late_1 (n)", "INSERT INTO late VALUES (1, 1)", "UPDATE late SET v = 2")
    attach = "ALTER INDEX late_n ATTACH PARTITION late_1_n"
    with contextlib.closing(sites.owner("node2")) as writer:  # of the table as it is without a key
        writer.cursor().execute("BEGIN; LOCK late IN ROW EXCLUSIVE MODE")
        sites.refused("node1", f"SET ROLE app; SET lock_timeout = '100ms'; {attach}", "55P03")
    sites.migrate("node1", attach)
    assert key_of(sites, "late") == "n"
    sites.migrate("node2", "UPDATE late SET v = 3")
    assert rows(sites, "late") == ["(1,3)"]


def a_parent_must_be_replicated(_test, sites):
    for node in sites.names():
        sites.at(node, "SET pgquorum.replicate_ddl = off; CREATE SCHEMA own AUTHORIZATION app; SET ROLE app;"
                       " CREATE TABLE own.parent (n int); CREATE TABLE own.child () INHERITS (own.parent)")
    sites.at("node1", "INSERT INTO own.parent VALUES (1); INSERT INTO own.child VALUES (2)")
    add = f"SELECT system.add_replicated_table('{GROUP}', 'own.%s');"
    sites.refused("node1", add % "child", "55000", "Add table own.parent first")
    sites.at("node1", add % "child" + add % "parent")
    assert rows(sites, "own.parent") == ["(1)", "(2)"]


def unlogged_tables_keep_their_rows(_test, sites):
    sites.migrate("node1", "CREATE UNLOGGED TABLE u (n int PRIMARY KEY); INSERT INTO u VALUES (1)", "ALTER TABLE u ADD v int")
    sites.migrate("node2", "INSERT INTO u VALUES (2, 2)")
    assert own_rows(sites, "u") == [[1], [2]]
    sites.migration_fails("node1", "ALTER TABLE u SET LOGGED", "55000", "different rows")
    sites.migrate("node2", "TRUNCATE u")
    sites.migrate("node1", "ALTER TABLE u SET LOGGED")
    sites.migrate("node2", "INSERT INTO u VALUES (3)")
    assert own_rows(sites, "u") == [[1, 3], [1, 3]]
    sites.migrate("node2", "INSERT INTO u VALUES (4); ALTER TABLE u SET UNLOGGED; DELETE FROM u WHERE n = 1")
    assert own_rows(sites, "u") == [[1, 3, 4], [3, 4]] and not is_replicated(sites, "u")
    sites.migrate("node1", "CREATE UNLOGGED TABLE loaded (n int); INSERT INTO loaded VALUES (1); ALTER TABLE loaded SET LOGGED",
                  "DROP TABLE u")
    assert own_rows(sites, "loaded") == [[1], [1]]
    sites.migrate("node1", "CREATE UNLOGGED TABLE staged (n serial PRIMARY KEY)",
                  "INSERT INTO staged SELECT generate_series(1, 1000)", "ALTER TABLE staged SET LOGGED")
    assert sites.value("INSERT INTO staged DEFAULT VALUES RETURNING n", node="node2") > 1000
    sites.settle()
    sites.assert_equal()


def a_published_column_list_is_refused_until_the_table_is_added(_test, sites):
    for node in sites.names():
        sites.at(node, "SET ROLE app; CREATE TABLE own.account (id int PRIMARY KEY, plan text, secret text)")
    publish = """SELECT system.create_publication('plans', '[{"table": "own.account", "columns": ["id", "plan"]}]')"""
    add = f"SELECT system.add_replicated_table('{GROUP}', 'own.account')"
    sites.at("node1", f"INSERT INTO own.account VALUES (1); {publish}")
    sites.refused("node1", add, "55000", "Drop the publication")
    for statement in ("SELECT system.drop_publication('plans')", add, publish, "UPDATE own.account SET plan = 'paid'"):
        sites.at("node1", statement)
    assert rows(sites, "own.account") == ["(1,paid,)"]


def keys_change_within_and_across_partitions(_test, sites):
    sites.migrate("node1", "CREATE TABLE bin (shelf int, id int, label text, PRIMARY KEY (shelf, id), UNIQUE (shelf, label))"
                           " PARTITION BY LIST (shelf); CREATE TABLE bin_1 PARTITION OF bin FOR VALUES IN (1);"
                           " CREATE TABLE bin_n (label text, id int NOT NULL, shelf int NOT NULL);"
                           " ALTER TABLE bin ATTACH PARTITION bin_n DEFAULT; INSERT INTO bin VALUES (1, 1), (1, 2);"
                           " CREATE TABLE bolt (n int PRIMARY KEY, shelf int, id int,"
                           " FOREIGN KEY (shelf, id) REFERENCES bin ON UPDATE CASCADE); INSERT INTO bolt VALUES (1, 1, 2)")
    sites.migrate("node2", "UPDATE bin SET shelf = id, id = id + 10")
    assert rows(sites, "bin") + rows(sites, "bolt") == ["(1,11,)", "(2,12,)", "(1,2,12)"]
    concurrently(sites, "UPDATE bin SET label = 'lost' WHERE id = 11", "UPDATE bin SET shelf = 3 WHERE id = 11")
    assert rows(sites, "bin") == ["(2,12,)", "(3,11,)"]
    concurrently(sites, "INSERT INTO bin VALUES (1, 1, 'x')", "INSERT INTO bin VALUES (1, 2, 'x')")
    sites.migrate("node2", "UPDATE bin SET shelf = 4 WHERE id = 2")
    for node in sites.names():  # a move deletes no displaced rival
        sites.await_value(node, "SELECT array_agg(shelf ORDER BY id) FROM bin WHERE label = 'x'", [1, 4])
    sites.migrate("node1", "ALTER TABLE bin ADD uses int DEFAULT 1 CHECK (crdt.is_counter(uses))")
    sites.refused("node1", "UPDATE bin SET shelf = 5 WHERE id = 1", "0A000", "cannot leave partition")
    concurrently(sites, *2 * ["UPDATE bin SET id = 3 WHERE id = 1"])
    assert rows(sites, "bin_1") == ["(1,3,x,1)"]
    sites.assert_equal()


def rows_outlive_their_last_column(_test, sites):
    sites.migrate("node1", "CREATE TABLE bare (id int PRIMARY KEY)", "INSERT INTO bare VALUES (1), (2)",
                  "ALTER TABLE bare DROP id; INSERT INTO bare DEFAULT VALUES")
    concurrently(sites, "INSERT INTO bare SELECT FROM generate_series(1, 2)",
                 "DELETE FROM bare WHERE ctid = (SELECT min(ctid) FROM bare)")
    assert rows(sites, "bare") == 4 * ["()"]
    assert sites.at("node1", f"SELECT * FROM system.verify_convergence('{GROUP}', 'bare')") == []
    sites.migrate("node2", "ALTER TABLE bare ADD n int GENERATED ALWAYS AS (1) STORED", "UPDATE bare SET n = DEFAULT")
    assert rows(sites, "bare") == 4 * ["(1)"]
    sites.migrate("node1", "TRUNCATE bare")
    assert rows(sites, "bare") == []
    sites.assert_equal()


def a_row_of_a_child_table_satisfies_no_foreign_key(_test, sites):
    """As a copy looks for rows whose parent is missing."""
    sites.migrate("node1", "CREATE TABLE city (id int PRIMARY KEY); CREATE TABLE capital () INHERITS (city);"
                           " CREATE TABLE street (city int PRIMARY KEY REFERENCES city); INSERT INTO capital VALUES (1)")
    with contextlib.closing(sites.admin("node1")) as session, session.cursor() as cursor:
        cursor.execute("BEGIN; SET pgquorum.replicate_ddl = off; SET session_replication_role = replica;"
                       " INSERT INTO street VALUES (1); SELECT child::regclass::text FROM pgquorum_internal.all_orphans()")
        assert cursor.fetchall() == [("street",)]


def choosing_a_version_leaves_child_tables_alone(_test, sites):
    for node in sites.names():
        sites.at(node, "SET pgquorum.replicate_ddl = off; SET ROLE app; CREATE TABLE offer (id int PRIMARY KEY, v int)")
    sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', 'offer', 'multi_value')")
    sites.migrate("node1", "CREATE TABLE bargain () INHERITS (offer)", "INSERT INTO offer VALUES (1, 0), (2, 0)",
                  "INSERT INTO bargain TABLE offer")
    concurrently(sites, "UPDATE ONLY offer SET v = 1; DELETE FROM ONLY offer WHERE id = 2", "UPDATE ONLY offer SET v = 2")
    sites.migrate("node1", *(f"""SELECT system.choose_row_version('offer', '{{"id": "{n}"}}', 1)""" for n in (1, 2)))
    assert (rows(sites, "ONLY offer"), rows(sites, "bargain")) == (["(1,1)"], ["(1,0)", "(2,0)"])


main(a_unique_index_is_the_key, migrations_add_swap_and_drop_keys, a_partition_has_the_key_of_its_table,
     another_key_at_one_site_makes_dead_letters, a_row_without_a_value_for_the_key_is_a_dead_letter,
     children_are_tables_of_their_own, an_index_becomes_the_key_when_its_last_partition_is_attached,
     a_parent_must_be_replicated,
     unlogged_tables_keep_their_rows, a_published_column_list_is_refused_until_the_table_is_added,
     keys_change_within_and_across_partitions,
     rows_outlive_their_last_column,
     a_row_of_a_child_table_satisfies_no_foreign_key,
     choosing_a_version_leaves_child_tables_alone,
     shared=two_sites)
