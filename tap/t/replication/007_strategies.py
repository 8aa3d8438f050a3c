#!/usr/bin/python3
"""Conflict strategies beside last_writer_wins, and column-level merging: three cut sites write the same rows; what they
agree on afterwards is written out."""
import random
import threading

import psycopg2
from pgquorum_tap import main
from pgquorum_tap.sites import GROUP, Sites

TABLES = {"first": "'first_write_wins'", "lead": "'primary', primary_site => 2", "causal": "'vector_clock'",
          "strict": "'error'", "lenient": "'skip'", "columns": "NULL, column_level => true",
          "first_columns": "'first_write_wins', column_level => true", "several": "'multi_value'",
          "chosen": "'custom', conflict_function => 'decide'",
          "gone": "'vector_clock', deletions => 'win'", "stays": "'first_write_wins', deletions => 'lose'",
          "booked": "'vector_clock', inserts => 'first_write_wins', deletions => 'first_write_wins'",
          "asked": "'last_writer_wins', inserts => 'error'"}
LEFT = ("strict", "lenient", "asked")  # some conflicts leave these different
# What somebody has changed stands, and whoever changes a row has more of a say than who deletes it.
DECIDE = ("CREATE FUNCTION decide(base chosen, older chosen, newer chosen, int, timestamptz, int, timestamptz) RETURNS chosen"
          " IMMUTABLE LANGUAGE sql AS $$ SELECT CASE WHEN older IS NULL THEN newer WHEN newer IS NULL THEN older ELSE"
          " ROW(0, CASE WHEN newer.a IS DISTINCT FROM base.a THEN newer.a ELSE older.a END,"
          " CASE WHEN newer.b IS DISTINCT FROM base.b THEN newer.b ELSE older.b END, NULL)::public.chosen END $$")
KEYS = 12


def three_sites(test):
    sites = test.cluster(Sites, nodes=3).group()
    for table, how in TABLES.items():
        counter = "" if table in LEFT else ", n crdt.pn_counter DEFAULT 0"
        for name in sites.names():
            sites.at(name, f"CREATE TABLE {table} (id int PRIMARY KEY, a text, b text{counter})")
            if table == "chosen":
                sites.at(name, DECIDE)
        sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', '{table}', {how})")
    return sites


VERSIONS = ("SELECT key ->> 'id', site_id, shown, row_value ->> 'a' FROM system.row_versions('several') ORDER BY 1, 2")


def everywhere(sites, query, rows):
    for node in sites.names():
        assert sites.at(node, query) == rows, (node, query, sites.at(node, query))


