#!/usr/bin/python3
"""Writes that break a constraint only together end as on one server, and no row stops a stream."""
import contextlib
import itertools
import re

from pgquorum_tap import main, wait_for
from pgquorum_tap.migrations import SITE_ROLE, OwnedSchema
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
    soon(sites, displaced("note"), [])
    sites.await_value(B, "SELECT reason ~ 'action fails.*ticket_check' FROM system.displaced_rows", True)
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
    apart(sites, (A, "DELETE FROM person WHERE id = 7; UPDATE person SET id = 112 WHERE id = 12"),
          (B, "INSERT INTO task VALUES (1, 7), (2, 12)"))
    sites.migrate(B, "ALTER TABLE task DROP CONSTRAINT task_person_fkey")
    soon(sites, "TABLE pgquorum_internal.adjusted_row", [])
    soon(sites, displaced("task"), [])
    now(sites, "TABLE task ORDER BY 1", [(1, None), (2, 12)])


def as_on_one_server(sites, schema, parents, children):
    """The sites end as one server does on which `children` ran first, although they ran after `parents` and at another site."""
    tables = re.findall(r"CREATE TABLE (\w+)", schema)
    rows = " UNION ALL ".join(f"SELECT '{table}' || t::text FROM {table} t" for table in tables) + " ORDER BY 1"
    with contextlib.closing(sites.admin(A)) as session, session.cursor() as plain:
        for statement in (schema.replace("CREATE TABLE", "CREATE TEMP TABLE"), children, *parents, rows):
            plain.execute(statement)
        expected = plain.fetchall()
    sites.migrate(A, schema)
    apart(sites, *[(A, statement) for statement in parents], (B, children))
    soon(sites, rows, expected)
    soon(sites, f"SELECT * FROM system.displaced_rows WHERE table_name = ANY (ARRAY{tables})", [])
    sites.assert_equal()


def children_follow_a_new_key(_test, sites):
    """With a key that contains it, a counter, a large value, or no key; in a cycle; through two updates and two levels."""
    follows = "ON UPDATE CASCADE ON DELETE CASCADE"
    as_on_one_server(sites, f"""
        CREATE TABLE org (id int PRIMARY KEY, slug text UNIQUE, head int);
        CREATE TABLE head (id int PRIMARY KEY, org text REFERENCES org (slug) {follows}, name text);
        CREATE TABLE project (org int REFERENCES org {follows}, n int, body text, PRIMARY KEY (org, n));
        CREATE TABLE visit (org int, n int, FOREIGN KEY (org, n) REFERENCES project {follows});
        CREATE TABLE hit (id int PRIMARY KEY, org int REFERENCES org {follows}, n int CHECK (crdt.is_counter(n)));
        ALTER TABLE org ADD FOREIGN KEY (head) REFERENCES head;
        INSERT INTO org VALUES (1, 'a'), (2, 'b'), (3, 'c'); INSERT INTO hit VALUES (1, 1, 10);
        INSERT INTO head VALUES (1, 'c'); UPDATE org SET head = 1 WHERE id = 3""",
                     ("UPDATE org SET id = 11 WHERE id = 1; UPDATE hit SET n = n + 1 WHERE id = 1",
                      "DELETE FROM org WHERE id = 2",
                      "UPDATE org SET id = 21 WHERE id = 11", "UPDATE org SET slug = 'd' WHERE id = 3"),
                     "INSERT INTO project SELECT o, 1, string_agg(md5(i::text), '')"
                     " FROM generate_series(1, 2) o, generate_series(1, 500) i GROUP BY o;"
                     "INSERT INTO visit VALUES (1, 1), (1, 1), (2, 1); UPDATE head SET name = 'new';"
                     "UPDATE hit SET n = n + 2; INSERT INTO hit VALUES (2, 1, 5), (3, 2, 5)")
    assert sites.at(B, "SELECT table_name FROM system.replication_conflicts WHERE kind = 'delete_displaced'"
                       " AND local_row ->> 'org' = '2' ORDER BY 1") == [("public.hit",), ("public.project",), ("public.visit",)]


def an_update_and_a_delete_each_get_their_action(_test, sites):
    actions = ("CASCADE", "SET NULL", "SET DEFAULT")
    children = {f"child_{n}": f"(id int {key}, note text, parent int DEFAULT length(current_user) * 0"
                              f" REFERENCES parent ON UPDATE {update} ON DELETE {delete})"
                for n, (key, update, delete) in enumerate(itertools.product(("PRIMARY KEY", ""), actions, actions))}
    as_on_one_server(sites, "CREATE TABLE parent (id int PRIMARY KEY); INSERT INTO parent VALUES (0), (1), (2);" +
                     "".join(f"CREATE TABLE {name} {columns}; INSERT INTO {name} VALUES (1, '', 1), (2, '', 2);"
                             for name, columns in children.items()),
                     ("UPDATE parent SET id = 3 WHERE id = 1; DELETE FROM parent WHERE id = 2",),
                     "".join(f"UPDATE {name} SET note = 'new'; INSERT INTO {name} VALUES (3, '', 1), (4, '', 2);"
                             for name in children))


