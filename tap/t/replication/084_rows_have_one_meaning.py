#!/usr/bin/python3
"""Rows of a migration have the timestamps of a transaction's, and the same effect on subscribers and materialized views."""
import contextlib

from pgquorum_tap import main
from pgquorum_tap.migrations import OwnedSchema

# A schema change that concerns no table. The rows so far are sent before it.
SEND = "CREATE OR REPLACE VIEW nothing AS SELECT"
STAMPS = "SELECT DISTINCT pg_xact_commit_timestamp(xmin), (pgquorum_internal.stamp_of(xmin)).site FROM {} ORDER BY 1"


def two_sites(test):
    return test.cluster(OwnedSchema).ready()


@contextlib.contextmanager
def decoded(sites):
    """Yields a dictionary that then has, for each site, the changes that a subscriber would get there."""
    sites.settle()
    for node in sites.names():
        sites.at(node, "SELECT pg_create_logical_replication_slot('watch', 'test_decoding')")
    changes = {}
    yield changes
    sites.settle()
    for node in sites.names():
        changes[node] = [line.removeprefix("table public.") for (line,) in sites.at(
            node, "SELECT data FROM pg_logical_slot_get_changes('watch', NULL, NULL) WHERE data ~ '^table public.(?!turnover)'")]
        sites.at(node, "SELECT pg_drop_replication_slot('watch')")


def operations(changes):
    return [line.split(": ")[1] for line in changes]


def rows_have_the_time_and_site_of_their_commit(_test, sites):
    sites.migrate("node1", "CREATE TABLE timed (id int PRIMARY KEY, n int)", "INSERT INTO timed VALUES (1), (2)")
    sites.migrate("node2", "BEGIN", SEND, "UPDATE timed SET n = 1 WHERE id = 1", "SAVEPOINT s", "INSERT INTO timed VALUES (3)",
                  "COMMIT")
    assert [site for _, site in sites.everywhere(STAMPS.format("timed"))] == [1, 2]
    sites.migrate("node1", "ALTER TABLE timed ALTER n TYPE bigint")
    assert [site for _, site in sites.everywhere(STAMPS.format("timed"))] == [1]
    for node in sites.names():
        sites.migrate(node, "UPDATE timed SET n = id")
        sites.settle("timed")
    assert sites.everywhere("SELECT count(*) FROM system.replication_conflicts") == [(0,)]


def a_backfilled_row_outranks_its_displaced_rival(_test, sites):
    sites.migrate("node1", "CREATE TABLE product (id int PRIMARY KEY, code text UNIQUE, price int)")
    with contextlib.closing(sites.owner("node1")) as first, contextlib.closing(sites.owner("node2")) as second:
        for number, session in enumerate((first, second), 1):
            session.cursor().execute(f"BEGIN; INSERT INTO product VALUES ({number}, 'x', {number})")
        for session in (first, second):
            session.cursor().execute("COMMIT")
    sites.settle("product")
    sites.migrate("node1", "ALTER TABLE product ADD cents int; UPDATE product SET cents = price * 100")
    newer = ("SELECT id, cents, (pgquorum_internal.stamp_of(product.xmin)).time > 0 AND pg_xact_commit_timestamp(product.xmin)"
             " > ALL (SELECT written_at FROM pgquorum_internal.displaced_row) FROM product")
    assert sites.everywhere(newer) == [(2, 200, True)]


def subscribers_get_the_same_changes_at_every_site(_test, sites):
    sites.migrate("node1", "CREATE TABLE ranked (id int PRIMARY KEY, place int UNIQUE, body text)",
                  "CREATE TABLE heap (n int, body json)",
                  "CREATE TABLE parted (id int PRIMARY KEY, n int) PARTITION BY RANGE (id)",
                  "CREATE TABLE low PARTITION OF parted FOR VALUES FROM (0) TO (10)",
                  "CREATE TABLE high PARTITION OF parted DEFAULT",
                  "INSERT INTO ranked SELECT i, i, repeat(md5(i::text), 3) FROM generate_series(1, 4) i",
                  "INSERT INTO heap VALUES (1, '{}'), (1, '{}'), (2, NULL), (NULL, '[ ]')", "INSERT INTO parted VALUES (1), (2)")
    with decoded(sites) as changes:
        sites.migrate("node1", "BEGIN", "ALTER TABLE ranked ADD note text", "UPDATE ranked SET note = 'n', place = -place",
                      "UPDATE ranked SET place = 5 + place", "UPDATE ranked SET id = 7 WHERE id = 1",
                      "SAVEPOINT s", "DELETE FROM ranked", "ROLLBACK TO s", "INSERT INTO ranked VALUES (9)",
                      "DELETE FROM ranked WHERE id IN (2, 9)", SEND,
                      "UPDATE heap SET n = n + 1", "UPDATE heap SET n = 0 WHERE n = 2", "DELETE FROM heap WHERE n = 3", SEND,
                      "UPDATE parted SET n = 1", "UPDATE parted SET id = 11 WHERE id = 1", "COMMIT")
    assert changes["node1"] == changes["node2"] and operations(changes["node2"]).count("UPDATE") == 17, changes
    sites.assert_equal()


