#!/usr/bin/python3
"""A snapshot is one point in time for the shard groups and the coordinator's ordinary tables."""
import contextlib
import io
import pathlib
import struct
import tempfile
import threading

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import bindir, run
from pgquorum_tap.metrics import await_metrics
from pgquorum_tap.sharding import PREPARES, AdminSession, Bank, HeldTransfer, Session, Sharded, await_lock_waits, in_background

REPEATABLE = "BEGIN ISOLATION LEVEL REPEATABLE READ"
RAISE_ALL = "UPDATE counters SET n = n + 1; UPDATE ordinary SET n = n + 1"
READ_ALL = "SELECT n FROM counters UNION TABLE ordinary"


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
        yield done
    finally:
        stop.set()
        done.result(60)


def request(*numbers):
    return f"SELECT pgquorum_internal.shard_call('\\x{struct.pack(f'>{len(numbers) + 2}i', 1, 0, *numbers).hex()}')"


def what_was_seen_stays_seen(test, cluster):
    reads = [f"SELECT n FROM counters WHERE id = {key}" for key in counters(cluster)] + ["TABLE ordinary"]
    reader, seen = Session(cluster), 0
    with repeating(cluster, RAISE_ALL) as writer:
        while seen < 60 and not writer.done():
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


def an_undistributed_table_never_looks_empty(test, cluster):
    cluster.sql("CREATE ROLE app LOGIN; GRANT CREATE ON SCHEMA public TO app")
    owner = Session(cluster, user="app")
    there, back = "SELECT system.distribute_table('moved', 'id', 1)", "SELECT system.undistribute_table('moved')"
    owner(f"CREATE TABLE moved AS SELECT 1 id; {there}")
    for begin, change in ((REPEATABLE, back), ("BEGIN ISOLATION LEVEL SERIALIZABLE", f"{there}; {back}")):
        reader = Session(cluster, user="app")
        reader(f"{begin}; SELECT 1; SAVEPOINT s")
        owner(change)
        cluster.sql("VACUUM pgquorum_internal.shard_table")
        for statement in ("TABLE moved", "DELETE FROM moved", "ALTER TABLE moved ADD n int; TABLE moved"):
            reader.fails(statement, "40001")
            reader("ROLLBACK TO s")
        reader(f"ROLLBACK; {begin}; SELECT 1")
        owner("VACUUM FULL moved")
        assert reader("TABLE moved") == [(1,)]
        reader("COMMIT")
    owner(there)
    owner(f"BEGIN; {back}")
    assert owner("TABLE moved") == [(1,)]
    copy = in_background(reader.connection.cursor().copy_expert, "COPY moved TO STDOUT", io.StringIO())
    await_lock_waits(cluster)
    owner("COMMIT")
    assert copy.exception(60).pgcode == "40001"


def a_group_serves_only_its_own_chunks(test, cluster):
    key, _ = counters(cluster)
    chunk, group = cluster.value("SELECT system.chunk_of('counters', %s::text)", (key,)), cluster.groups["shard1"]
    group.sql("DELETE FROM pgquorum_internal.shard_owned WHERE chunk = %s", (chunk,))
    for statement in ("TABLE counters", f"INSERT INTO counters VALUES ({key})"):
        Session(cluster).fails(statement, "40001")
    group.sql("INSERT INTO pgquorum_internal.shard_owned VALUES (%s)", (chunk,))


def no_snapshot_has_only_the_later_commit(test, cluster):
    first, second = counters(cluster)
    one, two, own = *(f"(SELECT n FROM counters WHERE id = {key})" for key in (first, second)), "(TABLE ordinary)"
    reader, seen = Session(cluster), 0
    with repeating(cluster, *(f"UPDATE counters SET n = n + 1 WHERE id = {key}" for key in (first, second)),
                   "UPDATE ordinary SET n = n + 1") as writer:
        while seen < 60 and not writer.done():
            reader(f"{REPEATABLE}; SELECT 1")
            rows = [[reader(read)[0][0] for read in (one, two, own)]]
            reader("COMMIT")
            for row in rows + [reader(f"SELECT {one}, {rest}")[0] for rest in (f"{two}, {own}", two, own)]:
                assert list(row) == sorted(row, reverse=True) and row[0] - row[-1] <= 1, row
                seen = row[0]


def the_first_statement_fixes_the_time(test, cluster):
    counters(cluster)
    writer = Session(cluster)
    for n, first in enumerate(("SELECT 1", "TABLE ordinary", "EXPLAIN SELECT 1", "SAVEPOINT s; SELECT 1; ROLLBACK TO s")):
        reader = Session(cluster)
        reader(f"{REPEATABLE}; {first}")
        writer(RAISE_ALL)
        assert reader(READ_ALL) == [(n,)]
        reader("COMMIT")
    reader(f"{REPEATABLE}; UPDATE ordinary SET n = 0; PREPARE TRANSACTION 'ordinary'")
    reader("ROLLBACK PREPARED 'ordinary'")
    assert reader(READ_ALL) == [(4,)]
    reader.fails(f"{REPEATABLE}; TABLE counters; PREPARE TRANSACTION 'distributed'", "0A000")


def an_exported_snapshot_covers_the_groups(test, cluster):
    counters(cluster)
    exporter, importer = Session(cluster), Session(cluster)
    for begin, change, outcome in ((REPEATABLE, RAISE_ALL, [(0,)]), ("BEGIN", RAISE_ALL, [(1,)]),
                                   (REPEATABLE, "VACUUM FULL counters", "40001"),
                                   ("BEGIN ISOLATION LEVEL SERIALIZABLE", RAISE_ALL, "0A000")):
        (name,), = exporter(f"{begin}; SELECT pg_export_snapshot()")
        importer(change)
        importer(READ_ALL)
        importer(f"{REPEATABLE}; SET TRANSACTION SNAPSHOT '{name}'")
        exporter("COMMIT")
        assert importer.outcome(READ_ALL) == outcome
        importer("ROLLBACK")
    importer.fails(f"{REPEATABLE}; SET TRANSACTION SNAPSHOT 'no name'", "22023")
    assert not cluster.sql("SELECT pg_ls_dir('pg_snapshots')")


