#!/usr/bin/python3
"""A snapshot is one point in time for the shard groups and the coordinator's ordinary tables."""
import contextlib
import struct
import threading

from pgquorum_tap import main
from pgquorum_tap.sharding import AdminSession, Bank, HeldTransfer, Session, Sharded, in_background

REPEATABLE = "BEGIN ISOLATION LEVEL REPEATABLE READ"


def counters(cluster):
    """Returns the keys of a counter at each group. A third is in an ordinary table."""
    session = Session(cluster)
    session("""DROP TABLE IF EXISTS counters, ordinary CASCADE; CREATE TABLE ordinary AS SELECT 0 n;
               CREATE TABLE counters (id int PRIMARY KEY, n int); SELECT system.distribute_table('counters', 'id', 4)""")
    keys = [cluster.key_at("counters", group) for group in cluster.groups]
    session("INSERT INTO counters SELECT unnest(%s), 0", (keys,))
    return keys


@contextlib.contextmanager
def repeating(cluster, *statements):
    stop, session = threading.Event(), Session(cluster)

    def repeat():
        while not stop.is_set():
            for statement in statements:
                session(statement)
    done = in_background(repeat)
    try:
        yield
    finally:
        stop.set()
        done.result(60)


def request(*numbers):
    return f"SELECT pgquorum_internal.shard_call('\\x{struct.pack(f'>{len(numbers) + 2}i', 1, 0, *numbers).hex()}')"


def what_was_seen_stays_seen(test, cluster):
    reads = [f"SELECT n FROM counters WHERE id = {key}" for key in counters(cluster)] + ["TABLE ordinary"]
    reader, seen = Session(cluster), 0
    with repeating(cluster, "UPDATE counters SET n = n + 1; UPDATE ordinary SET n = n + 1"):
        while seen < 60:
            for read in reads:
                (n,), = reader(read)
                assert n >= seen
                seen = n


def a_group_waits_for_the_branches_on_a_chunk(test, cluster):
    transfer, group = HeldTransfer(Bank(cluster)), AdminSession(cluster.groups["shard1"])
    chunk = cluster.value("SELECT system.chunk_of('accounts', %s::text)", (transfer.keys[0],))
    await_branches = 32
    group.fails(request(await_branches, 20, 1, chunk), "08006")
    group(request(await_branches, 20, 1, chunk + 1))
    waiting = in_background(group, request(await_branches, 60000, 1, chunk))
    transfer.release()
    waiting.result(60)
    assert not group("TABLE pg_prepared_xacts")
    transfer.done.result(60)


def a_rewrite_hides_no_rows(test, cluster):
    counters(cluster)
    reader, other = Session(cluster), Session(cluster)
    other("CREATE TABLE rates AS SELECT 1 n; SELECT system.create_reference_table('rates')")
    for first, second in (("rates", "counters"), ("counters", "rates")):
        rows = reader(f"SELECT count(*) FROM {second}")
        for change, outcome in ((f"VACUUM FULL {second}", "40001"), (f"ALTER TABLE {second} ADD more int", rows)):
            reader(f"{REPEATABLE}; TABLE {first}")
            other(change)
            assert reader.outcome(f"SELECT count(*) FROM {second}") == outcome
            reader("ROLLBACK")


def a_group_serves_only_its_own_chunks(test, cluster):
    key, _ = counters(cluster)
    chunk, group = cluster.value("SELECT system.chunk_of('counters', %s::text)", (key,)), cluster.groups["shard1"]
    group.sql("DELETE FROM pgquorum_internal.shard_owned WHERE chunk = %s", (chunk,))
    for statement in ("TABLE counters", f"INSERT INTO counters VALUES ({key})"):
        Session(cluster).fails(statement, "40001")
    group.sql("INSERT INTO pgquorum_internal.shard_owned VALUES (%s)", (chunk,))


main(what_was_seen_stays_seen, a_group_waits_for_the_branches_on_a_chunk, a_rewrite_hides_no_rows,
     a_group_serves_only_its_own_chunks, shared=lambda test: test.cluster(Sharded))
