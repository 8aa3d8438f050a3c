#!/usr/bin/python3
"""A join that fails half-way leaves no trace at any site, and works when its cause is gone. Links that come back."""
import random
import threading

import psycopg2
from pgquorum_tap import main
from pgquorum_tap.cluster import bindir, run
from pgquorum_tap.sites import GROUP, Sites
from pgquorum_tap.waiting import TimedOut


def known_sites(sites):
    return {name: [row[0] for row in sites.at(name, "SELECT site_id FROM system.replication_peers ORDER BY 1")]
            for name in sites.names()}


def a_join_that_fails_leaves_no_trace(test):
    sites = test.cluster(Sites, nodes=3)
    first = sites.address("node1")
    join = f"SELECT system.join_replication_group('{GROUP}', '{first}', '%s')"
    sites.at("node1", f"SELECT system.create_replication_group('{GROUP}', 'vector_clock',"
                      " inserts => 'first_write_wins', deletions => 'lose')")
    sites.at("node2", join % sites.address("node2"))
    before = known_sites(sites)
    assert before == {"node1": [2], "node2": [1], "node3": []}, before
    # Somebody else lives at the address that it gives for itself.
    sites.refused("node3", join % sites.address("node2"), "22023", "own_conninfo")
    # The member does not know the group, is this site itself, or cannot be reached.
    sites.refused("node3", (join % sites.address("node3")).replace(f"'{GROUP}'", "'other'"), "42704", "other site says")
    sites.refused("node3", f"SELECT system.join_replication_group('{GROUP}', '{sites.address('node3')}',"
                            f" '{sites.address('node3')}')", "22023", "this database itself")
    sites.refused("node3", f"SELECT system.join_replication_group('{GROUP}', 'postgresql://%/b')", "22023", "URI")
    # One of the members is away: the others forget what they were told.
    sites.doors["node2"].shut()
    sites.refused("node3", join % sites.address("node3"), "08006", "could not connect")
    sites.doors["node2"].open()
    assert known_sites(sites) == before, known_sites(sites)
    assert sites.at("node3", "SELECT * FROM system.replication_groups") == []
    assert sites.at("node3", join % sites.address("node3")) == [(3,)]
    assert known_sites(sites) == {"node1": [2, 3], "node2": [1, 3], "node3": [1, 2]}
    sites.replicate("CREATE TABLE t (id int PRIMARY KEY)", "t", at="node3")
    for i, name in enumerate(sites.names()):
        sites.at(name, f"INSERT INTO t VALUES ({i})")
    sites.settle("t")
    assert len(sites.contents("node2", "t")) == 3
    for name in sites.names():  # as the group says
        for view in ("replication_groups", "replicated_tables"):
            rules = sites.at(name, f"SELECT conflict_strategy, inserts, deletions FROM system.{view}")
            assert rules == [("vector_clock", "first_write_wins", "lose")], (name, view, rules)


# Tables whose rows have more state than two stamps.
STATEFUL = {"k": "'vector_clock', inserts => 'first_write_wins'", "m": "NULL, column_level => true", "l": "'first_write_wins'"}


def write_until(sites, node, ended):
    """Rows of everybody and rows of its own, in transactions of several."""
    rng = random.Random(node)
    connection = sites.connect(node)
    with connection.cursor() as cursor:
        while not ended.is_set():
            key = rng.randrange(300)
            statement = rng.choice((
                f"UPDATE t SET v = '{node}', n = n + 1 WHERE id BETWEEN {key} AND {key + 3}",
                f"DELETE FROM t WHERE id = {key}",
                f"INSERT INTO t VALUES ({key}, 'ab', '{node}', 1.10) ON CONFLICT (id, c) DO UPDATE SET v = EXCLUDED.v",
                *(f"UPDATE {table} SET n = n + 1, a = '{node} {key}' WHERE id = {key % 30}" for table in STATEFUL),
                *(f"UPDATE {table} SET b = '{node} {key}' WHERE id = {key % 30}" for table in STATEFUL),
                *(f"DELETE FROM {table} WHERE id = {key % 30}" for table in STATEFUL),
                *(f"INSERT INTO {table} VALUES ({key % 30}, 'new') ON CONFLICT DO NOTHING" for table in STATEFUL),
            ))
            try:
                cursor.execute(statement)
            except psycopg2.extensions.TransactionRollbackError:
                pass  # it met what is applied from the other
    connection.close()


