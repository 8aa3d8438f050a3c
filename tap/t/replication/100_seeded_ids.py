#!/usr/bin/python3
"""Rows that migrations seed get one server's IDs, setval() moves all sites, and no two sites give the same ID."""
import concurrent.futures
import contextlib
import functools
import io
import subprocess

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import bindir
from pgquorum_tap.migrations import OwnedSchema
from pgquorum_tap.numbered_tables import ALERTS, KEYS, assert_no_collision, create, ddl, ids, insert, up_to
from pgquorum_tap.sites import GROUP


def two_sites(test):
    sites = test.cluster(OwnedSchema, own_roles=True).ready()
    sites.migrate("node1", "ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO reader;"
                           " ALTER DEFAULT PRIVILEGES GRANT ALL ON SEQUENCES TO reader")
    return sites


def migrations_count_on_at_any_site(_test, sites):
    for table, key in KEYS.items():
        sites.migrate("node1", f"{create(table, key)}; {insert(table, 3)}")
        sites.migrate("node1", f"INSERT INTO {table} (n) VALUES (0), (0); {ddl(table)}")
        sites.migrate("node2", f"{ddl(table)}; {insert(table, 2)}")
        sites.migrate("node2", f"{ddl(table)}; {insert(table, 300)}")
        with contextlib.closing(sites.owner("node1")) as migration:
            migration.cursor().copy_expert(f"{ddl(table)}; COPY {table} (n) FROM STDIN", io.StringIO("1\n2\n"))
        assert ids(sites, table) == up_to(309), table
        assert_no_collision(sites, table)


def a_migration_may_consist_of_inserts(_test, sites):
    """It needs no other site."""
    sites.migrate("node2", f"{create('plain')}; {create('generated', KEYS['identity'])}")
    sites.cut()
    for table in ("plain", "generated"):
        sites.migrate("node2", insert(table, 2), "BEGIN ISOLATION LEVEL SERIALIZABLE", insert(table), "COMMIT",
                      "BEGIN", insert(table), "ROLLBACK")
        assert sites.at("node2", f"SET ROLE app; {insert(table)}; SELECT currval('{table}_id_seq'), lastval()") == [(5, 5)]
    sites.heal()
    for table in ("plain", "generated"):
        assert ids(sites, table) == [1, 2, 3, 5]
        assert_no_collision(sites, table)
    sites.refused("node2", "SET ROLE pgquorum_monitor; SELECT nextval('plain_id_seq')", "42501")


def other_roles_draw_from_the_sites_own_values(_test, sites):
    sites.migrate("node1", create("ordinary"))
    assert sites.value("SELECT last_value FROM ordinary_id_seq", node="node1") == 1
    for node in sites.names():
        sites.at(node, f"SET ROLE reader; {insert('ordinary', 2)}")
    sites.migrate("node1", f"{ddl('ordinary')}; {insert('ordinary')}")
    assert ids(sites, "ordinary") == [1, 17, 33, 258, 274]


def a_draw_elsewhere_ends_the_count(_test, sites):
    """The migration does not wait for the transaction that has drawn."""
    sites.migrate("node1", f"{create('drawn')}; {insert('drawn', 3)}")
    with contextlib.closing(sites.owner("node1")) as other:
        other.cursor().execute("BEGIN; SELECT nextval('drawn_id_seq') FROM generate_series(1, 300)")
        sites.migrate("node2", f"CREATE TYPE unrelated AS (); {insert('drawn', 2)}")
    assert [key % 16 for key in ids(sites, "drawn")[3:]] == [2, 2]


def a_writer_elsewhere_waits_for_the_migration(_test, sites):
    for table, end, expected in (("committed", "COMMIT", [1, 2, 3, 4, 273]), ("undone", "ROLLBACK", [1, 2, 3, 4])):
        sites.migrate("node1", f"{create(table)}; {insert(table, 3)}")
        with contextlib.closing(sites.owner("node2")) as migration, concurrent.futures.ThreadPoolExecutor() as pool:
            migration.cursor().execute(f"BEGIN; {ddl(table)}; {insert(table)}")
            writer = pool.submit(sites.migrate, "node1", insert(table))
            sites.await_value("node1", "SELECT count(*) FROM pg_stat_activity"
                                       " WHERE wait_event_type = 'Lock' AND usename = 'app'", 1)
            migration.cursor().execute(end)
            writer.result()
        assert ids(sites, table) == expected, table
        assert_no_collision(sites, table)