def a_parallel_dump_has_one_point_in_time(test, cluster):
    keys, writer = counters(cluster), Session(cluster)
    writer(f"BEGIN; LOCK ordinary; {RAISE_ALL}")
    with tempfile.TemporaryDirectory() as folder:
        dump = in_background(run, bindir() / "pg_dump", "-d", cluster.url(), "--jobs=2", "-Fd", "-Z0", "-f", folder,
                             "-t", "counters", "-t", "ordinary")
        await_lock_waits(cluster)  # it has its snapshot, and no workers yet
        writer("COMMIT")
        dump.result(120)
        lines = {line for path in pathlib.Path(folder).glob("[0-9]*.dat") for line in path.read_text().splitlines()}
    assert lines - {"", "\\."} == {"0", *(f"{key}\t0" for key in keys)}, lines


def stable_functions_share_the_snapshot(test, cluster):
    first, second = counters(cluster)
    reader, writer = Session(cluster), Session(cluster)
    reader(f"""CREATE FUNCTION counter(int) RETURNS int STABLE RETURN (SELECT n FROM counters WHERE id = $1);
               CREATE FUNCTION growth(key int) RETURNS int STABLE LANGUAGE plpgsql AS $$
               DECLARE before int := counter({first});
               BEGIN PERFORM pg_advisory_xact_lock(key); RETURN counter({second}) - before; END$$;
               CREATE FUNCTION twice() RETURNS int LANGUAGE plpgsql AS $$
               DECLARE n int; BEGIN FOR key IN 0..1 LOOP n := growth(key); END LOOP; RETURN n; END$$;
               CREATE FUNCTION opened() RETURNS refcursor STABLE LANGUAGE plpgsql AS $$
               DECLARE c refcursor := 'c'; BEGIN OPEN c FOR SELECT DISTINCT n FROM counters; RETURN c; END$$""")
    for query in ("SELECT growth(1)", "SELECT twice()",
                  f"SELECT growth(1) + counter({second}) - n FROM counters WHERE id = {first}"):
        writer(f"BEGIN; SELECT pg_advisory_xact_lock(1); {RAISE_ALL}")
        waiting = in_background(reader, query)
        await_lock_waits(cluster)
        writer("COMMIT")
        assert waiting.result(60) == [(0,)], query
    reader("BEGIN; SELECT opened()")
    writer(RAISE_ALL)
    assert reader("FETCH ALL c") == [(3,)] and reader(f"SELECT counter({first})") == [(4,)]
    reader("COMMIT")


def a_barrier_holds_commits_and_opens_by_itself(test, cluster):
    key, _ = counters(cluster)
    group, writer = AdminSession(cluster.groups["shard1"]), Session(cluster)
    write = f"UPDATE counters SET n = n + 1 WHERE id = {key}"
    watch_commits, validate = 33, 34
    group(f"BEGIN; {request(watch_commits, 200)}")
    writer(write)
    assert not any(bytes(group(request(validate, 0))[0][0]))
    (closure,), = group("COMMIT; SELECT pgquorum_internal.shard_close_barrier()")
    waiting = in_background(writer, write)
    wait_for(lambda: group("SELECT 1 FROM pg_stat_activity WHERE query = 'COMMIT' AND wait_event = 'Extension'"), "it waits")
    for held in (True, False):
        assert group("SELECT pgquorum_internal.shard_open_barrier(%s)", (closure,)) == [(held,)]
    waiting.result(60)
    await_metrics(cluster.groups["shard1"].nodes["node1"], lambda page: page.value("sharding_barrier_waits_total") > 0
                  and page.value("sharding_barrier_wait_seconds_total") > 0, "the wait is counted")


def ordinary_tables_depend_on_no_group(test, cluster):
    first, second = counters(cluster)
    reader = Session(cluster)
    reader(f"{REPEATABLE}; TABLE ordinary")
    cluster.sql("SELECT system.move_chunk(system.chunk_of('counters', %s::text), 'shard1', 'aggressive')", (second,))
    cluster.await_moves()
    assert reader(f"SELECT n FROM counters WHERE id = {first}") == [(0,)]
    reader.fails(f"SELECT n FROM counters WHERE id = {second}", "40001")
    reader(f"ROLLBACK; {REPEATABLE}; TABLE ordinary")
    cluster.groups["shard2"].kill("node1")
    for _ in range(2):
        reader("SAVEPOINT s; UPDATE ordinary SET n = n + 1; RELEASE s; SELECT pg_export_snapshot(); COMMIT AND CHAIN")
    assert reader("TABLE ordinary") == [(2,)]


main(what_was_seen_stays_seen, a_group_waits_for_the_branches_on_a_chunk, a_rewrite_hides_no_rows,
     a_group_serves_only_its_own_chunks, no_snapshot_has_only_the_later_commit, the_first_statement_fixes_the_time,
     an_exported_snapshot_covers_the_groups, stable_functions_share_the_snapshot, a_barrier_holds_commits_and_opens_by_itself,
     an_undistributed_table_never_looks_empty, a_parallel_dump_has_one_point_in_time,
     ordinary_tables_depend_on_no_group, shared=lambda test: test.cluster(Sharded, settings=PREPARES))