def a_rewrite_with_other_values_updates_the_rows(_test, sites):
    sites.migrate("node1", "CREATE TABLE tokens (id int PRIMARY KEY)", "INSERT INTO tokens VALUES (1), (2)")
    with decoded(sites) as changes:
        sites.migrate("node1", "ALTER TABLE tokens ADD token uuid UNIQUE DEFAULT gen_random_uuid()")
    assert operations(changes["node2"]) == ["UPDATE", "UPDATE"], changes
    sites.assert_equal()


def a_unique_value_may_move_in_any_order(_test, sites):
    """The statement finds its rows through the index, so their places do not tell its order."""
    sites.migrate("node1", "CREATE TABLE queue (id int PRIMARY KEY, place int UNIQUE)",
                  "INSERT INTO queue SELECT i, 10 - i FROM generate_series(1, 5) i",
                  "SET enable_seqscan = off; SET enable_bitmapscan = off",
                  f"{SEND}; UPDATE queue SET place = place - 1 WHERE place > 0")
    assert sites.everywhere("SELECT array_agg(place ORDER BY id) FROM queue") == [([8, 7, 6, 5, 4],)]


def a_view_is_refreshed_while_unique_values_move(_test, sites):
    """Two rows swap their values behind a cursor, after a rewrite. Neither can be written first at the other site."""
    sites.migrate("node1", "CREATE TABLE seat (id int PRIMARY KEY, place int UNIQUE)",
                  "INSERT INTO seat VALUES (1, 1), (2, 2)", "CREATE MATERIALIZED VIEW seating AS TABLE seat",
                  "BEGIN", "TRUNCATE seat", "INSERT INTO seat VALUES (1, 2), (2, 1)", "DECLARE c CURSOR FOR TABLE seat",
                  "REFRESH MATERIALIZED VIEW seating", "COMMIT")
    assert sites.everywhere("TABLE seating ORDER BY id") == [(1, 2), (2, 1)]
    sites.assert_equal()


def a_row_without_a_key_may_be_updated_many_times(_test, sites):
    sites.migrate("node1", "CREATE TABLE tally (n int, padding text); ALTER TABLE tally ALTER padding SET STORAGE PLAIN;"
                           " INSERT INTO tally VALUES (0, repeat('x', 4000));"
                           " DO 'BEGIN FOR i IN 1..300 LOOP UPDATE tally SET n = n + 1; END LOOP; END'")
    assert sites.everywhere("SELECT n FROM tally") == [(300,)]


def a_table_that_leaves_its_extension_is_replicated(_test, sites):
    sites.migrate("node1", "CREATE EXTENSION citext")
    for node in sites.names():
        sites.at(node, "SET pgquorum.replicate_ddl = off; CREATE TABLE member (id int PRIMARY KEY);"
                       " ALTER TABLE member OWNER TO app; ALTER EXTENSION citext ADD TABLE member")
    sites.at("node1", "GRANT EXECUTE ON FUNCTION system.replicate_ddl TO app")
    sites.migrate("node1", "SELECT system.replicate_ddl('ALTER EXTENSION citext DROP TABLE member')")
    assert "replicated member" in sites.same_catalog()


