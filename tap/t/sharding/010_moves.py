#!/usr/bin/python3
"""A move compares its copy with the source, also while the SQL objects are of different releases."""
import contextlib

from pgquorum_tap import fragile_values, main, wait_for
from pgquorum_tap.sharding import Session, Sharded, held_move, move_outcome

ROWS = "SELECT t::text FROM {} t ORDER BY 1"
# Makes the target wait before the comparison, for as long as a session holds the advisory lock.
GATE = """CREATE FUNCTION public.gate() RETURNS event_trigger LANGUAGE plpgsql AS $$
            BEGIN WHILE NOT pg_try_advisory_xact_lock(1) LOOP PERFORM pg_sleep(0.01); END LOOP; END $$;
          CREATE EVENT TRIGGER gate ON ddl_command_end WHEN TAG IN ('CREATE TRIGGER') EXECUTE FUNCTION public.gate()"""


def unlike_groups(test):
    """Their sessions would print the same values differently."""
    cluster = test.cluster(Sharded)
    for setting in ("timezone = 'Asia/Kolkata'", "datestyle = German", "intervalstyle = iso_8601", "extra_float_digits = -3",
                    "bytea_output = escape"):
        cluster.groups["shard2"].sql(f"ALTER DATABASE postgres SET {setting}")
    cluster.sql("CREATE ROLE app LOGIN; GRANT CREATE ON SCHEMA public TO app")
    return cluster


@contextlib.contextmanager
def table_of_one_chunk(cluster):
    """Yields the owner's session, the name of the chunk's table, the group that has it, and the other one."""
    app = Session(cluster, user="app")
    app("""CREATE TABLE things AS
           SELECT i % 50 id, i % 50 n, '{"a":  1}'::json, point(i % 50, 0.1), 'inf'::float8 - 'inf' nan, 0.1::float8 * 3 f,
                  '2030-01-02 03:04+05'::timestamptz, '-1 day 2 hours'::interval, 'x'::bytea FROM generate_series(1, 100) i;
           SELECT system.distribute_table('things', 'id', 1)""")
    name = cluster.value("SELECT 'pgquorum_chunk_0.t' || id FROM pgquorum_internal.shard_table")
    source = cluster.value("SELECT shard_group FROM system.chunks WHERE chunk_id = 0")
    try:
        yield app, name, source, (set(cluster.groups) - {source}).pop()
    finally:
        app("DROP TABLE things")


def await_cleanup(cluster):
    cluster.await_true("SELECT NOT bool_or(capturing OR staged) FROM pgquorum_internal.shard_move")


def a_difference_fails_the_move_and_loses_nothing(test, cluster):
    with table_of_one_chunk(cluster) as (app, chunk, source, target):
        for group, damage, reason in (
                (target, f"DELETE FROM {chunk} WHERE ctid = '(0,1)'", "it has 99 rows instead of 100"),
                (target, f"UPDATE {chunk} SET n = 3 - n WHERE id IN (1, 2)", "its rows have other values"),
                (source, f"ALTER TABLE {chunk} DISABLE TRIGGER move; UPDATE {chunk} SET f = 0.3 WHERE id = 1",
                 "its rows have other values")):
            with held_move(cluster, "things", 0, target):
                cluster.groups[group].sql(damage)
                rows = app(ROWS.format("things"))
            assert move_outcome(cluster) == ("failed", f"the copy of table public.things differs from its source: {reason}")
            await_cleanup(cluster)
            assert len(rows) == 100 and app(ROWS.format("things")) == rows
            assert not cluster.groups[target].value("SELECT to_regclass(%s)", (chunk,))
        cluster.sql("SELECT system.move_chunk(0, %s, 'aggressive')", (target,))
        assert move_outcome(cluster) == ("complete", None) and app(ROWS.format("things")) == rows


def clients_write_during_the_comparison_and_that_is_compared_too(test, cluster):
    with table_of_one_chunk(cluster) as (app, chunk, _, target):
        keeper = Session(cluster.groups[target])
        keeper(GATE)
        spoil = f"""CREATE FUNCTION public.spoil() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.n := 0; RETURN NEW; END';
                    CREATE TRIGGER spoil BEFORE INSERT ON {chunk} FOR EACH ROW EXECUTE FUNCTION public.spoil()"""
        failure = "the copy of table public.things differs from its source: the last changes did not arrive intact"
        for damage, outcome in ((spoil, ("failed", failure)), ("SELECT", ("complete", None))):
            with held_move(cluster, "things", 0, target):
                keeper(f"{damage}; SELECT pg_advisory_lock(1)")
            wait_for(lambda: keeper("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'"), "the move is at the gate")
            app("UPDATE things SET n = n + 1 WHERE id < 9; DELETE FROM things WHERE id = 9; INSERT INTO things VALUES (1, 1)")
            rows = app(ROWS.format("things"))
            keeper("SELECT pg_advisory_unlock(1)")
            assert move_outcome(cluster) == outcome
            await_cleanup(cluster)
            assert app(ROWS.format("things")) == rows
        keeper("DROP FUNCTION public.gate CASCADE")
        assert not keeper("SELECT 1 FROM pg_trigger WHERE tgname = 'move' UNION SELECT 1 FROM pgquorum_internal.shard_change")


