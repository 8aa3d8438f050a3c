#!/usr/bin/python3
"""Indexes of distributed tables are built and dropped while clients write."""
from pgquorum_tap import main
from pgquorum_tap.sharding import Session, Sharded, await_lock_waits, in_background


def with_an_owner(test):
    cluster = test.cluster(Sharded)
    cluster.sql("CREATE ROLE app LOGIN; GRANT CREATE ON SCHEMA public TO app")
    return cluster


def new_table(cluster, call="distribute_table('t', 'id', 3)"):
    app = Session(cluster, user="app")
    app(f"""DROP TABLE IF EXISTS t; CREATE TABLE t (id int, n int, v int, PRIMARY KEY (id, n));
            INSERT INTO t SELECT i, 0, i FROM generate_series(1, 50) i; SELECT system.{call}""")
    return app


def assert_same_indexes(cluster):
    """Each chunk has the valid indexes of the table, and no other."""
    wanted = cluster.value("""SELECT array_agg(concat('i', indexrelid, indisprimary, true) ORDER BY indexrelid::text)
                              FROM pg_index WHERE indrelid = 't'::regclass AND indisvalid""")
    for group in cluster.groups.values():
        found = group.sql("""SELECT DISTINCT array_agg(concat(split_part(relname, '_', 1), indisprimary, indisvalid)
                                                       ORDER BY relname)
                             FROM pg_index JOIN pg_class ON oid = indexrelid WHERE relname ~ '^i[0-9]' GROUP BY indrelid""")
        assert found == [(wanted,)], (found, wanted)


def hold_chunk(cluster):
    """A writer that only shard2 knows, so that a statement waits there."""
    holder = Session(cluster.groups["shard2"])
    chunk = holder("SELECT min(oid)::regclass FROM pg_class WHERE relname ~ '^[tr][0-9]+$'")[0][0]
    holder(f"BEGIN; LOCK {chunk} IN ROW EXCLUSIVE MODE")
    return holder


def writers_go_on(test, cluster):
    writer = Session(cluster, user="app")
    writer("SET statement_timeout = '30s'")
    for call in ("distribute_table('t', 'id', 3)", "create_reference_table('t')"):
        app = new_table(cluster, call)
        for statement in ("CREATE UNIQUE INDEX CONCURRENTLY by_v ON t (v, id)", "REINDEX TABLE CONCURRENTLY t",
                          "DROP INDEX CONCURRENTLY by_v"):
            holder = hold_chunk(cluster)
            done = in_background(app, statement)
            await_lock_waits(cluster.groups["shard2"])
            assert writer("INSERT INTO t TABLE t ON CONFLICT (id, n) DO UPDATE SET v = t.v + 1") == "INSERT 0 50"
            holder("COMMIT")
            done.result()
            assert_same_indexes(cluster)
            if "DROP" not in statement:
                assert app.fails("INSERT INTO t SELECT id, 1, v FROM t ON CONFLICT (id, n) DO NOTHING",
                                 "23505").constraint_name == "by_v"
        assert app("SELECT DISTINCT v - id FROM t") == [(3,)]


def a_failed_build_leaves_an_invalid_index(test, cluster):
    app = new_table(cluster)
    app.fails("CREATE UNIQUE INDEX CONCURRENTLY one ON t (v)", "0A000")
    app("INSERT INTO t VALUES (1, 1, 1)")
    error = app.fails("CREATE UNIQUE INDEX CONCURRENTLY one ON t (id)", "23505")
    assert error.message_primary == 'could not create unique index "one"'
    assert app("SELECT indisvalid, indisready FROM pg_index WHERE indexrelid = 'one'::regclass") == [(False, False)]
    assert_same_indexes(cluster)
    app("DELETE FROM t WHERE n = 1")
    app("REINDEX INDEX CONCURRENTLY one")
    assert_same_indexes(cluster)
    files = "SELECT relfilenode FROM pg_class WHERE relname ~ '^i[0-9]'"
    before = set(cluster.groups["shard1"].sql(files))
    app("ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY USING INDEX one")
    assert_same_indexes(cluster)
    assert set(cluster.groups["shard1"].sql(files)) < before


def a_canceled_build_is_cleaned_up_with_its_index(test, cluster):
    app = new_table(cluster)
    for remedy in ("DROP INDEX one", "DROP INDEX CONCURRENTLY one", "REINDEX INDEX one"):
        holder = hold_chunk(cluster)
        done = in_background(app.outcome, "CREATE UNIQUE INDEX CONCURRENTLY one ON t (id)")
        await_lock_waits(cluster.groups["shard2"])
        app.connection.cancel()
        assert done.result() == "57014"
        holder("COMMIT")
        app(remedy)
        assert_same_indexes(cluster)


def no_workers_are_planned_at_the_coordinator(test, cluster):
    app = new_table(cluster)
    for statement in ("SET min_parallel_table_scan_size = 0", "VACUUM FULL t", "ALTER TABLE t SET (parallel_workers = 2)",
                      "CREATE INDEX ON t (v)", "CREATE INDEX CONCURRENTLY ON t USING brin (n)"):
        app(statement)
    assert_same_indexes(cluster)


main(writers_go_on, a_failed_build_leaves_an_invalid_index, a_canceled_build_is_cleaned_up_with_its_index,
     no_workers_are_planned_at_the_coordinator, shared=with_an_owner)