def stamped(sites, node):
    return sites.at(node, "SELECT id, c, v, n::text, pg_xact_commit_timestamp(xmin)::text FROM t ORDER BY 1, 2")


def deletions(sites, node):
    """Of rows that no writer touches: number and time."""
    found = sites.at(node, "SELECT key, pg_xact_commit_timestamp(xmin)::text FROM pgquorum_internal.tombstone")
    numbered = {(int.from_bytes(bytes(key)[4:12], "big"), time) for key, time in found}
    return {(number, time) for number, time in numbered if number > 5000}


def make_stateful_tables(sites):
    for table, how in STATEFUL.items():
        for name in sites.names():
            sites.at(name, f"CREATE TABLE {table} (id int PRIMARY KEY, a text, {'x int, ' if name == 'node2' else ''}b text,"
                           " n crdt.pn_counter DEFAULT 0)")
        sites.at("node2", f"ALTER TABLE {table} DROP x")
        sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', '{table}', {how})")
        sites.at("node1", f"INSERT INTO {table} SELECT i, 'a', 'b', 5 FROM generate_series(1, 60) i")
        sites.at("node1", f"DELETE FROM {table} WHERE id > 50; INSERT INTO {table} VALUES (60, 'again', 'b', 1)")
        sites.at("node1", f"UPDATE {table} SET b = 'later', n = n + 1 WHERE id = 41")


def the_new_site_decides_like_the_others(sites):
    for table in STATEFUL:
        assert sites.at("node3", f"SELECT a, b, n::bigint FROM {table} WHERE id IN (41, 55, 60) ORDER BY id") == \
            [("a", "later", 6), ("again", "b", 1)], table
        # It knows which life of a row others speak of, and whose columns are older.
        sites.at("node1", f"UPDATE {table} SET a = 'from 1', n = n + 1 WHERE id IN (41, 60)")
        for row in (41, 60):  # both at once could deadlock with the apply worker
            sites.at("node3", f"UPDATE {table} SET b = 'from 3', n = n + 1 WHERE id = {row}")
    sites.settle(*STATEFUL)
    for table in STATEFUL:
        assert sites.at("node2", f"SELECT n::bigint FROM {table} WHERE id IN (41, 60) ORDER BY id") == [(8,), (3,)], table