def a_savepoint_takes_the_sequence_back(_test, sites):
    sites.migrate("node1", f"{create('saved')}; {insert('saved', 3)}")
    sites.migrate("node2", "BEGIN", ddl("saved"), "SAVEPOINT s", insert("saved"), create("never"), "ROLLBACK TO s",
                  f"{create('dropped')}; DROP TABLE dropped", "COMMIT")
    sites.migrate("node1", insert("saved"))
    assert ids(sites, "saved") == up_to(4)
    assert_no_collision(sites, "saved")


def an_old_snapshot_draws_from_no_former_reserve(_test, sites):
    sites.migrate("node1", f"{create('moved')}; {insert('moved', 3)}")
    with contextlib.closing(sites.owner("node1")) as old:
        old.cursor().execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
        sites.migrate("node2", f"{ddl('moved')}; {insert('moved')}")
        try:
            old.cursor().execute("SELECT nextval('moved_id_seq')")
            raise AssertionError("it has drawn")
        except old.OperationalError as error:
            assert error.pgcode == "40001"


def altered_sequences_count_as_on_one_server(_test, sites):
    sites.migrate("node1", create("altered"), insert("altered", 2), "ALTER SEQUENCE altered_id_seq AS bigint", insert("altered"))
    sites.migrate("node2", "ALTER SEQUENCE altered_id_seq RESTART WITH 100 INCREMENT 10", insert("altered", 2),
                  "SELECT setval('altered_id_seq', 500)", insert("altered"))
    assert ids(sites, "altered") == [1, 2, 3, 100, 110, 510]
    assert_no_collision(sites, "altered")
    sites.migrate("node1", create("again", KEYS["identity"]), insert("again", 2))
    assert ids(sites, "again") == up_to(2)
    sites.migrate("node2", f"DELETE FROM again; ALTER TABLE again ALTER id RESTART; {insert('again', 3)}")
    assert ids(sites, "again") == up_to(3)
    sites.migrate("node1", "TRUNCATE again RESTART IDENTITY", "SELECT setval('again_id_seq', 1, false)")
    assert_no_collision(sites, "again")


def all_sequences_of_an_added_schema_are_spread(_test, sites):
    sites.create_local_schema("old")
    for node in sites.names():
        sites.migrate(node, """SET search_path = old; CREATE SEQUENCE shown; CREATE SEQUENCE a; CREATE SEQUENCE b INCREMENT 5;
            CREATE VIEW v AS SELECT 1 AS id; ALTER VIEW v ALTER id SET DEFAULT nextval('shown');
            CREATE TABLE two (id text DEFAULT nextval('a') || '-' || nextval('b'));
            CREATE TABLE whole (id int) PARTITION BY LIST (id); CREATE TABLE part (id serial);
            ALTER TABLE whole ATTACH PARTITION part DEFAULT""")
    sites.at("node1", f"SELECT system.add_replicated_schema('{GROUP}', 'old')")
    assert sites.everywhere("SELECT sequencename, increment_by FROM pg_sequences WHERE schemaname = 'old' ORDER BY 1") == \
        [("a", 16), ("b", 80), ("part_id_seq", 16), ("shown", 16)]
    draw = "SELECT nextval('old.a'), nextval('old.part_id_seq'), nextval('old.shown')"
    assert [sites.at(node, draw) for node in sites.names()] == [[(1, 1, 1)], [(2, 2, 2)]]


def like_copies_an_identity_as_it_was_declared(_test, sites):
    sites.migrate("node1", create("model", KEYS["identity"] + " (START 10 INCREMENT 5)"))
    copy = "CREATE TABLE IF NOT EXISTS copied (LIKE model INCLUDING ALL)"
    sites.migrate("node2", f"{copy}; {insert('copied')}; {copy}", copy, insert("copied", 2))
    assert ids(sites, "copied") == [10, 15, 20]
    assert_no_collision(sites, "copied")
    assert sites.everywhere(f"CREATE TEMP TABLE model (LIKE model INCLUDING ALL); {insert('model', 2)} RETURNING id") == \
        [(10,), (15,)]


