#!/usr/bin/python3
"""A distributed table that is partitioned by time behaves like an ordinary one."""
import os
import subprocess

from pgquorum_tap import main
from pgquorum_tap.sharding import Session, Sharded, await_lock_waits, in_background

EVENTS = """CREATE TABLE events (tenant int, day date, n int, PRIMARY KEY (tenant, day)) PARTITION BY RANGE (day);
            CREATE TABLE jan PARTITION OF events FOR VALUES FROM ('2030-01-01') TO ('2030-02-01');
            CREATE TABLE feb (gone int, n int, day date NOT NULL, tenant int NOT NULL); ALTER TABLE feb DROP gone;
            ALTER TABLE events ATTACH PARTITION feb FOR VALUES FROM ('2030-02-01') TO ('2030-03-01');
            INSERT INTO events SELECT i % 5, '2030-01-01'::date + i, i FROM generate_series(0, 58) i"""
DISTRIBUTED = """SELECT string_agg(relname, ' ' ORDER BY relname) FROM pg_class c JOIN pg_am m ON m.oid = relam
                 WHERE amname = 'distributed' AND relnamespace = current_schema::regnamespace"""


def with_an_owner(test):
    cluster = test.cluster(Sharded)
    cluster.sql("CREATE ROLE app LOGIN; GRANT CREATE ON DATABASE postgres TO app")
    return cluster


def session_in(cluster, schema):
    return Session(cluster, user="app", options=f"-c search_path={schema}")


def events_in(cluster, schema, distributed=True):
    app = session_in(cluster, schema)
    app(f"CREATE SCHEMA {schema}; {EVENTS}")
    if distributed:
        app("SELECT system.distribute_table('events', 'tenant', 2)")
    return app


def statements_agree_with_an_ordinary_table(test, cluster):
    plain, spread = events_in(cluster, "plain", False), events_in(cluster, "spread")
    script = """
        CREATE TABLE rest PARTITION OF events DEFAULT
        INSERT INTO events VALUES (1, '2030-03-05', 1) RETURNING tableoid::regclass, *
        !CREATE TABLE mar PARTITION OF events FOR VALUES FROM ('2030-03-01') TO ('2030-04-01')
        ALTER TABLE events DETACH PARTITION rest
        !ALTER TABLE events ATTACH PARTITION rest FOR VALUES FROM ('2031-01-01') TO ('2032-01-01')
        ALTER TABLE events ATTACH PARTITION rest FOR VALUES FROM ('2030-03-01') TO ('2030-04-01')
        CREATE TABLE later (LIKE events) PARTITION BY RANGE (day); CREATE TABLE apr PARTITION OF later DEFAULT
        INSERT INTO later SELECT generate_series(1, 9), '2030-04-01'
        ALTER TABLE events ATTACH PARTITION later FOR VALUES FROM ('2030-04-01') TO ('2031-01-01')
        !INSERT INTO events VALUES (1, '2040-01-01')
        !INSERT INTO jan VALUES (1, '2030-02-20')
        !INSERT INTO jan VALUES (1, '2030-02-20') ON CONFLICT DO NOTHING
        !INSERT INTO jan VALUES (1, '2030-01-02') ON CONFLICT (tenant, day) DO UPDATE SET day = '2030-02-20'
        !INSERT INTO jan SELECT tenant, day FROM feb WHERE tenant = 1
        !UPDATE jan SET day = day + 100 WHERE tenant = 1
        !INSERT INTO events VALUES (1, '2030-02-01')
        INSERT INTO events SELECT 1, day, 7 FROM feb ON CONFLICT (tenant, day) DO UPDATE SET n = events.n + excluded.n
        INSERT INTO events SELECT 2, day FROM events ON CONFLICT DO NOTHING
        CREATE TABLE notes (tenant int, day date, FOREIGN KEY (tenant, day) REFERENCES events ON UPDATE CASCADE)
        INSERT INTO notes SELECT tenant, day FROM events WHERE tenant = 3
        UPDATE events SET day = day + 31 WHERE tenant = 3
        SELECT * FROM notes JOIN events USING (tenant, day) ORDER BY day
        !DELETE FROM events WHERE tenant = 3
        !ALTER TABLE events DETACH PARTITION feb
        DROP TABLE notes; DELETE FROM events WHERE n % 7 = 3
        MERGE INTO events e USING feb f ON (e.tenant, e.day) = (f.tenant, f.day) WHEN MATCHED THEN UPDATE SET n = e.n + 1
        SELECT e::text FROM events e WHERE tenant = 1 ORDER BY day DESC LIMIT 3 FOR UPDATE
        SELECT tenant, count(*), max(day), avg(n) FROM events WHERE day > '2030-01-20' GROUP BY 1 ORDER BY 1
        SELECT count(*) FROM ONLY events
        SELECT count(*) FROM events a LEFT JOIN events b ON a.tenant = b.tenant AND b.day < '2030-01-02' WHERE b.day IS NULL
        SET enable_partitionwise_join = on; SELECT sum(a.n) FROM events a JOIN events b USING (tenant, day)
        CREATE INDEX ON events (n); ALTER TABLE events ADD note text DEFAULT 'x', ALTER n TYPE bigint
        ALTER TABLE events RENAME tenant TO customer
        ALTER TABLE events DETACH PARTITION jan CONCURRENTLY
        DROP TABLE feb; CREATE TABLE feb PARTITION OF events FOR VALUES FROM ('2030-02-01') TO ('2030-03-01')
        REINDEX INDEX CONCURRENTLY events_n_idx
        TRUNCATE later"""
    for statement in script.strip().splitlines():
        query = statement.lstrip(" !")
        expected = plain.outcome(query) if "!" in statement else plain(query)
        assert (spread.outcome(query) if "!" in statement else spread(query)) == expected, query
        rows = "SELECT *, tableoid::regclass FROM events ORDER BY 1, 2"
        assert spread(rows) == plain(rows), query
    assert spread(DISTRIBUTED) == [("apr feb jan rest",)]
    spread("SELECT system.undistribute_table('events')")
    assert spread(DISTRIBUTED) == [("jan",)] and spread(rows) == plain(rows)


