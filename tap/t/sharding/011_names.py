#!/usr/bin/python3
"""Distributed tables whose columns, names and schemas are named after our identifiers behave as ordinary ones do."""
from pgquorum_tap import main
from pgquorum_tap.identifiers import AWKWARD, batches, column_names, decoys, literal, quote, schema_names
from pgquorum_tap.sharding import AdminSession, Session, Sharded, held_move, move_outcome
from pgquorum_tap.twins import Twins

SOURCES = ("sql/sharding", "extension/sharding")
# What the harvest sees only in parts.
COMPOSED = ("pgquorum target", "t1", "t2", "r1", "r2", "i0", "i1", "c1", "c2")
COLUMNS = list(dict.fromkeys((*column_names(*SOURCES), *COMPOSED)))


def distribute(twins, table, key, chunks):
    twins.spread(f"SELECT system.distribute_table({literal(table)}, {literal(key)}, {chunks})")


def move(cluster, table):
    target = cluster.value("""SELECT shard_group FROM system.shard_groups
                              EXCEPT SELECT shard_group FROM system.chunks WHERE chunk_id = 0""")
    return held_move(cluster, table, 0, target)


def succeeds(twins, statement):
    twins.same(statement)
    assert not twins.plain.error, (statement, twins.plain.error)


def columns_in_moves_and_schema_changes(test, cluster):
    """All columns are in the primary key, by which a move finds the rows that changed."""
    twins = Twins(cluster, "mover", "", {})
    tables = {}
    for number, names in enumerate(batches(COLUMNS, 32)):
        table, columns = quote(f"{number}{AWKWARD[number % len(AWKWARD)]}"), list(map(quote, names))
        tables[table] = columns
        succeeds(twins, f"""CREATE TABLE {table} ({" int, ".join(columns)} int, PRIMARY KEY ({", ".join(columns)}));
                            INSERT INTO {table} SELECT {", ".join("i" for _ in columns)} FROM generate_series(0, 5) i""")
        distribute(twins, table, names[0], 1)
    with move(cluster, f"mover_spread.{table}"):
        for table, (key, *others) in tables.items():
            update = f"""UPDATE {table} SET {", ".join(f"{c} = {c} + 1" for c in others)} WHERE {key} = 5"""
            succeeds(twins, f"""DELETE FROM {table} WHERE {key} = 1; INSERT INTO {table} VALUES ({"9, " * len(others)} 9);
                                {update if others else ""}""")
    assert move_outcome(cluster) == ("complete", None)
    for table, (_, *others) in tables.items():
        assert len(twins.same(f"TABLE {table}")) == 6
        for change in ("DROP {}", "ADD {} json DEFAULT '1'", "ALTER {} SET NOT NULL") if others else ():
            succeeds(twins, f"ALTER TABLE {table} {', '.join(map(change.format, others))}")
        succeeds(twins, f"TABLE {table}")
        succeeds(twins, f"DROP TABLE {table}")


def columns_in_queries(test, cluster):
    twins = Twins(cluster, "reader", "", {})
    for names in batches(COLUMNS, 100):
        columns = [quote(name) for name in names]
        succeeds(twins, f"""CREATE TABLE wide ("the key" int, {" int, ".join(columns)} int);
                            INSERT INTO wide SELECT i, {", ".join("9 - i" for _ in columns)} FROM generate_series(1, 8) i""")
        distribute(twins, "wide", "the key", 2)
        for c in columns:
            assert twins.same(f'SELECT "the key" FROM wide {c} WHERE {c} > 1 ORDER BY {c} LIMIT 1') == [(7,)], c
        listed = ", ".join(columns)
        for statement in (f'SELECT DISTINCT ON ({listed}) "the key" FROM wide',
                          f"SELECT count(*), {listed} FROM wide GROUP BY {listed}",
                          f"SELECT count(*) FROM wide a JOIN wide b USING ({listed})",
                          'SELECT * FROM wide a NATURAL FULL JOIN wide b WHERE "the key" = 1',
                          f"SELECT * FROM wide WHERE ({listed}) > ({', '.join('3' for _ in columns)}) FOR UPDATE",
                          f"DELETE FROM wide WHERE {' + '.join(columns)} > 200 RETURNING {listed}", "DROP TABLE wide"):
            succeeds(twins, statement)


