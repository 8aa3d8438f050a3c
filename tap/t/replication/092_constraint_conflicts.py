#!/usr/bin/python3
"""Writes that break a constraint only together end as on one server, and no row stops a stream."""
from pgquorum_tap import main, wait_for
from pgquorum_tap.migrations import OwnedSchema
from pgquorum_tap.sites import GROUP

A, B = "node1", "node2"
SCHEMA = """
CREATE TABLE person (id int PRIMARY KEY, mail text UNIQUE);
CREATE TABLE ticket (id int PRIMARY KEY, title text, assignee bigint REFERENCES person ON DELETE SET NULL,
                     queue int DEFAULT 0 REFERENCES person ON DELETE SET DEFAULT, urgent boolean,
                     CHECK (NOT urgent OR assignee IS NOT NULL));
CREATE TABLE note (id int PRIMARY KEY, ticket int REFERENCES ticket, author int REFERENCES person ON DELETE CASCADE,
                   editor int REFERENCES person ON DELETE CASCADE, mail text REFERENCES person (mail) ON UPDATE CASCADE);
CREATE TABLE score (id int PRIMARY KEY, person int REFERENCES person ON DELETE SET NULL,
                    n crdt.pn_counter DEFAULT 0, u int UNIQUE);
CREATE TABLE shop (id int PRIMARY KEY, name text UNIQUE, manager int NOT NULL);
CREATE TABLE staff (id int PRIMARY KEY, name text UNIQUE, shop int NOT NULL REFERENCES shop INITIALLY DEFERRED);
ALTER TABLE shop ADD FOREIGN KEY (manager) REFERENCES staff INITIALLY DEFERRED;
CREATE TABLE link (id int PRIMARY KEY, name text, body text);
CREATE UNIQUE INDEX ON link (lower(name));
INSERT INTO person SELECT i, 'mail ' || i FROM generate_series(0, 20) i"""


def two_sites(test):
    sites = test.cluster(OwnedSchema).ready()
    sites.migrate(A, SCHEMA)
    return sites


def apart(sites, *writes):
    """Pairs of a site and a transaction, in the order of time. No site hears of the other's before all are done."""
    sites.settle()
    sites.cut()
    for node, statement in writes:
        sites.migrate(node, statement)
    sites.heal()
    sites.settle()


def now(sites, query, rows):
    for node in sites.names():
        assert sites.at(node, query) == rows, (node, query, sites.at(node, query))


def soon(sites, query, rows):
    for node in sites.names():
        try:
            wait_for(lambda: sites.at(node, query) == rows, f"{node}: {query} gives {rows}")
        except AssertionError as error:
            raise AssertionError(sites.at(node, query), sites.at(node, "TABLE system.displaced_rows")) from error


def displaced(table):
    return f"SELECT (row_value ->> 'id')::int FROM system.displaced_rows WHERE table_name = '{table}' ORDER BY 1"


def referential_actions_reach_concurrent_rows(_test, sites):
    sites.migrate(A, "INSERT INTO ticket VALUES (1, 'old', 1, 1); INSERT INTO note VALUES (1, 1);"
                     "INSERT INTO score VALUES (1, 1); INSERT INTO note (id, mail) VALUES (5, 'mail 5')")
    apart(sites,
          (A, "DELETE FROM person WHERE id IN (1, 2, 3)"),
          (A, "UPDATE person SET mail = 'renamed' WHERE id = 5"),
          (A, "UPDATE ticket SET title = 'loses' WHERE id = 1"),
          (B, "UPDATE ticket SET title = 'new' WHERE id = 1; UPDATE score SET n = n + 1"),
          (B, "INSERT INTO ticket VALUES (2, 'inserted', 2, 4), (3, 'needs an assignee', 2, 4);"
              "UPDATE ticket SET urgent = true WHERE id = 3"),
          (B, "INSERT INTO note (id, author, editor) VALUES (3, 3, 3)"),
          (B, "UPDATE note SET editor = 4 WHERE id = 5; INSERT INTO note (id, mail) VALUES (6, 'mail 5')"))
    now(sites, "SELECT id, title, assignee, queue FROM ticket ORDER BY 1", [(1, "new", None, 0), (2, "inserted", None, 4)])
    now(sites, "SELECT person, n::bigint FROM score", [(None, 1)])
    now(sites, displaced("ticket"), [(3,)])
    soon(sites, "SELECT id, editor, mail FROM note ORDER BY 1", [(1, None, None), (5, 4, "renamed"), (6, None, "renamed")])
    soon(sites, displaced("note"), [(3,)])
    sites.settle()
    wait_for(lambda: sites.value("SELECT pgquorum_internal.collect_tombstones()", node=A) is not None and
             not sites.at(A, displaced("note")), "maintenance finishes the cascade")
    soon(sites, displaced("note"), [])
    now(sites, displaced("ticket"), [(3,)])


