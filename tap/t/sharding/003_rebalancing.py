#!/usr/bin/python3
"""Groups join and leave, and chunks move under writes."""
import json

from pgquorum_tap import main, wait_for
from pgquorum_tap.by_hand import ByHand
from pgquorum_tap.cluster import pgquorum, run
from pgquorum_tap.operating import await_rows
from pgquorum_tap.runbook import Runbook, environment
from pgquorum_tap.sharding import PREPARES, AdminSession, Bank, Session, Sharded, in_background

LEFTOVERS = """SELECT (SELECT count(*) FROM pg_trigger WHERE tgname = 'move')
                 + (SELECT count(*) FROM pgquorum_internal.shard_change)
                 + (SELECT count(*) FROM pg_namespace WHERE nspname ~ '^pgquorum_chunk')
                 - (SELECT count(*) FROM pgquorum_internal.shard_owned)"""


def await_tidy(*groups):
    wait_for(lambda: not any(group.value(LEFTOVERS) for group in groups), "the groups have only their own chunks")


def a_group_joins_and_leaves_under_writes(test, cluster):
    third = test.cluster(nodes=1, settings=PREPARES)
    bank = Bank(cluster, chunks=6)
    cluster.sql("""CREATE ROLE dba LOGIN IN ROLE pgquorum_admin;
                   CREATE TABLE rates AS SELECT generate_series(1, 50000) id; SELECT system.create_reference_table('rates')""")
    address = {"10.0.3.1:5432": f"127.0.0.1:{third.nodes['node1'].port}"}
    with bank.running(), Runbook("runbooks/shard-groups.md", cluster, "Add a group", "Remove a group", replace=address) as book:
        book.run("Add a group", "node1", PGUSER="dba")
        cluster.await_moves()
        moves = cluster.sql("SELECT source_node, target_node, progress, status, duty_percent FROM system.rebalancing_status")
        assert sorted(moves) == [(source, "shard3", 100, "complete", 10) for source in ("shard1", "shard2")]
        listed = json.loads(pgquorum("shard", "list", "--json", "--url", cluster.url()).stdout)
        assert [row["chunks"] for row in listed] == [2] * 3
        assert cluster.value("SET distributed_query_threshold = 0; SELECT count(*) FROM accounts JOIN rates USING (id)") == 200
        AdminSession(cluster).fails("SELECT system.remove_shard_group('shard3')", "55006")
        book.run("Remove a group", "node1", PGUSER="dba")
        cluster.await_moves()
        assert cluster.sql("SELECT DISTINCT duty_percent FROM system.rebalancing_status") == [(50,)]
        book.run("Remove a group", "node1", PGUSER="dba")
        cluster.await_true("SELECT count(*) = 2 FROM system.shard_groups")
    bank.check()
    assert not bank.errors, bank.errors
    await_tidy(third, *cluster.groups.values())
    assert not third.sql("SELECT FROM pg_namespace WHERE nspname = 'pgquorum_reference'")


def a_move_waits_for_readers_and_follows_schema_changes(test, cluster):
    session, reader = AdminSession(cluster), AdminSession(cluster)
    session("""CREATE TABLE twin AS SELECT i % 9000 id, repeat('x', 200) c, '{"a":  1}'::json content, 0.1::float8 * (i % 9000) f
               FROM generate_series(1, 18000) i;
               CREATE TABLE wide AS TABLE twin; SELECT system.distribute_table('wide', 'id', 1)""")
    waits = "SELECT progress = 99 AND error LIKE 'waiting%' FROM system.rebalancing_status"
    where = "SELECT shard_group FROM system.chunks WHERE chunk_id = 0"
    reader("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM wide LIMIT 1")
    session("SELECT system.move_chunk(0, 'shard2', 'progressive')")
    cluster.await_true(waits)
    cluster.await_true("SELECT duty_percent > 20 FROM system.rebalancing_status")
    session.fails("SELECT system.rebalance_data()", "55006")
    pgquorum("shard", "cancel", "--url", cluster.url())
    session("SELECT system.move_chunk(0, 'shard2', 'aggressive')")
    waits += " WHERE status <> 'failed'"
    cluster.await_true(waits)
    session("CREATE TABLE late AS SELECT 1 id; SELECT system.distribute_table('late', 'id', 1)")
    cluster.await_true(waits)
    for table in ("twin", "wide"):
        session(f"UPDATE {table} SET c = NULL WHERE id % 3 = 0; DELETE FROM {table} WHERE id % 7 = 0")
    assert reader("SELECT count(c) FROM wide") == [(18000,)] and cluster.value(where) == "shard1"
    reader("COMMIT")
    cluster.await_true("SELECT bool_or(status = 'complete') FROM system.rebalancing_status")
    assert cluster.value(where) == "shard2" and reader("TABLE late") == [(1,)]
    assert reader("SELECT wide::text FROM wide ORDER BY 1") == reader("SELECT twin::text FROM twin ORDER BY 1")
    await_tidy(*cluster.groups.values())