def an_update_does_not_get_the_action_of_a_delete(_test, sites):
    """One server refuses either the update or the child's write. Parents 1 to 3 are updated, moved, and updated and deleted."""
    sites.migrate(A, "CREATE TABLE team (id int PRIMARY KEY) PARTITION BY LIST (id);"
                     "CREATE TABLE team_1 PARTITION OF team DEFAULT; CREATE TABLE team_2 PARTITION OF team FOR VALUES IN (12);"
                     "CREATE TABLE player (id int PRIMARY KEY, team int REFERENCES team ON DELETE SET NULL,"
                     " mail text DEFAULT 'mail 0' REFERENCES person (mail) ON DELETE SET DEFAULT ON UPDATE RESTRICT);"
                     "CREATE TABLE fan (id int PRIMARY KEY, team int REFERENCES team ON DELETE CASCADE ON UPDATE SET NULL);"
                     "INSERT INTO team SELECT generate_series(1, 4)")
    apart(sites, (A, "UPDATE team SET id = id + 10 WHERE id < 4; UPDATE person SET mail = 'changed' WHERE id = 10"),
          (A, "DELETE FROM team WHERE id IN (13, 4)"),
          (B, "INSERT INTO player SELECT id, id FROM team; INSERT INTO player VALUES (5, NULL, 'mail 10');"
              "INSERT INTO fan SELECT id, id FROM team"))
    now(sites, "SELECT id, team FROM player", [(4, None)])
    now(sites, "SELECT row_value ->> 'team', substring(reason, 'player_(.*)_fkey') FROM system.displaced_rows"
               " WHERE table_name = 'player' ORDER BY 1", [("1", "team"), ("2", "team"), ("3", "team"), (None, "mail")])
    soon(sites, "TABLE fan ORDER BY 1", [(1, None), (2, None), (3, None)])
    soon(sites, displaced("fan"), [])
    sites.migrate(A, "INSERT INTO team VALUES (1), (2), (3); UPDATE person SET mail = 'mail 10' WHERE id = 10")
    soon(sites, "SELECT coalesce(team::text, mail) FROM player WHERE id <> 4 ORDER BY id", [("1",), ("2",), ("3",), ("mail 10",)])
    soon(sites, "TABLE pgquorum_internal.restricted_reference", [])
    sites.assert_equal()


def a_migration_does_not_disturb_a_late_action(_test, sites):
    sites.migrate(A, "CREATE TABLE city (id int PRIMARY KEY); INSERT INTO city VALUES (1);"
                     "CREATE TABLE street (id int PRIMARY KEY, city int REFERENCES city ON DELETE SET NULL ON UPDATE CASCADE)")
    apart(sites, (A, "UPDATE city SET id = 11"), (B, "INSERT INTO street VALUES (1, 1)"))
    sites.migrate(A, "CREATE INDEX ON street (city); ALTER TABLE city RENAME id TO code")
    soon(sites, "TABLE street", [(1, 11)])
    wait_for(lambda: sites.value("SELECT pgquorum_internal.collect_tombstones()", node=A) is not None and
             not sites.at(B, "TABLE pgquorum_internal.updated_value"), "maintenance forgets the update")


def a_conflict_function_hides_no_key_update(_test, sites):
    sites.create_local_schema("own")
    for node in sites.names():
        sites.migrate(node, "CREATE TABLE own.plan (id int PRIMARY KEY);"
                            "CREATE TABLE own.seat (id int PRIMARY KEY, plan int REFERENCES own.plan ON DELETE SET NULL);"
                            "CREATE FUNCTION own.pick(anyelement, anyelement, anyelement, int, timestamptz, int, timestamptz)"
                            " RETURNS anyelement IMMUTABLE LANGUAGE sql AS 'SELECT $3'")
    sites.at(A, f"SELECT system.add_replicated_table('{GROUP}', 'own.plan', 'custom', conflict_function => 'own.pick',"
                f" key_updates => true), system.add_replicated_table('{GROUP}', 'own.seat')")
    sites.migrate(A, "INSERT INTO own.plan VALUES (1), (2)")
    apart(sites, (A, "UPDATE own.plan SET id = 3 WHERE id = 1; DELETE FROM own.plan WHERE id = 2"),
          (B, "INSERT INTO own.seat VALUES (1, 1), (2, 2)"))
    soon(sites, "TABLE own.seat", [(2, None)])
    now(sites, displaced("own.seat"), [(1,)])