def origin_none_gets_a_migrations_rows_where_it_was_issued(_test, sites):
    sites.migrate("node1", "CREATE TABLE account (id bigint PRIMARY KEY)")
    for node in sites.names():
        sites.at(node, "SELECT system.create_publication('accounts', %s)",
                 ('[{"table": "account", "transformations": {"id": "hash"}}]',))
        sites.at(node, "SELECT system.create_publication_slot('accounts', 'own')")
    sites.migrate("node1", f"{SEND}; INSERT INTO account VALUES (1)")
    sites.settle()
    inserts = (f"{sites.allow_plugin()}; SELECT count(*) FROM pg_logical_slot_get_binary_changes('own', NULL, NULL,"
               " 'proto_version', '1', 'publication_names', 'accounts', 'origin', 'none') WHERE get_byte(data, 0) = ascii('I')")
    assert [sites.value(inserts, node=node) for node in sites.names()] == [1, 0]
    for node in sites.names():
        sites.at(node, "SELECT pg_drop_replication_slot('own')")


def a_view_that_a_trigger_refreshes_has_the_statements_rows(_test, sites):
    sites.migrate("node1", "CREATE TABLE sale (id int PRIMARY KEY, amount int)",
                  "CREATE MATERIALIZED VIEW turnover AS SELECT coalesce(sum(amount), 0) AS total FROM sale",
                  "CREATE FUNCTION renew() RETURNS trigger LANGUAGE plpgsql"
                  " AS 'BEGIN REFRESH MATERIALIZED VIEW turnover; RETURN NEW; END'",
                  "CREATE TRIGGER renew AFTER INSERT OR UPDATE OR DELETE OR TRUNCATE ON sale EXECUTE FUNCTION renew()")
    with decoded(sites) as changes:
        for node, statement, total in (("node1", "INSERT INTO sale VALUES (1, 10), (2, 20)", 30),
                                       ("node2", "UPDATE sale SET amount = 5 WHERE id = 1; DELETE FROM sale WHERE id = 2", 5)):
            sites.migrate(node, statement)
            assert sites.everywhere("TABLE turnover") == [(total,)], statement
    assert changes["node1"] == changes["node2"]
    sites.migrate("node1", "TRUNCATE sale")
    assert sites.everywhere("TABLE turnover") == [(0,)]
    # Each refresh sees the rows before it, and the statement goes on writing under its old command ID.
    sites.migrate("node1", "CREATE OR REPLACE TRIGGER renew BEFORE INSERT ON sale FOR EACH ROW EXECUTE FUNCTION renew()")
    with decoded(sites) as changes:
        sites.migrate("node2", "INSERT INTO sale VALUES (1, 1), (2, 10), (3, 100)")
    assert sites.everywhere("TABLE turnover") == [(11,)]
    assert operations(changes["node1"]) == 3 * ["INSERT"], changes
    sites.assert_equal()


def a_site_of_an_earlier_release_gets_deletes_and_inserts(_test, sites):
    rename = "SET pgquorum.replicate_ddl = off; ALTER FUNCTION pgquorum_internal.{} RENAME TO {}"
    sites.migrate("node1", "CREATE TABLE mixed (id int PRIMARY KEY, n int)", "INSERT INTO mixed VALUES (1)")
    sites.at("node2", rename.format("receive_changes", "hidden"))
    sites.migrate("node1", "ALTER TABLE mixed ADD m int; UPDATE mixed SET m = 1")
    assert sites.everywhere("SELECT m, (pgquorum_internal.stamp_of(xmin)).time FROM mixed") == [(1, 0)]
    sites.migrate("node1", "ALTER TABLE mixed ADD r float DEFAULT random()")
    sites.migrate("node1", "BEGIN", "INSERT INTO mixed VALUES (2)", "DECLARE c CURSOR FOR TABLE mixed",
                  "CREATE MATERIALIZED VIEW counted AS SELECT count(*) FROM mixed", "COMMIT")
    assert sites.everywhere("TABLE counted") == [(2,)]
    sites.at("node2", rename.format("hidden", "receive_changes"))
    sites.assert_equal()


main(rows_have_the_time_and_site_of_their_commit, a_backfilled_row_outranks_its_displaced_rival,
     subscribers_get_the_same_changes_at_every_site, a_rewrite_with_other_values_updates_the_rows,
     a_unique_value_may_move_in_any_order, a_row_without_a_key_may_be_updated_many_times,
     a_table_that_leaves_its_extension_is_replicated, a_view_that_a_trigger_refreshes_has_the_statements_rows,
     a_site_of_an_earlier_release_gets_deletes_and_inserts, origin_none_gets_a_migrations_rows_where_it_was_issued,
     a_view_is_refreshed_while_unique_values_move, shared=two_sites)