def each_decides_as_it_says(_test, sites):
    tables = [table for table in TABLES if table not in LEFT]
    for table in tables:
        sites.at("node1", f"INSERT INTO {table} VALUES (1, 'a', 'b'), (2, 'a', 'b'), (3, 'a', 'b')")
    sites.settle(*tables)
    sites.cut()
    for table in tables:
        for node in sites.names():  # node3's is the latest
            sites.at(node, f"UPDATE {table} SET a = '{node}' WHERE id = 1")
        sites.at("node1", f"UPDATE {table} SET a = 'mine' WHERE id = 2")
        sites.at("node2", f"UPDATE {table} SET b = 'other' WHERE id = 2")
        sites.at("node1", f"DELETE FROM {table} WHERE id = 3")
        sites.at("node3", f"UPDATE {table} SET a = 'kept' WHERE id = 3")
    sites.heal()
    sites.settle(*tables)
    rows = "SELECT id, a, b FROM %s ORDER BY id"
    everywhere(sites, rows % "first", [(1, "node1", "b"), (2, "mine", "b")])
    everywhere(sites, rows % "lead", [(1, "node2", "b"), (2, "a", "other"), (3, "kept", "b")])
    everywhere(sites, rows % "causal", [(1, "node3", "b"), (2, "a", "other"), (3, "kept", "b")])
    everywhere(sites, rows % "gone", [(1, "node3", "b"), (2, "a", "other")])
    everywhere(sites, rows % "stays", [(1, "node1", "b"), (2, "mine", "b"), (3, "kept", "b")])
    everywhere(sites, rows % "booked", [(1, "node3", "b"), (2, "a", "other")])
    everywhere(sites, rows % "columns", [(1, "node3", "b"), (2, "mine", "other"), (3, "kept", "b")])
    everywhere(sites, rows % "first_columns", [(1, "node1", "b"), (2, "mine", "other")])
    everywhere(sites, rows % "chosen", [(1, "node3", "b"), (2, "mine", "other"), (3, "kept", "b")])
    everywhere(sites, rows % "several", [(1, "node3", "b"), (2, "a", "other"), (3, "kept", "b")])
    everywhere(sites, VERSIONS, [("1", 1, False, "node1"), ("1", 2, False, "node2"), ("1", 3, True, "node3"),
                                 ("2", 1, False, "mine"), ("2", 2, True, "a"), ("3", 1, False, None), ("3", 3, True, "kept")])
    sites.at("node3", "SELECT system.choose_row_version('several', '{\"id\": \"2\"}', 1),"
                      " system.choose_row_version('several', '{\"id\": \"3\"}', 1)")
    sites.refused("node1", "SELECT system.choose_row_version('several', '{\"id\": \"1\"}', 9)", "42704", "row_versions")
    sites.at("node1", "CREATE ROLE reader")
    sites.refused("node1", "BEGIN; SET LOCAL ROLE reader; SELECT * FROM system.row_versions('several')", "42501")
    sites.settle("several")
    everywhere(sites, rows % "several", [(1, "node3", "b"), (2, "mine", "b")])
    # A write that has seen them all is no conflict, whoever made it and when.
    before = {node: sites.value("SELECT count(*) FROM system.replication_conflicts", node=node) for node in sites.names()}
    for table in tables:
        sites.at("node3", f"UPDATE {table} SET a = 'seen' WHERE id = 1")
    sites.settle(*tables)
    for table in tables:
        everywhere(sites, f"SELECT a FROM {table} WHERE id = 1", [("seen",)])
    for node in sites.names():
        assert sites.value("SELECT count(*) FROM system.replication_conflicts", node=node) == before[node]
    reasons = dict(sites.at("node1", "SELECT DISTINCT ON (table_name) table_name, reason FROM system.replication_conflicts"
                                     " WHERE remote_row ->> 'id' = '1' ORDER BY table_name, id"))
    everywhere(sites, VERSIONS, [])
    assert "function" in reasons["public.chosen"]
    deleted = "SELECT DISTINCT reason FROM system.replication_conflicts WHERE table_name = 'public.gone' AND kind ~ 'delete'"
    everywhere(sites, deleted, [("deletions win",)])
    assert "earlier" in reasons["public.first"] and "primary" in reasons["public.lead"] and "later" in reasons["public.causal"]


def error_and_skip_leave_it_to_somebody(_test, sites):
    for table in ("strict", "lenient"):
        sites.at("node1", f"INSERT INTO {table} VALUES (1, 'a', 'b')")
    sites.settle("strict", "lenient")
    sites.cut()
    for table in ("strict", "lenient"):
        sites.at("node1", f"UPDATE {table} SET a = 'one' WHERE id = 1")
        sites.at("node2", f"UPDATE {table} SET a = 'two' WHERE id = 1")
    sites.heal()
    sites.settle()
    assert sites.at("node1", "SELECT a FROM strict UNION SELECT a FROM lenient") == [("one",)]
    assert sites.at("node2", "SELECT a FROM strict UNION SELECT a FROM lenient") == [("two",)]
    letters = "SELECT sqlstate, remote_row ->> 'a' FROM system.replication_dead_letters WHERE table_name = 'public.%s'"
    assert sites.at("node1", letters % "strict") == [("RX207", "two")]
    assert sites.at("node2", letters % "strict") == [("RX207", "one")]
    assert sites.at("node1", letters % "lenient") == []
    assert sites.at("node1", "SELECT outcome, winner_site_id FROM system.replication_conflicts"
                             " WHERE table_name IN ('public.strict', 'public.lenient') ORDER BY outcome") == \
        [("dead_letter", None), ("skipped", None)]
    # Somebody decides: that stands everywhere, and the sites go on from there.
    sites.at("node2", "BEGIN; SET LOCAL pgquorum.overrule_conflicts = on; UPDATE strict SET a = 'decided' WHERE id = 1; COMMIT")
    sites.at("node1", f"SELECT system.repair_row('{GROUP}', 'lenient', '{{\"id\": 1}}', 2)")
    sites.settle("strict", "lenient")
    everywhere(sites, "SELECT a FROM strict UNION ALL SELECT a FROM lenient", [("decided",), ("two",)])
    sites.at("node1", "UPDATE strict SET a = 'goes on'; UPDATE lenient SET a = 'goes on'")
    sites.settle("strict", "lenient")


