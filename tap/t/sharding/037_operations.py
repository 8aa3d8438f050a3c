#!/usr/bin/python3
"""Schema changes beside each other and beside a move, logical decoding, and the loss of a group."""
import psycopg2.extras

from pgquorum_tap import main, wait_for
from pgquorum_tap.passwords import ask_for_password
from pgquorum_tap.sharding import AdminSession, Session, Sharded, held_move, move_outcome


def with_roles(test):
    cluster = test.cluster(Sharded, settings={"wal_level": "logical"})
    cluster.sql("""CREATE ROLE app LOGIN; GRANT CREATE ON SCHEMA public TO app;
                   CREATE ROLE dba LOGIN IN ROLE pgquorum_admin, pgquorum_monitor""")
    return cluster


def create(session, *tables, chunks=1):
    for table in tables:
        session(f"""CREATE TABLE {table} (id int PRIMARY KEY); INSERT INTO {table} SELECT generate_series(1, 20);
                    SELECT system.distribute_table('{table}', 'id', {chunks})""")


def await_audit(cluster, action, arguments):
    cluster.await_true("SELECT count(*) FROM system.audit_log WHERE (user_name, action) = ('dba', %s) AND arguments ~ %s",
                       (action, arguments))


def schema_changes_do_not_wait_for_each_other(test, cluster):
    first, second = Session(cluster, user="app"), Session(cluster, user="app")
    create(first, "a", "b")
    first("BEGIN; TRUNCATE a; ALTER TABLE a ADD n int")
    second("SET statement_timeout = '30s'")
    second("TRUNCATE b; ALTER TABLE b ALTER id TYPE bigint")
    create(second, "c")
    first("COMMIT; DROP TABLE a, b, c")


def a_move_copies_only_the_changed_tables_anew(test, cluster):
    app = Session(cluster, user="app")
    create(app, "large", "emptied", "altered", "rewritten", "dropped")
    name = cluster.value("SELECT 't' || id FROM pgquorum_internal.shard_table WHERE relid = 'large'::regclass")
    target, versions = cluster.groups["shard2"], f"SELECT xmin::text FROM pgquorum_chunk_0.{name} WHERE id = 1"
    with held_move(cluster, "large", 0, "shard2"):
        copied = target.sql(versions)
        app("""DELETE FROM large WHERE id > 10; DELETE FROM dropped; DROP TABLE dropped;
               TRUNCATE emptied; INSERT INTO emptied VALUES (7); ALTER TABLE rewritten ALTER id TYPE bigint;
               ALTER TABLE altered ADD n int; DELETE FROM altered WHERE id > 3; ALTER TABLE altered DROP n""")
        app("CREATE INDEX CONCURRENTLY ON emptied (id)")
        create(app, "late")
    assert move_outcome(cluster) == ("complete", None) and target.sql(versions) == copied
    counts = {"large": 10, "emptied": 1, "altered": 3, "rewritten": 20, "late": 20}
    assert {table: len(app(f"TABLE {table}")) for table in counts} == counts
    app(f"DROP TABLE {', '.join(counts)}")
    for group in cluster.groups.values():
        assert not group.sql("SELECT 1 FROM pgquorum_internal.shard_tables(0) UNION SELECT 1 FROM pgquorum_internal.shard_change")


def the_functions_of_indexes_keep_their_search_path(test, cluster):
    app = Session(cluster, user="app")
    schema = "" if app.connection.server_version < 170000 else "public."  # then PostgreSQL itself demands it
    app(f"""CREATE FUNCTION half(int) RETURNS int IMMUTABLE RETURN $1 / 2;
            CREATE FUNCTION bucket(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN {schema}half($1); END';
            CREATE TABLE indexed AS SELECT 4 id; CREATE INDEX ON indexed (bucket(id))""")
    for call in ("distribute_table('indexed', 'id', 1)", "undistribute_table('indexed')"):
        app(f"SELECT system.{call}")
        assert app("SELECT id FROM indexed WHERE bucket(id) = 2") == [(4,)]
    app("DROP TABLE indexed")


