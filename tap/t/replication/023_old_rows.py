#!/usr/bin/python3
"""Each site forgets at a moment of its own: deletions and what is kept beside rows by upkeep, commit times by freezing."""
import concurrent.futures
import contextlib

from pgquorum_tap import main
from pgquorum_tap.sites import GROUP, Sites

TABLES = {"plain": "NULL", "strict": "'error'", "columns": "NULL, column_level => true", "first": "'first_write_wins'",
          "first_columns": "'first_write_wins', column_level => true", "several": "'multi_value'"}


def with_old_rows(test, forgetting):
    sites = test.cluster(Sites, settings={"max_prepared_transactions": 4}).group()
    for table, how in TABLES.items():
        for node in sites.names():
            sites.at(node, f"CREATE TABLE {table} (id int PRIMARY KEY, a text, b text)")
        sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', '{table}', {how})")
        sites.at("node2", f"INSERT INTO {table} SELECT i, 'a', 'b' FROM generate_series(1, 3) i")
    sites.settle(*TABLES)
    assert sites.value("SELECT pgquorum_internal.collect_tombstones()", node="node1") is not None
    for node in forgetting:
        sites.forget_times(node)
        assert sites.value("SELECT count(pg_xact_commit_timestamp(xmin)) FROM plain", node=node) == 0
    return sites


def they_are_written_like_others(sites):
    for table in TABLES:
        sites.at("node1", f"UPDATE {table} SET a = 'alone' WHERE id = 1; DELETE FROM {table} WHERE id = 3")
    sites.settle(*TABLES)
    for node in sites.names():
        assert sites.at(node, "SELECT table_name FROM system.replication_conflicts") == []
        assert sites.at(node, "SELECT * FROM system.row_versions('several')") == []
    wanted = {"plain": ("one", "b"), "columns": ("one", "two"), "first": ("a", "two"), "first_columns": ("one", "two"),
              "several": ("one", "b")}
    sites.cut()
    for table in wanted:
        sites.at("node2", f"UPDATE {table} SET b = 'two' WHERE id = 2")
        sites.at("node1", f"UPDATE {table} SET a = 'one' WHERE id = 2")
    sites.heal()
    sites.settle(*TABLES)
    for table, row in wanted.items():
        assert sites.at("node1", f"SELECT a, b FROM {table} ORDER BY id") == [("alone", "b"), row], table


def one_site_has_forgotten(test):
    sites = with_old_rows(test, ["node1"])
    sites.at("node1", "BEGIN; SET LOCAL pgquorum.eager_transactions = on; UPDATE plain SET a = 'eager' WHERE id = 3; COMMIT")
    they_are_written_like_others(sites)


def all_have_forgotten(test):
    they_are_written_like_others(with_old_rows(test, ["node1", "node2"]))


def a_frozen_row_has_the_time_of_another_transaction(test):
    """As when its transaction's id has come round again."""
    sites = with_old_rows(test, [])
    sites.at("node2", "SELECT pg_replication_origin_create('unsent')")
    sites.at("node2", "SELECT pg_replication_origin_session_setup('unsent'); SET session_replication_role = replica; "
             + "; ".join(f"UPDATE {table} SET a = a" for table in TABLES))
    sites.at("node1", f"VACUUM FREEZE {', '.join(TABLES)}")
    assert sites.value("SELECT pgquorum_internal.collect_tombstones()", node="node1") is not None
    they_are_written_like_others(sites)


def upkeep_has_reached_one_site(test):
    sites = with_old_rows(test, [])
    for table in TABLES:
        sites.at("node1", f"DELETE FROM {table} WHERE id = 1; UPDATE {table} SET a = 'older' WHERE id = 2")
    sites.settle(*TABLES)
    sites.at("node2", "UPDATE first_columns SET b = 'old' WHERE id = 2")
    sites.settle(*TABLES)
    sites.at("node2", "SELECT pgquorum_internal.forget_tombstones(now(), now())")
    sites.cut()
    sites.at("node1", "UPDATE first_columns SET b = 'one' WHERE id = 2")
    for table in TABLES:
        sites.at("node2", f"INSERT INTO {table} VALUES (1, 'again'); UPDATE {table} SET a = 'two' WHERE id = 2")
    sites.heal()
    sites.settle(*TABLES)
    assert sites.at("node1", "SELECT a, b FROM first_columns WHERE id < 3 ORDER BY id") == [("again", None), ("two", "one")]


def a_deletion_meets_upkeep(test):
    sites = with_old_rows(test, [])
    sites.at("node1", "DELETE FROM plain WHERE id = 1; INSERT INTO plain VALUES (1)")
    with contextlib.closing(sites.admin("node1")) as upkeep, concurrent.futures.ThreadPoolExecutor() as pool:
        upkeep.cursor().execute("BEGIN; SELECT pgquorum_internal.forget_tombstones(now(), NULL)")
        deletion = pool.submit(sites.at, "node1", "DELETE FROM plain WHERE id = 1")
        sites.await_value("node1", "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'transactionid'", 1)
        upkeep.cursor().execute("COMMIT")
        deletion.result()
    assert sites.value("SELECT count(*) FROM pgquorum_internal.tombstone", node="node1") == 1


def upkeep_asks_to_go_on_while_there_is_more(test):
    sites = with_old_rows(test, [])
    sites.at("node1", "INSERT INTO columns SELECT generate_series(10, 11000); DELETE FROM columns")
    sites.settle()
    rounds = [sites.value("SELECT pgquorum_internal.keep_up('tombstones')", node="node1") for _ in range(3)]
    assert rounds == [False, True, False], rounds
    assert sites.value("SELECT count(*) FROM pgquorum_internal.row_state", node="node2") == 0


main(one_site_has_forgotten, all_have_forgotten, upkeep_has_reached_one_site, a_deletion_meets_upkeep,
     a_frozen_row_has_the_time_of_another_transaction, upkeep_asks_to_go_on_while_there_is_more)