def groups_are_checked_and_need_no_superuser(test, cluster):
    server = cluster.groups["shard1"]
    for owner, database in ((cluster, "shop"), (cluster, "unprepared"), (server, "part"),
                            (server, "latin TEMPLATE template0 ENCODING LATIN1 LOCALE 'C'")):
        owner.sql(f"CREATE DATABASE {database}")
        Session(owner, dbname=database.split()[0])("CREATE EXTENSION pgquorum")
    server.sql("""CREATE ROLE coordinator LOGIN PASSWORD 'o''k' IN ROLE pgquorum_shard; CREATE ROLE stranger LOGIN;
                  ALTER DATABASE part SET datestyle = German; ALTER DATABASE part SET array_nulls = off;
                  ALTER DATABASE part SET statement_timeout = 1; ALTER DATABASE part SET search_path = nowhere;
                  ALTER DATABASE part SET default_transaction_isolation = serializable""")
    rules = server.nodes["node1"].data / "pg_hba.conf"
    rules.write_text("hostssl all coordinator all scram-sha-256\n" + rules.read_text())
    server.sql("SELECT pg_reload_conf()")
    session = Session(cluster, dbname="shop")
    own = f"host=127.0.0.1 port={cluster.nodes['node1'].port} user={cluster.account}"
    good = rf"host=127.0.0.1 port={server.nodes['node1'].port} dbname=part user=coordinator password='o\'k' sslmode=require"
    for conninfo, sqlstate, text in (
            ("nonsense", "22023", "invalid"), (f"{good} user=stranger", "08006", "pgquorum_shard"),
            (f"{good} password=no", "08006", "password"), (f"{good} dbname=latin", "55000", "LATIN1"),
            (f"{good} dbname=postgres", "55000", "another coordinator"), (f"{own} dbname=shop", "55000", "own database"),
            (f"{own} dbname=unprepared", "55000", "max_prepared_transactions")):
        session.fails(f"SELECT system.add_shard_group('a', $${conninfo}$$)", sqlstate)
        assert text in str(session.error), session.error
    session(f"BEGIN; SELECT system.add_shard_group('a', $${good}$$); ROLLBACK")
    pgquorum("shard", "add", "a", good, "--url", f"{own} dbname=shop")
    session.fails(f"SELECT system.add_shard_group('b', $${good}$$)", "55000")
    session("CREATE TABLE t AS SELECT 1 id; SELECT system.distribute_table('t', 'id', 2)")
    session("ALTER TABLE t ADD days date[] DEFAULT '{2030-01-02,NULL}'")
    assert session("SELECT days::text FROM t") == [("{2030-01-02,NULL}",)]
    assert session("SELECT table_name, distribution_key, chunks FROM system.distributed_tables") == [("t", "id", 2)]
    for call, sqlstate in (("rebalance_data(strategy => 'fast')", "22023"), ("rebalance_data('{x}', 'a')", "42704"),
                           ("drain_shard_group('a')", "55000"), ("move_chunk(9, 'a')", "42704")):
        session.fails(f"SELECT system.{call}", sqlstate)
    session("SELECT system.undistribute_table('t'), system.remove_shard_group('a')")
    session.connection.close()
    cluster.await_true("SELECT count(*) = 0 FROM pg_stat_activity WHERE datname = 'shop'")
    cluster.sql("DROP DATABASE shop")


def the_copy_of_a_follower_is_paced(test, _):
    cluster = test.cluster(ByHand, nodes=2)
    node, status = cluster.nodes["node2"], "SELECT chunk_id, target_node, status FROM system.rebalancing_status"
    cluster.sql("CREATE TABLE ballast AS SELECT repeat('x', 1000) FROM generate_series(1, 100000)")
    session, execute = AdminSession(cluster), "SELECT system.execute(%s)"
    (join,), = session(execute, (f"ALTER SYSTEM ADD NODE 'node2' AT '{node.host}:{node.port}' WITH ROLE = 'follower'",))
    session(execute, ("ALTER SYSTEM REBALANCE DATA FROM NODES ('node1') TO NODE 'node2' WITH STRATEGY = 'gradual'",))
    assert "holds all" in session.connection.notices[0] and session(status) == [(None, "node2", "pending")]
    join += f" --socket-directory {node.data.parent}"
    joined = in_background(lambda: run("bash", "-c", join, env=environment(cluster, "node1", "node2")))
    session("""SET statement_timeout = '60s'; DO $$BEGIN  -- as the mover does, but also at the very moment of the join
               WHILE (pgquorum_internal.current_move()).status = 'pending' LOOP
                 PERFORM pgquorum_internal.watch_follower(pgquorum_internal.current_move());
               END LOOP; END$$""")
    assert session(status) == [(None, "node2", "moving")]
    wait_for(lambda: session("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'BaseBackupThrottle'"), "the copy rests")
    joined.result(300)
    cluster.now_members(["node1", "node2"])
    cluster.start("node2")
    await_rows(cluster, status, [(None, "node2", "complete")])


main(a_group_joins_and_leaves_under_writes, a_move_waits_for_readers_and_follows_schema_changes,
     groups_are_checked_and_need_no_superuser, the_copy_of_a_follower_is_paced, shared=lambda test: test.cluster(Sharded))
