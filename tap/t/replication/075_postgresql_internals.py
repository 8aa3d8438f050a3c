#!/usr/bin/python3
"""What docs/internals/postgresql-internals.md assumes of the server, where multi-master sites can show it."""
import time

from pgquorum_tap import main
from pgquorum_tap.sites import Sites

QUORUM = "SET pgquorum.write_quorum = 2; SET pgquorum.write_quorum_timeout = '1min';"


def two_sites(test):
    sites = test.cluster(Sites, settings={"max_prepared_transactions": 10}).group()
    sites.replicate("CREATE TABLE t (id int PRIMARY KEY)", "t")
    return sites


def a_peers_progress_wakes_a_waiting_commit(_, sites):
    """Without the wake-up, a commit looks again after a second."""
    def seconds(key):
        start = time.monotonic()
        assert sites.notices("node1", f"{QUORUM} INSERT INTO t VALUES ({key})") == ""
        return time.monotonic() - start
    assert sum(seconds(key) < 1 for key in range(1, 21)) > 10


def the_update_without_a_lock_does_what_the_servers_does(_, sites):
    """An applier uses the server's update for a table whose triggers fire."""
    tables = ("ours", "servers")
    for table in tables:
        sites.replicate(f"CREATE TABLE {table} (id int PRIMARY KEY, n int, big text,"
                        " twice int GENERATED ALWAYS AS (n * 2) STORED)", table)
        sites.at("node2", f"""SET pgquorum.replicate_ddl = off;
            CREATE INDEX ON {table} (twice); CREATE INDEX ON {table} ((-n)) WHERE n > 5;
            CREATE INDEX ON {table} USING brin (length(big)); ALTER TABLE {table} ADD CHECK (n < 100)""")
    sites.witness("node2", "UPDATE ON servers", "id")
    for statement in ("INSERT INTO {} SELECT i, i, 'x' FROM generate_series(1, 5) i", "UPDATE {} SET n = 10 WHERE id = 1",
                      "UPDATE {} SET big = (SELECT string_agg(md5(i::text), '') FROM generate_series(1, 300) i)"
                      " WHERE id IN (2, 3)",
                      "UPDATE {} SET n = 30 WHERE id = 3", "UPDATE {} SET n = 100 WHERE id = 4"):
        for table in tables:
            sites.at("node1", statement.format(table))
    sites.settle()
    assert sites.at("node2", "SELECT count(*) FROM witness") == [(4,)]
    for condition, rows in (("twice IN (20, 60)", [(1, 20, 1), (3, 60, 9600)]), ("-n = -10 AND n > 5", [(1, 20, 1)]),
                            ("length(big) = 9600", [(2, 4, 9600), (3, 60, 9600)]), ("id = 4", [(4, 8, 1)])):
        for table in tables:
            found = sites.at("node2", f"SET enable_seqscan = off; SELECT id, twice, length(big) FROM {table} WHERE {condition}")
            assert sorted(found) == rows, (table, condition, found)


def the_server_leaves_the_fields_of_a_peers_slot_alone(_, sites):
    """It comes last: the sites stay apart."""
    slot = r"FROM pg_replication_slots WHERE slot_name ~ '^pgquorum_\d'"

    def work():
        sites.at("node1", "INSERT INTO t SELECT max(id) + 1 FROM t")
        sites.at("node1", "CHECKPOINT")
        end = sites.value("SELECT pgquorum_internal.wal_barrier()::text", node="node1")
        decoded = f"SELECT confirmed_flush_lsn >= '{end}' FROM pg_replication_slots WHERE slot_name ~ 'decoder'"
        sites.await_value("node1", decoded, True)

    def read(call):
        return sites.value(f"SELECT pgquorum_internal.{call}::text", node="node1")

    sites.at("node1", "INSERT INTO t VALUES (200)")
    sites.settle("t")
    sites.cut()
    sites.await_value("node1", f"SELECT active {slot}", False)
    relies_on = read("peer_relies_on(2)")
    work()
    assert relies_on and read("peer_relies_on(2)") == relies_on

    # A new slot has no acknowledgement, so its position is two_phase_at.
    sites.at("node1", f"SELECT pg_drop_replication_slot(slot_name) {slot}")
    since = read("peer_position(2, true)")
    work()
    assert since and read("peer_position(2, false)") == since
    sites.interrupt("node1", "postmaster", None)
    assert read("peer_position(2, false)") == since


main(a_peers_progress_wakes_a_waiting_commit, the_update_without_a_lock_does_what_the_servers_does,
     the_server_leaves_the_fields_of_a_peers_slot_alone, shared=two_sites)