def logical_decoding_warns(test, cluster):
    reader, app = AdminSession(cluster), Session(cluster, user="app")
    reader("SELECT pg_create_logical_replication_slot('changes', 'test_decoding', true)")
    assert not reader.connection.notices
    create(app, "unseen")
    assert "logical decoding will skip the rows of table public.unseen" in "".join(app.connection.notices)
    reader("SELECT count(*) FROM pg_logical_slot_get_changes('changes', NULL, NULL)")
    sender = psycopg2.connect(cluster.url(), connection_factory=psycopg2.extras.LogicalReplicationConnection)
    sender.cursor().execute("CREATE_REPLICATION_SLOT stream TEMPORARY LOGICAL test_decoding EXPORT_SNAPSHOT")
    reader.fails("CREATE PUBLICATION everything FOR ALL TABLES", "0A000")
    for connection in (reader.connection, sender):
        assert "".join(connection.notices).count("logical decoding skips the rows of distributed tables") == 1
        connection.close()
    app("DROP TABLE unseen")


def a_lost_group_is_removed(test, cluster):
    server = cluster.groups["shard1"]
    for owner, database in ((cluster, "shop"), (server, "one"), (server, "two")):
        owner.sql(f"CREATE DATABASE {database}")
        Session(owner, dbname=database)("CREATE EXTENSION pgquorum; GRANT CREATE ON SCHEMA public TO PUBLIC")
    dba, app = Session(cluster, user="dba", dbname="shop"), Session(cluster, user="app", dbname="shop")
    server.sql("CREATE ROLE link LOGIN PASSWORD 'sesame' IN ROLE pgquorum_shard")
    ask_for_password(server, "link")
    for name in ("one", "two"):
        dba(f"SELECT system.add_shard_group('{name}', '{server.url(user='link')}&dbname={name}&password=sesame')")
    await_audit(cluster, "add_shard_group", "database=shop, name=two")
    assert not cluster.sql("SELECT 1 FROM system.audit_log a WHERE a::text ~ 'sesame'")
    create(app, "events", chunks=4)
    app("CREATE TABLE kinds AS SELECT 1 id; SELECT system.create_reference_table('kinds'); PREPARE kinds AS TABLE kinds")
    kept = app("SELECT id FROM events WHERE system.chunk_of('events', id::text) IN (1, 3) ORDER BY 1")

    def lose(name):
        removal = f"SELECT system.remove_shard_group('{name}', force => true)"
        dba.fails(removal, "55006")
        server.sql(f"ALTER DATABASE {name} ALLOW_CONNECTIONS false")
        server.sql(f"DROP DATABASE {name} WITH (FORCE)")
        wait_for(lambda: dba(f"SELECT 1 FROM system.shard_groups WHERE reason ~ '{name}. does not exist'"), "the reason")
        dba.fails(f"SELECT system.remove_shard_group('{name}')", "55006")
        dba(f"SET LOCAL pgquorum.shard_timeout = '1s'; {removal}")
        return "".join(dba.connection.notices)

    assert "The chunks {0,2} of these tables are empty now: public.events." in lose("one")
    await_audit(cluster, "remove_shard_group", "lost_chunks=.0,2")
    assert app("TABLE events ORDER BY 1") == kept
    app("INSERT INTO events SELECT generate_series(1, 20) ON CONFLICT DO NOTHING; INSERT INTO kinds VALUES (2)")
    assert len(app("TABLE events")) == 20 and len(app("EXECUTE kinds")) == 2
    assert "cannot be used any more: public.events, public.kinds." in lose("two")
    app.fails("EXECUTE kinds", "0A000")
    app("DROP TABLE events, kinds")


main(schema_changes_do_not_wait_for_each_other, a_move_copies_only_the_changed_tables_anew, logical_decoding_warns,
     the_functions_of_indexes_keep_their_search_path, a_lost_group_is_removed, shared=with_roles)