def a_new_parent_does_not_get_the_old_ones_children(_test, sites):
    sites.migrate(A, "INSERT INTO person VALUES (1), (2), (3)")
    soon(sites, "SELECT assignee FROM ticket WHERE id = 3", [(2,)])  # it was never inserted without one
    soon(sites, "TABLE pgquorum_internal.adjusted_row", [])
    now(sites, "SELECT assignee, queue FROM ticket WHERE id < 3 ORDER BY id", [(None, 0), (None, 4)])
    now(sites, "SELECT person, n::bigint FROM score", [(None, 1)])
    now(sites, "SELECT id FROM note WHERE id = 3", [])


def a_parent_that_survives_keeps_its_children(_test, sites):
    apart(sites, (A, "DELETE FROM person WHERE id = 6"), (B, "INSERT INTO ticket VALUES (6, '', 6, 6)"),
          (B, "UPDATE person SET mail = 'later' WHERE id = 6"))
    soon(sites, "SELECT assignee, queue FROM ticket WHERE id = 6", [(6, 6)])
    sites.assert_equal()


def a_cleared_reference_outlasts_its_foreign_key(_test, sites):
    sites.migrate(A, "CREATE TABLE task (id int PRIMARY KEY, person int REFERENCES person ON DELETE SET NULL)")
    apart(sites, (A, "DELETE FROM person WHERE id = 7"), (B, "INSERT INTO task VALUES (1, 7)"))
    sites.migrate(B, "ALTER TABLE task DROP CONSTRAINT task_person_fkey")
    soon(sites, "TABLE pgquorum_internal.adjusted_row", [])
    now(sites, "TABLE task", [(1, None)])


def cycles_are_settled_as_sets(_test, sites):
    def pair(key, shop, staff):
        return f"INSERT INTO shop VALUES ({key}, '{shop}', {key}); INSERT INTO staff VALUES ({key}, '{staff}', {key});"
    both = "SELECT s.id FROM shop s JOIN staff m ON m.id = s.manager ORDER BY 1"
    apart(sites, (A, "INSERT INTO link VALUES (1, 'tag')"), (B, pair(1, "a", "a") + "INSERT INTO link VALUES (2, 'tag')"))
    now(sites, both, [(1,)])
    # Shops 3 and 4 each have the later row of one name.
    apart(sites, (A, pair(2, "b", "b")), (A, "UPDATE staff SET name = 'B' WHERE id = 2"), (B, pair(5, "b", "e")),
          (A, pair(3, "c", "c")), (B, pair(4, "c", "c")), (A, "UPDATE staff SET name = name WHERE id = 3"))
    soon(sites, both, [(1,), (3,), (5,)])
    sites.migrate(B, "UPDATE shop SET name = 'e' WHERE id = 5")
    soon(sites, both, [(1,), (2,), (3,), (5,)])
    soon(sites, "TABLE pgquorum_internal.adjusted_row", [])
    stamps = ("SELECT pg_xact_commit_timestamp(s.xmin), pg_xact_commit_timestamp(m.xmin)"
              " FROM shop s JOIN staff m USING (id) WHERE id = 2")
    (shop, staff), = sites.at(A, stamps)
    assert shop < staff
    now(sites, stamps, [(shop, staff)])


def a_delete_reaches_displaced_rivals(_test, sites):
    large = "(SELECT string_agg(md5(i::text), '') FROM generate_series(1, 500) i)"
    apart(sites, (A, f"INSERT INTO link VALUES (3, 'X', {large}), (4, 'y', ''), (5, 'z', 'first');"
                     "INSERT INTO score (id, n, u) VALUES (2, 5, 7)"),
          (B, "INSERT INTO link VALUES (6, 'x', ''), (7, 'y', ''), (8, 'z', 'second'); INSERT INTO score (id, u) VALUES (3, 7)"))
    sites.migrate(A, "BEGIN; DELETE FROM link; ROLLBACK")
    now(sites, displaced("link"), [(1,), (3,), (4,), (5,)])
    sites.migrate(B, "DELETE FROM link WHERE id = 6; DELETE FROM score WHERE u = 7")
    sites.settle()
    now(sites, displaced("link"), [(1,), (4,), (5,)])
    now(sites, displaced("score"), [])
    assert sites.at(B, "SELECT length(local_row ->> 'body') FROM system.replication_conflicts"
                       " WHERE kind = 'delete_displaced' AND table_name = 'public.link'") == [(16000,)]
    said = sites.migrate(A, "BEGIN", "ALTER TABLE link ADD size int",
                         "UPDATE link SET size = length(body) WHERE id = 8", "COMMIT")
    assert "deleted a displaced row" in said, said
    now(sites, displaced("link"), [(1,), (4,)])
    sites.migrate(A, "UPDATE link SET name = 'free' WHERE id = 7")
    soon(sites, "SELECT id, size FROM link ORDER BY 1", [(2, None), (4, None), (7, None), (8, 6)])
    now(sites, "SELECT id FROM score WHERE u = 7", [])
    sites.migrate(A, "TRUNCATE link")
    sites.assert_equal()
    now(sites, displaced("link"), [])
    now(sites, "TABLE link", [])