def rows_without_a_key_leave_and_return_with_their_parent(_test, sites):
    sites.migrate(A, "CREATE TABLE login (id int, person int REFERENCES person, gone int) PARTITION BY LIST (id);"
                     "CREATE TABLE login_1 PARTITION OF login DEFAULT")
    apart(sites, (A, "INSERT INTO person VALUES (40, 'twice'); INSERT INTO login VALUES (1, 40), (1, 40), (2, 40), (3, 8)"),
          (A, "UPDATE login SET id = 4 WHERE id = 2"),
          (B, "INSERT INTO person VALUES (41, 'twice'); DELETE FROM person WHERE id = 8"))
    now(sites, displaced("login"), [(1,), (1,), (3,), (4,)])
    sites.assert_equal()
    sites.migration_fails(A, "ALTER TABLE login ADD PRIMARY KEY (id)", "55000", "displaced rows")
    sites.migrate(B, "ALTER TABLE login RENAME person TO account", "ALTER TABLE login DROP gone, ADD b int DEFAULT 7",
                  "UPDATE person SET mail = 'once' WHERE id = 41; INSERT INTO person VALUES (8)")
    soon(sites, "TABLE login ORDER BY 1", [(1, 40, 7), (1, 40, 7), (3, 8, 7), (4, 40, 7)])
    sites.everywhere("SELECT pg_xact_commit_timestamp(xmin) FROM login ORDER BY id")


def maintenance_finishes_a_cascade_that_the_writer_has_missed(_test, sites):
    apart(sites, (A, "INSERT INTO person VALUES (50, 'rival'); INSERT INTO note (id, author) VALUES (50, 50)"),
          (B, "INSERT INTO person VALUES (51, 'rival')"))
    sites.migrate(A, "DELETE FROM person WHERE id = 51")
    sites.settle()
    now(sites, displaced("note"), [(50,)])
    wait_for(lambda: sites.value("SELECT pgquorum_internal.collect_tombstones()", node=A) is not None and
             not sites.at(A, displaced("note")), "maintenance finishes the cascade")
    soon(sites, displaced("note"), [])


def a_row_that_cannot_return_says_why(_test, sites):
    sites.migrate(A, "CREATE TABLE badge (id int PRIMARY KEY, name text UNIQUE, level int)")
    apart(sites, (A, "INSERT INTO badge VALUES (1, 'x')"), (B, "INSERT INTO badge VALUES (2, 'x', 1)"))
    sites.migrate(A, "ALTER TABLE badge ALTER level SET NOT NULL", "UPDATE badge SET name = 'y'")
    soon(sites, "SELECT reason ~ 'cannot return.*not-null' FROM system.displaced_rows WHERE table_name = 'badge'", [(True,)])
    sites.migrate(A, "DROP TABLE badge")


def children_follow_an_update_that_a_copy_brings(_test, sites):
    """As after a failover of the parent's site."""
    sites.migrate(A, "INSERT INTO score (id, u) VALUES (60, 60)", "CREATE TABLE prize (id int PRIMARY KEY,"
                  " mail text REFERENCES person (mail) ON UPDATE CASCADE, u int REFERENCES score (u) ON UPDATE CASCADE)")
    sites.settle()
    sites.cut()
    sites.migrate(A, "UPDATE person SET mail = 'copied' WHERE id = 9; UPDATE score SET u = 61 WHERE id = 60",
                  "UPDATE person SET id = 111 WHERE id = 11")
    sites.migrate(B, "INSERT INTO ticket VALUES (60, 'its assignee looks deleted', 11)")
    sites.at(B, "INSERT INTO prize VALUES (1, 'mail 9', 60); UPDATE pgquorum_internal.replication_site SET copy_pending = true")
    sites.heal()
    sites.await_value(B, "SELECT bool_or(copy_pending) FROM pgquorum_internal.replication_site", False)
    assert sites.at(B, "SELECT assignee FROM ticket WHERE id = 60") == []
    soon(sites, "TABLE prize", [(1, "copied", 61)])
    soon(sites, displaced("ticket"), [(60,)])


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
    soon(sites, "SELECT * FROM pgquorum_internal.adjusted_row WHERE reference = 0", [])
    stamps = ("SELECT pg_xact_commit_timestamp(s.xmin), pg_xact_commit_timestamp(m.xmin)"
              " FROM shop s JOIN staff m USING (id) WHERE id = 2")
    (shop, staff), = sites.at(A, stamps)
    assert shop < staff
    now(sites, stamps, [(shop, staff)])


