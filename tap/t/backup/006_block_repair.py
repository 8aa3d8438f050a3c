#!/usr/bin/python3
"""A damaged block is replaced with another node's copy."""
import contextlib

from pgquorum_tap import main, wait_for
from pgquorum_tap.backup import error_of
from pgquorum_tap.runbook import Runbook

CONTENT = "SELECT count(*), md5(string_agg(note, '' ORDER BY id)) FROM orders"


def with_orders(test):
    cluster = test.cluster(settings={"shared_buffers": "2MB", "autovacuum": "off"})
    cluster.sql("CREATE EXTENSION pg_prewarm; CREATE EXTENSION amcheck; CREATE ROLE dba IN ROLE pgquorum_admin; "
                "CREATE TABLE ballast WITH (fillfactor = 10) AS SELECT repeat('x', 900) FROM generate_series(1, 2500); "
                "CREATE TABLE orders (id int PRIMARY KEY, note text) WITH (fillfactor = 50); "
                "INSERT INTO orders SELECT i, md5(i::text) FROM generate_series(1, 2000) i")
    return cluster


def damage(cluster, node, path, block):
    """Flips a byte on disk of a block that is not cached."""
    cluster.sql("SELECT pg_prewarm('ballast')", node=node)
    with open(cluster.nodes[node].data / path, "r+b") as file:
        file.seek(block * 8192 + 8000)
        flipped = file.read(1)[0] ^ 0xFF
        file.seek(-1, 1)
        file.write(bytes([flipped]))


def settled_path(cluster, relation):
    """No WAL for it is under way, which could heal a standby."""
    cluster.sql("VACUUM FREEZE orders")
    cluster.sql("CHECKPOINT")
    cluster.await_caught_up()
    return cluster.value("SELECT pg_relation_filepath(%s)", (relation,))


def repair(cluster, arguments, node=None):
    return dict(cluster.sql(f"SET ROLE dba; SELECT node_id, state FROM system.repair_block({arguments})", node=node))


def the_primary_gets_a_standbys_block(_, cluster):
    primary, (first, second) = cluster.await_primary(), cluster.standbys()
    content, path = cluster.sql(CONTENT), settled_path(cluster, "orders")
    for node, block in ((primary, 3), (primary, 7), (first, 3)):
        damage(cluster, node, path, block)
    assert repair(cluster, "'orders', 3, dry_run => true") == {primary: "damaged", first: "damaged", second: "intact"}
    assert error_of(cluster.sql, CONTENT).pgcode == "XX001"
    assert cluster.sql("SET ROLE dba; SELECT system.damaged_blocks('orders')") == [(3,), (7,)]
    with Runbook("runbooks/damaged-block.md", cluster, replace={"16402": path.split("/")[-1]}) as book:
        assert "orders" in book.run("Find the blocks", primary)
        assert book.run("Repair", primary).count("repaired") == 3
        book.run("Verify", primary)
    for node in cluster.nodes:
        assert cluster.sql(CONTENT, node=node) == content
        assert cluster.sql("SELECT system.damaged_blocks('orders')", node=node) == []


def a_standby_gets_the_primarys_index_block(_, cluster):
    primary, (first, second) = cluster.await_primary(), cluster.standbys()
    damage(cluster, first, settled_path(cluster, "orders_pkey"), 1)
    check = "SELECT bt_index_check('orders_pkey', true)"
    assert error_of(cluster.sql, check, node=first).pgcode == "XX001"
    assert repair(cluster, "'orders_pkey', 1") == {primary: "intact", first: "repaired", second: "intact"}
    cluster.sql(check, node=first)


def a_copy_that_lags_is_not_used(_, cluster):
    primary, (first, second) = cluster.await_primary(), cluster.standbys()
    path = settled_path(cluster, "orders")
    cluster.sql("SELECT pg_wal_replay_pause()", node=first)
    wait_for(lambda: cluster.value("SELECT pg_get_wal_replay_pause_state() = 'paused'", node=first), "replay pauses")
    cluster.sql("UPDATE orders SET note = 'newer' WHERE id = 1")
    damage(cluster, primary, path, 0)
    assert repair(cluster, "'orders', 0") == {primary: "repaired", first: "unknown", second: "intact"}
    cluster.sql("SELECT pg_wal_replay_resume()", node=first)
    assert cluster.value("SELECT note FROM orders WHERE id = 1") == "newer"


def wal_that_is_flushed_in_part_is_no_obstacle(_, cluster):
    """The WAL writer flushes whole pages, and no standby can replay up to the middle of a record."""
    cluster.sql("SELECT pg_logical_emit_message(true, 'test', '')")
    end = cluster.value("SELECT pg_logical_emit_message(false, 'test', repeat('x', 30000))")
    wait_for(lambda: cluster.value("SELECT %s - pg_current_wal_flush_lsn() < 8192", (end,)), "its full pages are flushed")
    assert set(repair(cluster, "'orders', 1").values()) == {"intact"}


def a_catalog_of_another_database_is_repaired(_, cluster):
    cluster.sql("CREATE DATABASE shop")
    with contextlib.closing(cluster.connect(dbname="shop")) as connection, connection.cursor() as cursor:
        cursor.execute("CREATE EXTENSION pgquorum; SELECT pg_relation_filepath('pg_description')")
        cluster.await_caught_up()
        damage(cluster, cluster.await_primary(), cursor.fetchone()[0], 2)
        cursor.execute("SELECT state FROM system.repair_block('pg_description', 2) ORDER BY 1")
        assert cursor.fetchall() == [("intact",), ("intact",), ("repaired",)]


def what_cannot_be_repaired_is_refused(_, cluster):
    cluster.sql("CREATE UNLOGGED TABLE scratch AS SELECT 1; CREATE ROLE somebody")
    for arguments, code in (("'orders', -1", "22023"), ("'orders', 4294967296", "22023"), ("'scratch', 0", "42809"),
                            ("'pg_roles', 0", "42809")):
        assert error_of(repair, cluster, arguments).pgcode == code, arguments
    assert error_of(repair, cluster, "'orders', 0", cluster.standbys()[0]).pgcode == "25006"
    for before, code in (("SET ROLE somebody", "42501"), ("DELETE FROM scratch", "25001"), ("BEGIN READ ONLY", "25006")):
        assert error_of(cluster.sql, f"{before}; SELECT system.repair_block('orders', 0)").pgcode == code, before
    assert error_of(cluster.sql, "SET ROLE dba; SELECT system.read_block(1664, 0, 1260, 0, 0, '0/0')").pgcode == "42501"
    path = settled_path(cluster, "orders")
    for node in cluster.nodes:
        damage(cluster, node, path, 5)
    lenient = "SET ignore_checksum_failure = on; SET zero_damaged_pages = on"
    error = error_of(cluster.sql, f"{lenient}; SELECT system.repair_block('orders', 5)")
    assert error.pgcode == "XX001" and "no usable copy" in str(error), error
    assert error_of(cluster.sql, CONTENT).pgcode == "XX001"


main(the_primary_gets_a_standbys_block, a_standby_gets_the_primarys_index_block, a_copy_that_lags_is_not_used,
     a_catalog_of_another_database_is_repaired, wal_that_is_flushed_in_part_is_no_obstacle, what_cannot_be_repaired_is_refused,
     shared=with_orders)
