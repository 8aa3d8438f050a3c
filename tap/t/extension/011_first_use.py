#!/usr/bin/python3
"""A capability comes into use while sessions are open, and no server restarts that did not have to before."""
import pathlib
import select

import psycopg2

from pgquorum_tap import Cluster, main, wait_for
from pgquorum_tap.cluster import NOT_YET, children
from pgquorum_tap.fusion import FusionServer
from pgquorum_tap.ports import free_ports
from pgquorum_tap.processes import changed_constants, diverts_replay, modules, replaced_builtins
from pgquorum_tap.protocol import Client
from pgquorum_tap.sharding import PREPARES, AdminSession, Session
from pgquorum_tap.sites import Sites
from pgquorum_tap.upgrade import copy_installation, current_installation, using

WORKERS = {"worker", "gateway", "monitor", "archive"}


def pid_of(session):
    return session.connection.info.backend_pid


def loaded_by_server(cluster, node):
    postmaster = cluster.postmaster(node)
    titled = [pid for pid, title in children(postmaster).items() if "walsender" in title or "startup" in title]
    return set().union(*map(modules, [postmaster, *titled])) - WORKERS


def lasting_processes(cluster):
    return [cluster.postmaster("node1"), cluster.postmaster("node2"), *cluster.server_processes("node2", "startup"),
            cluster.value("SELECT pid FROM pg_stat_replication WHERE application_name LIKE 'node2%'")]


def start_router(cluster, node):
    """Returns the port of its read-write side; the next one is for reads."""
    port = free_ports(2)
    with open(cluster.nodes[node].data / "postgresql.conf", "a", encoding="utf-8") as conf:
        conf.write(f"pgquorum.router_port = {port}\npgquorum.router_read_port = {port + 1}\n")
    cluster.stop(node)
    cluster.start(node)
    cluster.await_healthy()
    wait_for(lambda: cluster.value("SELECT bool_and(role <> 'unreachable') FROM system.router_stats", node=node),
             "the router reaches all nodes", errors=(*NOT_YET, psycopg2.errors.ObjectNotInPrerequisiteState))
    return port


def another_member_starts_a_router(test):
    cluster = test.cluster(settings={"max_standby_streaming_delay": 0}, own_roles=True)
    cluster.sql("CREATE TABLE stock AS SELECT 1 AS n")
    listener, watcher = AdminSession(cluster, "node1"), AdminSession(cluster, "node1")
    listener("LISTEN news")
    watcher("PREPARE clients AS SELECT pid FROM pg_stat_activity WHERE application_name = 'routed'")
    watcher("BEGIN; EXECUTE clients")
    before = lasting_processes(cluster)
    assert not any(modules(pid) or replaced_builtins(pid) for pid in [*before, pid_of(watcher)])
    assert not diverts_replay(before[2])

    port = start_router(cluster, "node3")
    routed = Client("127.0.0.1", port, user=cluster.account, database="postgres", application_name="routed")
    routed.value("NOTIFY news, 'first'")
    watcher("SELECT pg_stat_clear_snapshot()")
    assert watcher("EXECUTE clients") == [(routed.pid,)]
    watcher("COMMIT")
    # The listener has run no statement since.
    while not listener.connection.notifies:
        assert select.select([listener.connection], [], [], 60)[0]
        listener.connection.poll()
    listener("SELECT 1")
    assert [(heard.pid, heard.payload) for heard in listener.connection.notifies] == [(routed.pid, "first")]

    cluster.sql("SELECT system.set_node_weight('node3', 0)")
    wait_for(lambda: diverts_replay(before[2]), "node2's startup process has the module")
    reader = Client("127.0.0.1", port + 1, user=cluster.account, database="postgres")
    wait_for(lambda: reader.value("BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE stock; SELECT current_setting('port')")
             == str(cluster.nodes["node2"].port) or reader.value("END"), "node2 reads")
    cluster.sql("ALTER TABLE stock ADD note text")
    cluster.await_log("node2", f"replay waits for the transaction of routed client {reader.pid}")
    assert reader.value("SELECT count(*) FROM stock; COMMIT") == "1"
    assert lasting_processes(cluster) == before
    assert modules(cluster.postmaster("node1")) == {"router"}, "new sessions inherit it"


def a_running_server_loads_its_own_release(test):
    installation = copy_installation(current_installation(), test.directory())
    with using(installation):
        cluster = test.cluster(nodes=2)
        module = f"{installation['PGQUORUM_PKGLIBDIR']}/pgquorum_crdt_types.so"
        session = Session(cluster, "node1")
        replace_file(module, cluster.value("SELECT extversion FROM pg_extension WHERE extname = 'pgquorum'"))
        assert session("SELECT crdt.pn_counter(3)::bigint") == [(3,)]
        cluster.stop("node2")
        cluster.start("node2")
        cluster.await_healthy()
        error = Session(cluster, "node2").fails("SELECT '{}'::crdt.g_set", "55000")
        assert "Restart it after an upgrade" in error.message_hint, error.message_hint


def replace_file(path, version):
    """By one of another release, as a package manager does."""
    content = pathlib.Path(path).read_bytes()
    pathlib.Path(path).unlink()
    pathlib.Path(path).write_bytes(content.replace(f"{version}\0".encode(), b"9" * len(version) + b"\0"))


SHOP = """CREATE TYPE mood AS ENUM ('good');
          CREATE TABLE customers (id int PRIMARY KEY, visits int, mood mood DEFAULT 'good');
          CREATE TABLE orders (customer int REFERENCES customers ON DELETE CASCADE, id int, PRIMARY KEY (customer, id));
          CREATE TABLE gone (id int PRIMARY KEY);
          INSERT INTO customers SELECT i, 0 FROM generate_series(1, 9) i;
          INSERT INTO orders SELECT i, i FROM generate_series(1, 9) i; INSERT INTO gone VALUES (1);
          CREATE FUNCTION visits() RETURNS bigint LANGUAGE sql STABLE AS 'SELECT sum(visits) FROM customers'"""