def inserts_have_a_strategy_of_their_own(_test, sites):
    sites.cut()
    for table in ("booked", "asked"):
        for node in ("node1", "node2"):
            sites.at(node, f"INSERT INTO {table} VALUES (8, '{node}', '')")
    sites.at("node1", "UPDATE booked SET b = 'with luggage' WHERE id = 8")  # it was inserted first all the same
    sites.heal()
    sites.settle("booked")
    everywhere(sites, "SELECT a, b FROM booked WHERE id = 8", [("node1", "with luggage")])
    assert sites.at("node2", "SELECT DISTINCT kind, reason FROM system.replication_conflicts"
                             " WHERE table_name = 'public.booked' AND remote_row ->> 'id' = '8'") == \
        [("insert_insert", "the row that was inserted first wins")]
    assert [sites.value("SELECT a FROM asked WHERE id = 8", node=node) for node in ("node1", "node2")] == ["node1", "node2"]
    letters = "SELECT sqlstate, remote_row ->> 'a' FROM system.replication_dead_letters WHERE table_name = 'public.asked'"
    assert sites.at("node1", letters) == [("RX207", "node2")]
    # Updates go by the other strategy: the next one makes the sites equal again.
    sites.cut()
    sites.at("node1", "UPDATE asked SET a = 'earlier' WHERE id = 8")
    sites.at("node2", "UPDATE asked SET a = 'later' WHERE id = 8")
    sites.heal()
    sites.settle("asked")
    everywhere(sites, "SELECT a FROM asked WHERE id = 8", [("later",)])


def a_check_that_a_merge_breaks(_test, sites):
    for node in sites.names():
        sites.at(node, "CREATE TABLE ranges (id int PRIMARY KEY, low int, high int, c text, CHECK (low <= high))")
    sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', 'ranges', column_level => true)")
    sites.at("node1", "INSERT INTO ranges VALUES (1, 0, 10), (2, 0, 10)")
    sites.settle("ranges")
    sites.cut()
    sites.at("node1", "UPDATE ranges SET high = 3 WHERE id = 1")
    sites.at("node2", "UPDATE ranges SET low = 7 WHERE id = 1")
    sites.at("node1", "UPDATE ranges SET high = 8 WHERE id = 2")
    sites.at("node2", "UPDATE ranges SET low = 7 WHERE id = 2")
    sites.heal()
    sites.settle("ranges")
    everywhere(sites, "SELECT low, high FROM ranges ORDER BY id", [(7, 10), (7, 8)])
    sites.at("node3", "UPDATE ranges SET c = 'chosen' WHERE id = 1")  # having seen what is shown
    sites.settle("ranges")
    everywhere(sites, "SELECT low, high, c FROM ranges WHERE id = 1", [(7, 10, "chosen")])
    for node in sites.names():
        assert sites.at(node, "SELECT * FROM system.replication_dead_letters WHERE table_name = 'public.ranges'") == []