def an_output_does_not_hide_a_column(test, cluster):
    Twins(cluster, "sorter", "CREATE TABLE t AS SELECT i id, -i FROM generate_series(1, 20) i", {"t": "id"}).script("""
        SELECT id FROM t ORDER BY "?column?" LIMIT 3
        SELECT * FROM (SELECT id, id % 7 * 100 + id FROM t) s ORDER BY 2 LIMIT 3
        DROP TABLE t""")


def chunks_are_defined_without_the_names_of_tables(test, cluster):
    twins = Twins(cluster, "definer", 'CREATE TABLE t AS SELECT 1 id, null::json "format" FROM generate_series(1, 2)',
                  {"t": "id"})
    twins.script("""
        ALTER TABLE t ADD "without" time; CREATE INDEX ON t (id) WHERE t IS NOT NULL
        CREATE UNIQUE INDEX ON t (id) -- 23505""")
    assert twins.spread.error.diag.message_detail == twins.plain.error.diag.message_detail
    twins.spread.fails("CREATE UNIQUE INDEX ON t (id) WHERE t IS NOT NULL", "0A000")
    succeeds(twins, "DROP TABLE t")


def tables_and_schemas(test, cluster):
    """One table takes each name in turn, in a schema of that name, and its ordinary twin lies beside it."""
    cluster.sql("CREATE ROLE renamer LOGIN; GRANT CREATE ON DATABASE postgres TO renamer")
    session, old = Session(cluster, user="renamer"), '"the first"'
    session(f"""CREATE SCHEMA {old}; CREATE TABLE {old}.{old} AS SELECT i id, i n FROM generate_series(1, 8) i;
                CREATE TABLE {old}."the twin" AS TABLE {old}.{old}; SELECT system.distribute_table('{old}.{old}', 'id', 2);
                SET pgquorum.distributed_query_threshold = 0; SET synchronous_commit = off""")
    for name in map(quote, dict.fromkeys((*schema_names(*SOURCES), *COMPOSED[1:]))):
        session(f"ALTER SCHEMA {old} RENAME TO {name}; ALTER TABLE {name}.{old} RENAME TO {name}")
        old = name
        got, wanted = ([sorted(session(statement.format(f"{name}.{table}", table))) for statement in (
            'UPDATE {0} SET n = {1}.n + "the other".id FROM {0} "the other" WHERE "the other".id = {1}.id RETURNING {1}.n',
            'SELECT sum({1}.n) FROM {0} JOIN {0} "the other" ON "the other".id = {1}.n % 9')] for table in (name, '"the twin"'))
        assert got == wanted, name
    session(f"DROP SCHEMA {old} CASCADE")


def namesakes_of_built_in_objects(test, cluster):
    """The sessions of the coordinator, of its workers and of the groups all have them first on their search_path."""
    servers = (cluster, *cluster.groups.values())
    twins = Twins(cluster, "shadow", "CREATE TABLE t AS SELECT i id, 'Row ' || i s FROM generate_series(1, 20) i", {})
    for server in servers:
        server.sql(decoys(*SOURCES))
        server.sql(f"ALTER ROLE {server.account} SET search_path = decoys, pg_catalog")
    mover = AdminSession(cluster, options="-c search_path=pg_catalog")
    for session, schema in ((twins.plain, "shadow_plain"), (twins.spread, "shadow_spread")):
        session(f"SET search_path = {schema}, decoys, pg_catalog")
    distribute(twins, "t", "id", 2)
    twins.script("""
        CREATE INDEX ON t (pg_catalog.lower(s)); ALTER TABLE t ADD n pg_catalog.int4 DEFAULT 1; ANALYZE t
        SELECT pg_catalog.avg(id), pg_catalog.max(pg_catalog.left(s, 5)) FROM t WHERE id OPERATOR(pg_catalog.>) 3
        UPDATE t SET s = id::pg_catalog.text WHERE id OPERATOR(pg_catalog.=) 2
        SELECT id FROM t WHERE id = 2 -- P0001""")
    mover("SELECT system.drain_shard_group('shard1', 'aggressive')")
    assert move_outcome(cluster, options="-c search_path=pg_catalog") == ("complete", None)
    assert len(twins.same("TABLE t")) == 20
    for server in servers:
        server.sql(f"ALTER ROLE {server.account} RESET search_path")


main(columns_in_moves_and_schema_changes, columns_in_queries, an_output_does_not_hide_a_column,
     chunks_are_defined_without_the_names_of_tables, tables_and_schemas, namesakes_of_built_in_objects,
     shared=lambda test: test.cluster(Sharded))