def the_first_table_is_distributed(test):
    cluster = test.cluster(nodes=2, settings=PREPARES)
    group = test.cluster(nodes=1, settings=PREPARES)
    cluster.sql(SHOP)
    cluster.sql("CREATE DATABASE other")
    cluster.sql("ALTER SYSTEM SET query_routing = 'all_instances'")
    cluster.await_caught_up()
    idle, in_block, old_snapshot, other_old_snapshot, migration, renaming = (Session(cluster, "node1") for _ in range(6))
    standby, elsewhere = Session(cluster, "node2"), AdminSession(cluster, "node1", dbname="other")
    for session in (idle, standby):
        session("PREPARE visits AS SELECT visits(), count(*) FROM orders")
        assert session("EXECUTE visits") == [(0, 9)]
    idle("DELETE FROM customers WHERE id = 9")
    in_block("BEGIN; SELECT 1")
    for session in (old_snapshot, other_old_snapshot):
        session("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
    renaming("BEGIN; SELECT 1")
    migration("BEGIN; CREATE FUNCTION later() RETURNS int LANGUAGE sql AS 'SELECT 1'")
    before = lasting_processes(cluster)
    assert not any(modules(pid_of(session)) for session in (idle, standby, in_block, migration))

    cluster.sql("SELECT system.add_shard_group('one', %s)", (group.url(),))
    for table, key in (("customers", "id"), ("orders", "customer"), ("gone", "id")):
        cluster.sql("SELECT system.distribute_table(%s, %s, 2)", (table, key))
    cluster.sql("SELECT system.undistribute_table('gone')")
    cluster.sql("UPDATE customers SET visits = 1")

    idle("DELETE FROM customers WHERE id = 8")
    assert idle("EXECUTE visits") == [(7, 7)]
    in_block("UPDATE customers SET visits = 2; ROLLBACK")
    assert in_block("SELECT visits()") == [(7,)]
    assert old_snapshot.outcome("SELECT sum(visits) FROM customers") == "40001"
    assert other_old_snapshot.outcome("TABLE gone") in ("40001", [(1,)])

    # The open migration would change what a coordinating standby does, so none may begin.
    announced = "SELECT count(*) FROM pgquorum_internal.shard_catalog_version"
    waiting = "SELECT count(*) FROM pg_locks WHERE pid = %s AND classid = 'pg_am'::regclass"
    assert cluster.value(waiting, (pid_of(migration),)) == 1 and cluster.value(announced) == 0
    migration("COMMIT")
    renaming("ALTER TYPE mood RENAME VALUE 'good' TO 'fine'; COMMIT")
    assert idle("SELECT DISTINCT mood FROM customers") == [("fine",)]
    wait_for(lambda: standby.outcome("EXECUTE visits") == [(7, 7)], "the standby's session coordinates")

    elsewhere("SELECT 1")
    assert not modules(pid_of(elsewhere))
    elsewhere("CREATE ROLE newcomer IN ROLE pg_monitor")
    assert "sharding" in modules(pid_of(elsewhere)), "roles concern every database"
    assert lasting_processes(cluster) == before
    assert not loaded_by_server(cluster, "node1") and not loaded_by_server(cluster, "node2")


def a_setting_loads_its_module_and_no_other(test):
    server = test.cluster(FusionServer)
    session = Session(server, "node1")
    session("CREATE TABLE t (id int PRIMARY KEY) USING fusion; INSERT INTO t VALUES (1)")
    assert modules(pid_of(session)) == modules(server.postmaster("node1")) == {"fusion"}
    assert changed_constants(pid_of(session)) == 0

    sites = test.cluster(Sites, settings=PREPARES)
    session = Session(sites, "node1")
    session("SELECT 1")
    assert modules(pid_of(session)) == {"replication_hooks"}
    sites.group().replicate("CREATE TABLE t (id int PRIMARY KEY)", "t")
    session("INSERT INTO t VALUES (1); ALTER TABLE t ADD note text")
    sites.await_value("node2", "SELECT count(*) FROM t WHERE note IS NULL", 1)
    assert modules(pid_of(session)) <= {"replication_hooks", "replication", "crdt_types"}


def the_first_member_of_pg_write_all_data_is_guarded(test):
    cluster = test.cluster(Cluster, nodes=1, fresh=True)
    cluster.sql("CREATE ROLE loader LOGIN")
    sequence = cluster.value("SELECT min(oid::regclass::text) FROM pg_class "
                             "WHERE relkind = 'S' AND relnamespace = 'pgquorum_internal'::regnamespace")
    loader, owner = Session(cluster, "node1", user="loader"), AdminSession(cluster, "node1")
    loader("SELECT 1")
    owner.fails(f"SET LOCAL ROLE pg_write_all_data; SELECT setval('{sequence}', 1)", "42501")
    assert not replaced_builtins(pid_of(loader))
    cluster.sql("GRANT pg_write_all_data TO loader")
    loader.fails(f"SELECT nextval('{sequence}')", "42501")
    assert replaced_builtins(pid_of(loader)) == {"nextval_oid", "setval_oid", "setval3_oid"}
    if loader("SELECT pg_jit_available()") == [(True,)]:
        loader.fails(f"SET LOCAL jit_above_cost = 0; SELECT nextval('{sequence}')", "42501")


main(another_member_starts_a_router, a_running_server_loads_its_own_release, the_first_table_is_distributed,
     a_setting_loads_its_module_and_no_other, the_first_member_of_pg_write_all_data_is_guarded)