def values_stay_as_they_are(test, cluster):
    app = Session(cluster, user="app")
    app(f"""{fragile_values.TYPES}; CREATE TABLE plain {fragile_values.COLUMNS}; INSERT INTO plain {fragile_values.ROWS};
            CREATE TABLE things {fragile_values.COLUMNS}; SELECT system.distribute_table('things', 'id', 1)""")
    expected = app(fragile_values.CONTENT.format("plain"))
    app("INSERT INTO things TABLE plain")
    assert app(fragile_values.CONTENT.format("things")) == expected
    source = cluster.value("SELECT shard_group FROM system.chunks WHERE chunk_id = 0")
    with held_move(cluster, "things", 0, (set(cluster.groups) - {source}).pop()):
        app("UPDATE things SET n = 1 WHERE id IN (1, 4)")
    assert move_outcome(cluster) == ("complete", None)
    app("SET xmloption = document")
    assert app(fragile_values.CONTENT.format("things")) == expected
    await_cleanup(cluster)
    app("DROP TABLE things, plain")


def values_stay_as_they_are_outside_of_utf8(test, cluster):
    server = cluster.groups["shard1"]
    for owner in (cluster, server):
        owner.sql("CREATE DATABASE latin TEMPLATE template0 ENCODING LATIN1 LOCALE 'C'")
        Session(owner, dbname="latin")("CREATE EXTENSION pgquorum")
    latin = Session(cluster, dbname="latin")
    latin(f"SELECT system.add_shard_group('latin', '{server.url()}&dbname=latin')")
    latin(f"""{fragile_values.TYPES}; CREATE TABLE plain {fragile_values.COLUMNS}; INSERT INTO plain {fragile_values.ROWS};
              CREATE TABLE things {fragile_values.COLUMNS}; SELECT system.distribute_table('things', 'id', 1)""")
    latin("INSERT INTO things TABLE plain")
    assert latin(fragile_values.CONTENT.format("things")) == latin(fragile_values.CONTENT.format("plain"))


def moves_go_on_while_the_extension_is_updated(test, cluster):
    """The export of 0.2.0 leaves out the rows whose column "pending" is not 0."""
    server = cluster.groups["shard1"]
    sessions = {}
    for owner, database in ((cluster, "shop"), (server, "a"), (server, "b"), (server, "c")):
        owner.sql(f"CREATE DATABASE {database}")
        sessions[database] = Session(owner, dbname=database)
        sessions[database]("CREATE EXTENSION pgquorum VERSION '0.2.0'")
    shop = sessions["shop"]

    def adding(group):
        return f"SELECT system.add_shard_group('{group}', '{server.url()}&dbname={group}')"

    def update(database):
        marks = shop("SELECT marks FROM pgquorum_internal.shard_move")
        sessions[database]("ALTER EXTENSION pgquorum UPDATE")
        shop("SELECT pgquorum_internal.lock_layout()")  # the step that began before has ended
        wait_for(lambda: database == "shop" or shop("SELECT marks FROM pgquorum_internal.shard_move") != marks, "a new copy")

    def ends_as(status):
        assert move_outcome(cluster, dbname="shop")[0] == status, shop("TABLE system.rebalancing_status")
        wait_for(lambda: not shop("SELECT 1 FROM pgquorum_internal.shard_move WHERE capturing OR staged"), "the cleanup")
        assert shop("SELECT (SELECT count(*) FROM wallets), (SELECT count(*) FROM plain)") == [(100, 100)]

    shop(f"{adding('b')}; {adding('a')}")
    shop("""CREATE TABLE wallets AS SELECT i id, i % 4 pending FROM generate_series(1, 100) i;
            CREATE TABLE rates AS TABLE wallets; CREATE TABLE plain AS SELECT id FROM wallets;
            SELECT system.distribute_table('plain', 'id', 2), system.create_reference_table('rates')""")
    shop("SELECT system.move_chunk(0, 'a', 'aggressive')")
    assert move_outcome(cluster, dbname="shop")[0] == "complete"
    shop("SELECT system.distribute_table('wallets', 'id', 1)")
    with held_move(cluster, "wallets", 0, "b", dbname="shop"):
        update("a")
    ends_as("complete")  # by the old coordinator, from the new group
    shop("SELECT system.move_chunk(1, 'b', 'aggressive')")
    ends_as("complete")
    with held_move(cluster, "wallets", 0, "a", dbname="shop"):
        update("shop")
    ends_as("failed")  # by the new coordinator, from the old group
    shop("SELECT system.move_chunk(1, 'a', 'aggressive')")
    ends_as("complete")
    assert "public.rates differs from its source: it has 25 rows" in shop.fails(adding("c"), "XX001").message_primary
    with held_move(cluster, "wallets", 0, "a", dbname="shop"):
        update("b")
    ends_as("complete")
    shop(adding("c"))
    assert sessions["c"]("SELECT count(*) FROM pgquorum_internal.shard_tables(-1)") == [(1,)]


main(a_difference_fails_the_move_and_loses_nothing, clients_write_during_the_comparison_and_that_is_compared_too,
     values_stay_as_they_are, values_stay_as_they_are_outside_of_utf8, moves_go_on_while_the_extension_is_updated,
     shared=unlike_groups)