def letters_are_tried_again_with_what_their_writers_knew(_test, sites):
    tables = ("causal", "columns", "chosen")
    for table in tables:
        sites.at("node1", f"INSERT INTO {table} VALUES (5, 'a', 'b')")
    sites.settle(*tables)
    for table in tables:
        sites.at("node2", f"SET pgquorum.replicate_ddl = off; ALTER TABLE {table} ADD CONSTRAINT strict CHECK (a <> 'bad')")
        sites.at("node1", f"BEGIN; UPDATE {table} SET a = 'bad' WHERE id = 5;"
                          f" UPDATE {table} SET b = 'last', n = n + 2 WHERE id = 5; COMMIT")
        sites.at("node1", f"BEGIN; INSERT INTO {table} VALUES (6, 'bad'); UPDATE {table} SET a = 'good' WHERE id = 6; COMMIT")
    sites.settle()
    letters = "SELECT table_name, remote_row ->> 'id', sqlstate FROM system.replication_dead_letters WHERE sqlstate <> 'RX207'"
    # A later statement of the same transaction takes the place of one that has failed.
    assert set(sites.at("node2", letters)) == {(f"public.{table}", "5", "23514") for table in tables}, sites.at("node2", letters)
    for table in tables:
        sites.at("node2", f"SET pgquorum.replicate_ddl = off; ALTER TABLE {table} DROP CONSTRAINT strict;"
                          f" UPDATE {table} SET n = n + 1 WHERE id = 5")
    sites.at("node2", "SELECT system.retry_dead_letter(id) FROM system.replication_dead_letters WHERE sqlstate <> 'RX207'")
    sites.await_value("node2", f"SELECT count(*) FROM ({letters}) l", 0)
    sites.settle(*tables)
    for table in tables:
        assert sites.value(f"SELECT n::bigint FROM {table} WHERE id = 5", node="node3") == 3
        assert sites.value(f"SELECT b FROM {table} WHERE id = 5", node="node2") == ("last" if table != "causal" else "b")


def a_function_that_fails_holds_up_nothing(_test, sites):
    sites.at("node1", "INSERT INTO chosen VALUES (7, 'a')")
    sites.settle("chosen")
    sites.cut()
    sites.at("node1", "UPDATE chosen SET a = '1' WHERE id = 7")
    sites.at("node2", "UPDATE chosen SET a = '2' WHERE id = 7")
    broken = DECIDE.replace("CREATE", "CREATE OR REPLACE").replace("ROW(0,", "ROW(1 / (length(newer.a) - length(newer.a)),")
    for node in sites.names():
        sites.at(node, broken)
    sites.heal()
    sites.settle()
    letters = "SELECT count(*) FROM system.replication_dead_letters WHERE sqlstate = 'RX208' AND detail ~ 'division by zero'"
    assert [sites.value(letters, node=node) for node in sites.names()] == [1, 1, 1]
    for node in sites.names():
        sites.at(node, DECIDE.replace("CREATE", "CREATE OR REPLACE"))
        sites.at(node, "SELECT system.retry_dead_letter(id) FROM system.replication_dead_letters WHERE sqlstate = 'RX208'")
    for node in sites.names():
        sites.await_value(node, letters, 0)
    everywhere(sites, "SELECT a FROM chosen WHERE id = 7", [("2",)])


def what_does_not_fit_is_refused(_test, sites):
    for node in sites.names():
        sites.at(node, "CREATE TABLE odd (id int PRIMARY KEY, n crdt.g_counter)")
    add = f"SELECT system.add_replicated_table('{GROUP}', 'odd', %s)"
    sites.refused("node1", add % "'primary'", "22023", "needs a site")
    sites.refused("node1", add % "'vector_clock', primary_site => 1", "22023", "not accept a primary site")
    sites.refused("node1", add % "'error'", "22023", "whole rows")
    sites.refused("node1", add % "'custom'", "22023", "needs a function")
    sites.refused("node1", add % "'custom', conflict_function => 'decide'", "42883", "RETURNS public.odd")
    sites.refused("node1", add % "'multi_value', column_level => true", "22023", "whole rows")
    sites.refused("node1", add % "'vector_clock', conflict_function => 'decide'", "22023", "custom")
    sites.at("node1", "CREATE FUNCTION own(anyelement, anyelement, anyelement, int, timestamptz, int, timestamptz)"
                      " RETURNS anyelement LANGUAGE sql AS 'SELECT $3'")
    sites.refused("node1", add % "'custom', conflict_function => 'own'", "22023", "not immutable")
    sites.at("node1", "ALTER FUNCTION own IMMUTABLE")
    sites.refused("node1", add % "'custom', conflict_function => 'own'", "42883", "at site 2")
    sites.refused("node1", add % "'nonsense'", "22023")
    sites.refused("node1", add % "'primary', primary_site => 1, deletions => 'nonsense'", "22023", "are win, lose")
    sites.refused("node1", add % "'last_writer_wins', inserts => 'error'", "22023", "whole rows")
    sites.refused("node1", add % "'last_writer_wins', deletions => 'win'", "22023", "vector_clock")
    sites.at("node1", add % "'last_write_wins'")
    everywhere(sites, "SELECT conflict_strategy FROM system.replicated_tables WHERE table_name = 'odd'", [("last_writer_wins",)])