def a_site_joins_while_everybody_writes(test):
    """Through a site whose table is partitioned, as that of the new one is in another way; a third has an ordinary one."""
    sites = test.cluster(Sites, nodes=3)
    generated = "g text GENERATED ALWAYS AS (id::text || coalesce(v, 'none')) STORED"
    for name, partitioned in (("node1", ""), ("node2", "PARTITION BY RANGE (id)"), ("node3", "PARTITION BY HASH (id)")):
        sites.at(name, f"CREATE SEQUENCE t_s; CREATE TABLE t (id int, c char(4), v text, n numeric, big text, {generated},"
                       f" s int DEFAULT nextval('t_s'), PRIMARY KEY (id, c)) {partitioned}")
    columns = f"{generated}, big text, n numeric, gone int, v text, id int, c char(4), s int"
    sites.at("node2", f"CREATE TABLE low ({columns}, PRIMARY KEY (id, c));"
                      "ALTER TABLE low DROP gone; ALTER TABLE t ATTACH PARTITION low DEFAULT;"
                      "CREATE TABLE high PARTITION OF t FOR VALUES FROM (100) TO (10000)")
    for i in (0, 1):
        sites.at("node3", f"CREATE TABLE h{i} PARTITION OF t FOR VALUES WITH (modulus 2, remainder {i})")
    sites.at("node1", f"SELECT system.create_replication_group('{GROUP}')")
    sites.at("node2", f"SELECT system.join_replication_group('{GROUP}', '{sites.address('node1')}', '{sites.address('node2')}')")
    sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', 't')")
    sites.at("node1", "INSERT INTO t SELECT i, 'ab', NULL, 1.50, repeat('long', 900) FROM generate_series(1, 250) i")
    sites.await_value("node2", "SELECT count(*) FROM t", 250)
    make_stateful_tables(sites)
    sites.at("node2", "INSERT INTO t SELECT i, 'cd', 'node2', 2 FROM generate_series(1, 50) i")
    sites.at("node2", "INSERT INTO t SELECT i, 'gone' FROM generate_series(5001, 5005) i")
    sites.at("node2", "DELETE FROM t WHERE id > 240")
    join = f"SELECT system.join_replication_group('{GROUP}', '{sites.address('node2')}', '{sites.address('node3')}')"
    sites.at("node3", "INSERT INTO t VALUES (1, 'x')")
    sites.refused("node3", join, "55000", "not empty")
    sites.at("node3", "TRUNCATE t")
    # node2 lacks something of node1's: what it has must not be taken yet, and nobody writes at node3.
    holder = sites.connect("node2")
    holder.autocommit = False
    with holder.cursor() as cursor:
        cursor.execute("LOCK TABLE t IN SHARE ROW EXCLUSIVE MODE")
        sites.at("node1", "INSERT INTO t VALUES (1000, 'late', 'known to node1 alone', 3)")
        sites.at("node1", "DELETE FROM t WHERE id = 7")
        assert sites.at("node3", join) == [(3,)]
        sites.await_value("node3", "SELECT state FROM system.replication_peers WHERE site_id = 2", "copying")
        sites.refused("node3", "INSERT INTO t VALUES (2000, 'x')", "55000", "not complete")
        sites.refused("node3", "INSERT INTO h0 VALUES (2000, 'x')", "55000", "not complete")
        sites.refused("node3", "TRUNCATE t", "55000", "cannot be truncated")
        sites.at("node3", "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE backend_type = 'pgquorum replication'")
        sites.refused("node1", f"SELECT system.remove_replication_site('{GROUP}', 3)", "55000", "answers")
        ended = threading.Event()
        writers = [threading.Thread(target=write_until, args=(sites, node, ended)) for node in ("node1", "node2")]
        for writer in writers:
            writer.start()
        try:
            holder.rollback()
            sites.await_value("node3", "SELECT bool_and(captured) FROM system.replicated_tables", True)
            sites.at("node3", "INSERT INTO t VALUES (3000, 'x', 'node3', 1)")
            sites.await_value("node1", "SELECT count(*) FROM t WHERE id = 3000", 1)
            # Its sequence has the third place, above what was there.
            assert sites.value("SELECT s % 16 = 3 AND s > 3000 FROM t WHERE id = 3000", node="node1")
        finally:
            ended.set()
            for writer in writers:
                writer.join()
    holder.close()
    sites.settle("t", *STATEFUL)
    the_new_site_decides_like_the_others(sites)
    assert stamped(sites, "node1") == stamped(sites, "node3"), "the same stamps"
    assert sites.value("SELECT count(*) FROM t WHERE id = 1000", node="node3") == 1
    assert sites.at("node2", f"SELECT * FROM system.verify_convergence('{GROUP}')") == []
    for node in sites.names():
        assert sites.at(node, "SELECT * FROM system.replication_dead_letters") == [], node
    # What was deleted before it came stays deleted: it has these deletions with their times.
    gone = {node: deletions(sites, node) for node in sites.names()}
    assert len(gone["node1"]) == 5 and gone["node1"] == gone["node3"], gone