def a_short_sequence_has_no_reserve(_test, sites):
    sites.migrate("node1", "CREATE SEQUENCE short MAXVALUE 100; SELECT nextval('short') FROM generate_series(1, 3)")
    assert sites.value("SELECT nextval('short')", node="node2") == 18
    sites.migrate("node1", "SELECT setval('short', 97)")
    assert sites.value("SELECT nextval('short')", node="node2") == 98
    sites.migrate("node2", "SELECT setval('short', 98)")
    sites.refused("node1", "SELECT nextval('short')", "2200H")


def a_cycle_that_is_out_of_reach_does_not_count(_test, sites):
    sites.migrate("node1", "CREATE SEQUENCE endless AS bigint CYCLE")
    assert [sites.value("SELECT nextval('endless')", node=node) for node in sites.names()] == [1, 258]
    sites.refused("node1", "SET ROLE app; ALTER SEQUENCE endless MAXVALUE 10000", "0A000", "cannot cycle")


def run_client(sites, program, database, *arguments, **options):
    return subprocess.run([bindir() / program, "-h", "127.0.0.1", "-p", str(sites.nodes["node1"].port), "-U", "app",
                           "-d", database, *arguments], check=True, capture_output=True, **options).stdout


def a_restored_dump_moves_all_sites(_test, sites):
    run = functools.partial(run_client, sites)
    sites.at("node1", "CREATE DATABASE former OWNER app")
    tables = {f"restored_{name}": key for name, key in KEYS.items()}
    run("psql", "former", "-Xc", "; ".join(f"{create(table, key)}; {insert(table, 1000)}" for table, key in tables.items()))
    run("psql", "postgres", "-Xv", "ON_ERROR_STOP=1", input=run("pg_dump", "former"))
    sites.migrate("node2", f"{ddl('restored_serial')}; {insert('restored_serial')}")
    assert ids(sites, "restored_serial") == up_to(1001)
    for table in tables:
        assert_no_collision(sites, table)


def a_restore_skips_the_keys_of_other_sites(_test, sites):
    """The dump is of the site that has drawn less."""
    for table, prologue in (("dumped", ""), ("dumped_too", f"BEGIN; {ddl('dumped_too')};")):
        sites.migrate("node1", create(f"{table}_source"), create(table))
        sites.migrate("node2", insert(f"{table}_source", 40))
        highest = max(ids(sites, f"{table}_source"))
        dump = run_client(sites, "pg_dump", "postgres", "--data-only", "-t", f"{table}_source", text=True).replace("_source", "")
        run_client(sites, "psql", "postgres", "-Xv", "ON_ERROR_STOP=1", input=f"{prologue}\n{dump}\nCOMMIT", text=True)
        for node in sites.names():
            assert sites.value(f"SELECT nextval('{table}_id_seq')", node=node) > highest, (table, node)


def a_restore_does_not_skip_to_a_marker(_test, sites):
    sites.migrate("node1", create("marked"), "INSERT INTO marked VALUES (2147483000)")
    assert "is set below keys" in sites.migrate("node1", "SET check_function_bodies = off; SELECT setval('marked_id_seq', 300)")
    assert sites.value("SELECT nextval('marked_id_seq')", node="node2") == 306


def setval_to_the_maximum_exhausts_all_sites(_test, sites):
    for kind, highest, called in (("integer", 2**31 - 1, True), ("bigint", 2**63 - 1, True), ("smallint", 2**15 - 1, False)):
        sites.migrate("node1", f"CREATE SEQUENCE full_{kind} AS {kind}", f"SELECT setval('full_{kind}', {highest}, {called})")
        for node in sites.names():
            sites.refused(node, f"SELECT nextval('full_{kind}')", "2200H")
            assert sites.at(node, ALERTS) == []


def setval_below_loaded_keys_warns(_test, sites):
    sites.migrate("node1", create("reloaded"), "INSERT INTO reloaded VALUES (258), (1601)")
    warning = sites.migrate("node1", "SELECT setval('reloaded_id_seq', 258, true)")
    assert "is set below keys" in warning
    assert sites.migrate("node1", warning.split("HINT:  Run ")[1].rstrip(".\n")) == ""
    assert_no_collision(sites, "reloaded")


def setval_moves_other_sites_forward_only(_test, sites):
    """And waits for no transaction there."""
    sites.migrate("node1", create("loaded"))
    with contextlib.closing(sites.owner("node2")) as other, other.cursor() as cursor:
        cursor.execute("BEGIN; SELECT nextval('loaded_id_seq')")
        for value, expected in ((5000, 5010), (10, 5026)):
            assert sites.migrate("node1", f"SELECT setval('loaded_id_seq', {value})") == ""
            cursor.execute("SELECT nextval('loaded_id_seq')")
            assert cursor.fetchone() == (expected,)
    sites.migrate("node1", f"{ddl('loaded')}; SELECT setval('loaded_id_seq', 9000)")
    assert sites.value("SELECT nextval('loaded_id_seq')", node="node2") == 9010