def write(sites, node, seed):
    rng = random.Random(seed)
    connection = sites.connect(node)
    with connection.cursor() as cursor:
        for _ in range(60):
            table = rng.choice([t for t in TABLES if t not in LEFT])
            key, value = rng.randrange(10, 10 + KEYS), f"{node}-{rng.randrange(10**6)}"
            try:
                cursor.execute(rng.choice((
                    f"INSERT INTO {table} VALUES ({key}, '{value}', '') ON CONFLICT (id) DO UPDATE SET a = EXCLUDED.a",
                    f"INSERT INTO {table} VALUES ({key}, '{value}', '{value}') ON CONFLICT DO NOTHING",
                    f"UPDATE {table} SET a = '{value}' WHERE id = {key}",
                    f"UPDATE {table} SET b = '{value}' WHERE id = {key}",
                    f"UPDATE {table} SET n = n + {rng.randrange(1, 9)} WHERE id = {key}",
                    f"DELETE FROM {table} WHERE id = {key}",
                    f"BEGIN; DELETE FROM {table} WHERE id = {key}; INSERT INTO {table} VALUES ({key}, '{value}', NULL, 3);"
                    f" UPDATE {table} SET b = 'twice', n = n + 1 WHERE id = {key}; COMMIT",
                    f"BEGIN; UPDATE {table} SET a = 'undone' WHERE id = {key}; ROLLBACK")))
            except psycopg2.Error:
                cursor.execute("ROLLBACK")  # its row exists already
    connection.close()


def kept(sites):
    return {node: sites.value("SELECT count(*) FROM pgquorum_internal.row_state", node=node) for node in sites.names()}


def sites_agree_after_every_cut(test, sites):
    tables = [table for table in TABLES if table not in LEFT]
    # The first seed once left a counter null at one of three sites.
    seeds = [3584020549, random.randrange(2**32), random.randrange(2**32)]
    test.note(f"seeds {seeds}")
    for turn, seed in enumerate(seeds):
        if turn != 2:  # the last one without a cut
            sites.cut()
        writers = [threading.Thread(target=write, args=(sites, node, f"{seed} {turn} {node}")) for node in sites.names()]
        for writer in writers:
            writer.start()
        for writer in writers:
            writer.join()
        sites.heal()
        sites.settle(*tables)
        before = kept(sites)
        for _ in range(2):  # the second time all writers have known what the first had found
            assert sites.value("SELECT pgquorum_internal.collect_tombstones()", node="node1") is not None
        after = kept(sites)
        assert all(after[node] < before[node] for node in after), (before, after)
        sites.settle(*tables)
    for node in sites.names():
        for table in tables:
            assert sites.at(node, f"SELECT * FROM {table} WHERE n IS NULL") == [], (node, table)
        assert sites.at(node, "SELECT * FROM system.replication_dead_letters WHERE sqlstate <> 'RX207'") == [], node


main(each_decides_as_it_says, inserts_have_a_strategy_of_their_own, error_and_skip_leave_it_to_somebody,
     a_check_that_a_merge_breaks, what_does_not_fit_is_refused,
     letters_are_tried_again_with_what_their_writers_knew, a_function_that_fails_holds_up_nothing,
     sites_agree_after_every_cut, shared=three_sites)