def nobody_writes_before_the_others_listen(test):
    """They would never get what is written at the new site before they have their place there."""
    sites = test.cluster(Sites)
    sites.at("node1", "CREATE TABLE t (id int PRIMARY KEY, n crdt.pn_counter DEFAULT 0)")
    sites.at("node1", f"SELECT system.create_replication_group('{GROUP}')")
    sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', 't')")
    sites.at("node1", "INSERT INTO t VALUES (1)")
    # As most will make the tables at a new site.
    first, second = (f"-h 127.0.0.1 -p {sites.nodes[node].port} -U postgres" for node in sites.names())
    dump, restore = f"{bindir()}/pg_dump {first} -s -t t postgres", f"{bindir()}/psql {second} -v ON_ERROR_STOP=1 postgres"
    run("bash", "-c", f"{dump} | {restore}")
    sites.doors["node2"].hold("peer_position")
    sites.at("node2", f"SELECT system.join_replication_group('{GROUP}', '{sites.address('node1')}', '{sites.address('node2')}')")
    assert sites.doors["node2"].holds.wait(30), "node1 asks for its place"
    sites.await_value("node2", "SELECT count(*) FROM t", 1)
    captured = "SELECT bool_and(captured) FROM system.replicated_tables"
    try:
        sites.await_value("node2", captured, True, timeout=2)
        raise AssertionError("its users may write")
    except TimedOut:
        sites.refused("node2", "INSERT INTO t VALUES (2)", "55000", "not complete")
    sites.doors["node2"].release()
    sites.await_value("node2", captured, True)
    sites.at("node2", "INSERT INTO t VALUES (2)")
    sites.settle("t")


def a_row_that_one_transaction_deleted_and_inserted_is_copied(test):
    """Row and deletion have one stamp. One of these rows is displaced when it is copied."""
    sites = test.cluster(Sites, nodes=3)
    join = f"SELECT system.join_replication_group('{GROUP}', '{sites.address('node1')}', '%s')"
    sites.at("node1", f"SELECT system.create_replication_group('{GROUP}', 'last_writer_wins')")
    sites.at("node2", join % sites.address("node2"))
    sites.replicate("CREATE TABLE t (id int PRIMARY KEY, v int)", "t")
    sites.replicate("CREATE TABLE u (id int PRIMARY KEY, v int UNIQUE)", "u")
    sites.cut()
    for table in "tu":
        sites.at("node1", f"INSERT INTO {table} VALUES (1, 0), (3, 3)")
        sites.at("node1", f"DELETE FROM {table}; INSERT INTO {table} VALUES (1, 7), (3, 3)")
    sites.at("node2", "INSERT INTO u VALUES (2, 7)")
    sites.heal()
    sites.await_value("node1", "SELECT id FROM u WHERE v = 7", 2)
    sites.at("node3", join % sites.address("node3"))
    sites.await_value("node3", "SELECT bool_and(captured) FROM system.replicated_tables", True)
    sites.at("node2", "UPDATE u SET v = 8 WHERE id = 2; DELETE FROM u WHERE id = 2")
    for table in "ut":
        for node in sites.names():
            sites.await_value(node, f"SELECT array_agg(v ORDER BY id) FROM {table}", [7, 3], timeout=20)


def a_link_that_comes_back_is_shown_without_a_change(test):
    sites = test.cluster(Sites).group()
    state = "SELECT state || CASE WHEN last_error IS NULL THEN '' ELSE ', and why' END FROM system.replication_peers"
    sites.doors["node2"].shut()
    sites.await_value("node1", state, "connecting, and why")
    sites.doors["node2"].open()
    sites.await_value("node1", state, "streaming")


main(a_link_that_comes_back_is_shown_without_a_change, a_join_that_fails_leaves_no_trace,
     nobody_writes_before_the_others_listen, a_site_joins_while_everybody_writes,
     a_row_that_one_transaction_deleted_and_inserted_is_copied)