def a_search_that_gives_up_says_so(_test, sites):
    """Hub 1 could take each of ten parents from either site, but the last one needs its rival."""
    sites.migrate(A, "CREATE TABLE spoke (id int PRIMARY KEY, code int UNIQUE, hub int);"
                     "CREATE TABLE hub (id int PRIMARY KEY, name text UNIQUE" +
                     "".join(f", s{n} int REFERENCES spoke (code)" for n in range(10)) +
                     "); ALTER TABLE spoke ADD FOREIGN KEY (hub) REFERENCES hub; INSERT INTO hub VALUES (1), (2)")
    spokes = "INSERT INTO spoke SELECT {} + n, n, 1 + n / 9 FROM generate_series(0, 9) n"
    apart(sites, (A, spokes.format(10)), (B, spokes.format(20)), (A, "UPDATE hub SET name = 'x' WHERE id = 2"),
          (B, "UPDATE hub SET name = 'x'" + "".join(f", s{n} = {n}" for n in range(10)) + " WHERE id = 1"))
    soon(sites, "SELECT row_value ->> 'id' FROM system.displaced_rows WHERE reason ~ '^search limit: 256'", [("1",)])
    soon(sites, "SELECT id FROM hub", [(2,)])
    sites.migrate(A, "UPDATE hub SET name = 'y'")
    soon(sites, "SELECT id FROM hub ORDER BY 1", [(1,), (2,)])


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


def dead_letters_go_with_their_table(_test, sites):
    sites.migrate(A, 'CREATE TABLE "Odd one" (u int UNIQUE, site text)')
    apart(sites, *[(node, f"""INSERT INTO "Odd one" VALUES (1, '{node}')""") for node in (A, B)])
    now(sites, "SELECT sqlstate FROM system.replication_dead_letters", [("23505",)])
    sites.migrate(A, 'DROP TABLE "Odd one"')
    now(sites, "TABLE system.replication_dead_letters", [])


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
    sites.ready().migrate(A, SCHEMA, "CREATE TABLE seen (person int REFERENCES person, n int)")
    apart(sites, (A, "INSERT INTO person VALUES (30, 'same'); INSERT INTO ticket VALUES (1, '', 30), (2, '', 1)"),
          (A, "INSERT INTO seen VALUES (1, 0), (30, 1), (30, 1), (30, 2)"), (A, "UPDATE seen SET n = 3 WHERE n = 2"),
          (A, "INSERT INTO ticket VALUES (3, 'stays displaced', 3)"),
          (B, "INSERT INTO person VALUES (31, 'same'); UPDATE person SET id = 33 WHERE id = 3"))
    soon(sites, displaced("ticket"), [(3,)])
    sites.at("node3", f"CREATE ROLE app LOGIN; CREATE ROLE reader; {SITE_ROLE};"
                      " ALTER SCHEMA public OWNER TO app")
    sites.at("node3", f"SELECT system.join_replication_group('{GROUP}', %s, %s, copy_schema => true)",
             (sites.address(A), sites.address("node3")))
    sites.outside = frozenset()
    sites.await_value("node3", "SELECT bool_and(captured) FROM system.replicated_tables", True)
    soon(sites, "SELECT assignee FROM ticket ORDER BY id", [(None,), (1,)])
    soon(sites, "SELECT n FROM seen", [(0,)])
    now(sites, "SELECT reason ~ '^unique index' FROM system.displaced_rows WHERE table_name = 'person'", [(True,)])
    sites.migrate(B, "UPDATE person SET mail = 'other' WHERE id = 31")
    soon(sites, "SELECT assignee FROM ticket ORDER BY id", [(30,), (1,)])
    soon(sites, "SELECT n FROM seen ORDER BY n", [(0,), (1,), (1,), (3,)])


main(referential_actions_reach_concurrent_rows, a_new_parent_does_not_get_the_old_ones_children,
     a_parent_that_survives_keeps_its_children, a_cleared_reference_outlasts_its_foreign_key,
     children_follow_a_new_key, an_update_and_a_delete_each_get_their_action,
     an_update_does_not_get_the_action_of_a_delete, a_conflict_function_hides_no_key_update,
     a_migration_does_not_disturb_a_late_action, dead_letters_go_with_their_table,
     rows_without_a_key_leave_and_return_with_their_parent, maintenance_finishes_a_cascade_that_the_writer_has_missed,
     a_row_that_cannot_return_says_why, children_follow_an_update_that_a_copy_brings,
     cycles_are_settled_as_sets, a_search_that_gives_up_says_so, a_delete_reaches_displaced_rivals,
     a_row_that_keeps_failing_is_a_dead_letter, a_joining_site_gets_a_cleared_reference_as_it_was_written, shared=two_sites)