def a_sequence_may_have_another_name_elsewhere(_test, sites):
    sites.at("node2", "SET pgquorum.replicate_ddl = off; CREATE TYPE named_id_seq AS ()")
    sites.migrate("node1", create("named", KEYS["identity"]), f"EXPLAIN (VERBOSE) {insert('named')}")
    assert sites.value("SELECT nextval('named_id_seq1')", node="node2") == 258
    assert sites.migrate("node1", "SELECT setval('named_id_seq', 5000)") == ""
    assert sites.value("SELECT nextval('named_id_seq1')", node="node2") == 5010


def a_site_that_is_away_is_told_later(_test, sites):
    sites.migrate("node1", create("late"))
    sites.cut()
    for value in (2000, 4000, 3000):
        assert "has not been moved at site 2" in sites.migrate("node1", f"SELECT setval('late_id_seq', {value})")
    assert sites.at("node1", ALERTS) == [("setval", 2, "late_id_seq")]
    assert sites.at("node1", "SELECT floor FROM pgquorum_internal.pending_setval") == [(4001,)]
    sites.heal()
    wait_for(lambda: not sites.at("node1", ALERTS), "site 2 is told")
    assert sites.value("SELECT nextval('late_id_seq')", node="node2") == 4002


def draws_that_race_a_migration_differ(_test, sites):
    def draw(node, table):
        with contextlib.closing(sites.owner(node)) as session, session.cursor() as cursor:
            values = []
            for _ in range(150):
                cursor.execute(f"SELECT nextval('{table}_id_seq')")
                values += cursor.fetchone()
            return values
    for number, nodes in enumerate((["node1"], ["node1", "node1"], ["node1", "node2"])):
        table = f"raced{number}"
        sites.migrate("node1", create(table))
        with contextlib.closing(sites.owner("node2")) as migration, concurrent.futures.ThreadPoolExecutor() as pool:
            migration.cursor().execute(f"BEGIN; {ddl(table)}")
            draws = [pool.submit(draw, node, table) for node in nodes]
            migration.cursor().execute(f"{insert(table, 20)}; COMMIT")
            values = [value for drawn in draws for value in drawn.result()] + ids(sites, table)
        assert len(set(values)) == len(values), table


def a_crash_repeats_no_id(_test, sites):
    sites.migrate("node1", f"{create('crashed')}; {create('torn')}", insert("crashed", 3))
    # As if the crash came between the steps of a draw. The planner inlines this call without replacing it.
    sites.migrate("node1", "CREATE FUNCTION tear() RETURNS bigint LANGUAGE sql AS $$SELECT setval('torn_id_seq', 2)$$",
                  "SELECT tear()")
    sites.interrupt("node1", "postmaster", None)
    wait_for(lambda: not sites.at("node1", ALERTS), "the sequence is realigned")
    sites.migrate("node1", insert("crashed"))
    assert ids(sites, "crashed") == up_to(4)
    assert_no_collision(sites, "torn")


main(migrations_count_on_at_any_site, a_migration_may_consist_of_inserts, other_roles_draw_from_the_sites_own_values,
     a_draw_elsewhere_ends_the_count, a_writer_elsewhere_waits_for_the_migration, a_savepoint_takes_the_sequence_back,
     an_old_snapshot_draws_from_no_former_reserve, altered_sequences_count_as_on_one_server, a_short_sequence_has_no_reserve,
     a_cycle_that_is_out_of_reach_does_not_count, a_restored_dump_moves_all_sites, setval_moves_other_sites_forward_only,
     a_sequence_may_have_another_name_elsewhere, a_site_that_is_away_is_told_later, draws_that_race_a_migration_differ,
     all_sequences_of_an_added_schema_are_spread, like_copies_an_identity_as_it_was_declared, setval_below_loaded_keys_warns,
     a_restore_skips_the_keys_of_other_sites, a_restore_does_not_skip_to_a_marker, setval_to_the_maximum_exhausts_all_sites,
     a_crash_repeats_no_id, shared=two_sites)
