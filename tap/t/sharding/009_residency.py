#!/usr/bin/python3
"""The rows of a key stay at the shard groups that its rule allows."""
import pathlib

from pgquorum_tap import main
from pgquorum_tap.sharding import Session, Sharded


def with_people(test):
    cluster = test.cluster(Sharded)
    cluster.sql("CREATE ROLE dba LOGIN IN ROLE pgquorum_admin; CREATE ROLE app LOGIN; GRANT ALL ON SCHEMA public TO app")
    Session(cluster, user="app")("""CREATE TABLE people (region int, name text); ALTER TABLE people ALTER name SET STATISTICS 0;
                                    SELECT system.distribute_table('people', 'region', chunks => 4)""")
    return cluster


def keys_by_chunk(cluster):
    return cluster.sql("""SELECT chunk_id, shard_group, array_agg(k::text) FROM generate_series(1, 50) k
                          JOIN system.chunks ON chunk_id = system.chunk_of('people', k::text) GROUP BY 1, 2 ORDER BY 1""")


def has_in_wal(cluster, text):
    cluster.sql("CHECKPOINT")
    return any(text in path.read_bytes() for path in pathlib.Path(cluster.nodes["node1"].data, "pg_wal").glob("0*"))


def the_plan_lists_its_shards(_, cluster):
    chosen = keys_by_chunk(cluster)[1:]
    query = f"SELECT * FROM people WHERE region IN ({', '.join(keys[0] for *_, keys in chosen)}) AND name = 'active'"
    plan = "".join(line for line, in Session(cluster, user="app")(f"EXPLAIN VERBOSE {query}"))
    assert "Shards: " + ", ".join(f"{chunk} at {group}" for chunk, group, _ in chosen) in plan, plan


def rows_reach_only_their_groups(_, cluster):
    dba, app = Session(cluster, user="dba"), Session(cluster, user="app")
    rule = "SELECT system.set_residency('people', '{}', {})".format
    chunks = keys_by_chunk(cluster)[1:]
    for *_, keys in chunks:
        dba(rule(keys[0], "'{shard1}'"))
    assert dba("SELECT count(*) FROM system.residency WHERE NOT satisfied") == [(2,)] and len(dba.connection.notices) == 2
    dba("SELECT system.rebalance_data(strategy => 'aggressive')")
    cluster.await_moves()
    assert [group for _, group, _ in keys_by_chunk(cluster)] == ["shard2", "shard1", "shard1", "shard1"]
    app("INSERT INTO people SELECT unnest(%s)::int, 'Resident Name'; ANALYZE people", ([keys[0] for *_, keys in chunks],))
    assert dba("SELECT system.rebalance_data(); TABLE system.rebalancing_status") == []

    chunk, _, (key, neighbor, *_) = chunks[0]
    for statement, sqlstate in ((f"SELECT system.move_chunk({chunk}, 'shard2')", "23514"),
                                ("SELECT system.drain_shard_group('shard1')", "23514"), (rule(neighbor, "'{shard2}'"), "23514"),
                                (rule(key, "'{nowhere}'"), "42704"), (rule(key, "'{}'"), "22023"),
                                (rule("x", "'{shard1}'"), "22P02"), (rule(neighbor, "NULL"), "42704")):
        dba.fails(statement, sqlstate)
    app.fails(rule(key, "NULL"), "42501")
    for statement in ("SELECT system.undistribute_table('people')", "ALTER TABLE people SET ACCESS METHOD heap",
                      "ALTER TABLE people ALTER region TYPE text"):
        app.fails(statement, "23514")
    app("ALTER TABLE people ALTER region TYPE bigint")
    assert dba("SELECT count(*) FROM system.residency WHERE satisfied") == [(3,)]
    assert [has_in_wal(one, b"Resident Name") for one in (cluster, *cluster.groups.values())] == [False, True, False]

    dba(f"{rule(key, 'NULL')}; SELECT system.move_chunk({chunk}, 'shard2')")
    cluster.await_moves()
    app("DROP TABLE people")
    assert dba("TABLE system.residency") == []


main(the_plan_lists_its_shards, rows_reach_only_their_groups, shared=with_people)