def partitions_and_chunks_are_pruned(test, cluster):
    app = events_in(cluster, "pruned")
    scans = app.scans("SELECT * FROM events WHERE tenant = 1 AND day >= '2030-02-10'")
    assert [scan["Strategy"] for scan in scans] == ["SingleShard"]
    assert len(app.scans("SELECT * FROM events WHERE day = to_date('20300105', 'YYYYMMDD')")) == 1
    assert session_in(cluster, "pruned")("INSERT INTO events VALUES (1, '2030-01-02') ON CONFLICT DO NOTHING") == "INSERT 0 0"
    assert len(session_in(cluster, "pruned")("SELECT * FROM events WHERE tenant = 1")) == 12


def a_row_that_left_its_partition_is_not_skipped(test, cluster):
    app, other = events_in(cluster, "moved"), session_in(cluster, "moved")
    home = cluster.value("SELECT shard_group FROM system.chunks WHERE chunk_id = system.chunk_of('moved.events', '1')")
    app("BEGIN; UPDATE events SET day = '2030-02-02' WHERE n = 1")
    done = in_background(other.outcome, "UPDATE events SET n = 100 WHERE n = 1")
    await_lock_waits(cluster.groups[home])
    app("COMMIT")
    assert done.result() == "40001"


def partitions_are_distributed_alike(test, cluster):
    app = events_in(cluster, "alike")
    app("""CREATE TABLE odd (LIKE events); SELECT system.distribute_table('odd', 'tenant', 1);
           CREATE TABLE local (LIKE events) PARTITION BY LIST (n); CREATE TABLE leaf PARTITION OF local FOR VALUES IN (1)""")
    for statement in (
            "ALTER TABLE events ATTACH PARTITION odd DEFAULT", "ALTER TABLE local ATTACH PARTITION odd DEFAULT",
            "SELECT system.distribute_table('leaf', 'tenant')", "SELECT system.create_reference_table('local')",
            "SELECT system.undistribute_table('jan')", "ALTER TABLE jan SET ACCESS METHOD heap",
            "CREATE UNLOGGED TABLE u PARTITION OF events DEFAULT", "CREATE UNIQUE INDEX ON events (day)",
            "CREATE PUBLICATION p FOR TABLE events WITH (publish_via_partition_root)", "SELECT ctid FROM events",
            "INSERT INTO events VALUES (9, '2030-01-01') RETURNING ctid"):
        assert app.fails(statement, "0A000").message_hint, statement
    cluster.sql("SELECT system.set_residency('alike.events', '1', '{shard1, shard2}')")
    app("DROP TABLE jan, feb; CREATE TABLE rest PARTITION OF events DEFAULT")
    assert app(DISTRIBUTED) == [("odd rest",)]
    app.fails("SELECT system.undistribute_table('events')", "23514")
    app("DROP SCHEMA alike CASCADE")
    assert not cluster.sql("""SELECT 1 FROM system.distributed_tables WHERE distribution_key IS NULL
                              UNION SELECT 1 FROM system.residency""")


def a_dump_is_restored(test, cluster):
    def run(program, *arguments, text=None):
        return subprocess.run([f"{os.environ['PGQUORUM_BINDIR']}/{program}", "-d", cluster.url(), *arguments], input=text,
                              stdout=subprocess.PIPE, check=True).stdout

    app = events_in(cluster, "dumped")
    query = "SELECT *, tableoid::regclass FROM events ORDER BY 1, 2"
    rows, dump = app(query), run("pg_dump", "-Fc", "-n", "dumped", "--load-via-partition-root")
    app("TRUNCATE events")
    run("pg_restore", "--data-only", text=dump)
    assert app(query) == rows
    app("DROP SCHEMA dumped CASCADE")
    run("pg_restore", text=dump)
    app("SELECT system.distribute_table('events', 'tenant', 2)")
    assert app(query) == rows


main(statements_agree_with_an_ordinary_table, partitions_and_chunks_are_pruned, a_row_that_left_its_partition_is_not_skipped,
     partitions_are_distributed_alike, a_dump_is_restored, shared=with_an_owner)