def a_row_that_keeps_failing_is_a_dead_letter(_test, sites):
    """One error looks as if it might pass. The other comes only at the commit, as the table is a superuser's."""
    fails = ("SET pgquorum.replicate_ddl = off; CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS"
             " $$BEGIN RAISE 'not this row' USING ERRCODE = '{}'; END$$; ALTER TABLE link OWNER TO postgres;"
             " CREATE CONSTRAINT TRIGGER fail AFTER INSERT ON link {} FOR EACH ROW"
             " WHEN (NEW.id % 10 = {}) EXECUTE FUNCTION fail();"
             " ALTER TABLE link ENABLE ALWAYS TRIGGER fail; GRANT ALL ON link TO app")
    sites.sql(fails.format("40001", "", 1), node=A, user="postgres")
    sites.sql(fails.format("P0001", "INITIALLY DEFERRED", 2), node=B, user="postgres")
    for first in (10, 20):
        sites.migrate(A, f"INSERT INTO link (id) VALUES ({first + 2}), ({first + 3})")
        sites.migrate(B, f"INSERT INTO link (id) VALUES ({first + 1}), ({first + 4})")
    sites.settle()
    for node, state in ((A, "40001"), (B, "P0001")):
        assert sites.at(node, "SELECT sqlstate FROM system.replication_dead_letters") == [(state,)] * 2, node
        assert sites.at(node, "SELECT severity FROM system.replication_alerts WHERE alert = 'rows put aside'") == [("critical",)]
        assert sites.value("SELECT count(*) FROM link", node=node) == 6
        sites.sql("SET pgquorum.replicate_ddl = off; DROP FUNCTION fail CASCADE", node=node, user="postgres")
    sites.at(B, "SELECT system.retry_dead_letter(id) FROM system.replication_dead_letters")
    soon(sites, "SELECT count(*) FROM link", [(8,)])


def a_joining_site_gets_a_cleared_reference_as_it_was_written(test, _shared):
    sites = test.cluster(OwnedSchema, nodes=3)
    sites.outside = {"node3"}
    sites.ready().migrate(A, SCHEMA)
    apart(sites, (A, "INSERT INTO person VALUES (30, 'same'); INSERT INTO ticket VALUES (1, '', 30), (2, '', 1)"),
          (B, "INSERT INTO person VALUES (31, 'same')"))
    sites.at("node3", "CREATE ROLE app LOGIN; CREATE ROLE reader; CREATE ROLE site LOGIN IN ROLE pgquorum_site, app;"
                      " ALTER SCHEMA public OWNER TO app")
    sites.at("node3", f"SELECT system.join_replication_group('{GROUP}', %s, %s, copy_schema => true)",
             (sites.address(A), sites.address("node3")))
    sites.outside = frozenset()
    sites.await_value("node3", "SELECT bool_and(captured) FROM system.replicated_tables", True)
    soon(sites, "SELECT assignee FROM ticket ORDER BY id", [(None,), (1,)])
    sites.migrate(B, "UPDATE person SET mail = 'other' WHERE id = 31")
    soon(sites, "SELECT assignee FROM ticket ORDER BY id", [(30,), (1,)])


main(referential_actions_reach_concurrent_rows, a_new_parent_does_not_get_the_old_ones_children,
     a_parent_that_survives_keeps_its_children, a_cleared_reference_outlasts_its_foreign_key,
     cycles_are_settled_as_sets, a_delete_reaches_displaced_rivals,
     a_row_that_keeps_failing_is_a_dead_letter, a_joining_site_gets_a_cleared_reference_as_it_was_written, shared=two_sites)
