#!/usr/bin/python3
"""Rules of the router that only unusual roles, certificates and members meet."""
import contextlib
import socket
import threading

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import NOT_YET
from pgquorum_tap.routing import Routed

WHERE = "SELECT current_setting('port')"
ORDER = {"after_analysis": "router", "before_plan": "modules api router guards member",
         "before_query": "modules api settings router member replication", "after_utility": "settings router member",
         "check_commit": "replication router sharding", "end_transaction": "replication member router sharding"}


def three_routers(test):
    return test.cluster(Routed, settings={"shared_preload_libraries": "pg_stat_statements"})


def user_of(node, port, user, **options):
    """The session's user; None if the login is refused."""
    try:
        with psycopg2.connect(host=node.host, port=port, user=user, dbname="postgres", **options).cursor() as cursor:
            cursor.execute("SELECT session_user")
            return cursor.fetchone()[0]
    except psycopg2.OperationalError:
        return None


def add_rule(cluster, rule):
    for name, node in cluster.nodes.items():
        hba = node.data / "pg_hba.conf"
        hba.write_text(rule + "\n" + hba.read_text())
        cluster.sql("SELECT pg_reload_conf()", node=name)


def serve_ldap(listener):
    """Answers a simple bind (RFC 4511), and accepts the password "secret"."""
    while True:
        with listener.accept()[0] as peer:
            request = peer.recv(4096)
            code = 0 if request.endswith(b"\x06secret") else 49
            peer.sendall(bytes([0x30, 12, 2, 1, request[4], 0x61, 7, 10, 1, code, 4, 0, 4, 0]))
            peer.recv(4096)


def ldap_decides_as_it_does_directly(_, cluster):
    listener, node = socket.create_server(("127.0.0.1", 0)), cluster.nodes["node2"]
    threading.Thread(target=serve_ldap, args=(listener,), daemon=True).start()
    cluster.sql("CREATE USER by_ldap")
    cluster.await_caught_up()
    add_rule(cluster, f'host all by_ldap all ldap ldapserver=127.0.0.1 ldapport={listener.getsockname()[1]} ldapprefix="cn="')
    for port in (node.port, node.router_port):
        wait_for(lambda p=port: user_of(node, p, "by_ldap", password="wrong") is None, "a wrong password is refused")
        assert user_of(node, port, "by_ldap", password="secret") == "by_ldap"


def the_clusters_authority_admits_no_client(test, cluster):
    node, key = cluster.nodes["node1"], test.directory() / "node.key"
    key.write_bytes((cluster.nodes["node2"].state / "pki" / "node.key").read_bytes())
    key.chmod(0o600)
    cluster.sql("CREATE USER node2")
    assert user_of(node, node.router_port, "node2") == "node2"
    add_rule(cluster, "hostssl all node2 all cert")
    wait_for(lambda: user_of(node, node.router_port, "node2", sslmode="require") is None, "the rule is in force")
    assert user_of(node, node.router_port, "node2", sslmode="require", sslkey=str(key),
                   sslcert=str(cluster.nodes["node2"].state / "pki" / "node.crt")) is None


def process_of(cluster, client):
    """pg_backend_pid() would give the client's id."""
    client.value("BEGIN")
    process = cluster.value("SELECT backend_pid FROM system.router_clients WHERE client_id = %s", (client.pid,), node="node1")
    client.value("COMMIT")
    assert process
    return process


def a_reused_name_gets_no_backend_of_the_old_role(_, cluster):
    cluster.sql("CREATE USER tenant")
    old = cluster.client(user="tenant")
    backend = process_of(cluster, old)
    cluster.sql("ALTER ROLE tenant RENAME TO former; CREATE USER tenant")
    new = cluster.client(user="tenant")
    assert new.value("SELECT session_user") == "tenant" and process_of(cluster, new) != backend
    assert old.value("SELECT session_user") == "former"


def a_loaded_library_stays_with_its_client(_, cluster):
    client = cluster.client()
    client.value("LOAD 'auto_explain'")
    backend = process_of(cluster, client)
    assert cluster.client().value("SELECT count(*) FROM pg_settings WHERE name LIKE 'auto_explain.%'") == "0"
    client.close()
    wait_for(lambda: not cluster.sql("SELECT 1 FROM pg_stat_get_activity(%s)", (backend,)), "its backend is closed")


def a_delayed_standby_gets_no_reads(_, cluster):
    cluster.configure(query_routing="read_write_split")
    client = cluster.client(options="-c pgquorum.read_your_writes=off")

    def readers():
        return {cluster.node_of_port(client.value(WHERE)) for _ in range(12)}
    cluster.sql("SELECT system.set_node_role('node3', 'observer')")
    wait_for(lambda: readers() == {"node2", "node3"}, "the observer serves reads")
    cluster.sql("SELECT system.set_node_tag('node3', 'apply_delay', '1h')")
    wait_for(lambda: readers() == {"node2"}, "it serves none with a delay")
    cluster.configure(query_routing=None)


def a_removed_member_loses_its_backends(_, cluster):
    cluster.sql("SELECT system.set_node_tag('node3', 'apply_delay', NULL)")
    cluster.sql("SELECT system.set_node_role('node3', 'follower')")
    cluster.await_routers()
    client = cluster.client("node3")
    backend = client.value("BEGIN; SELECT pg_backend_pid()")
    cluster.pause("node3")  # so that its router closes nothing itself
    cluster.sql("SELECT system.remove_member('node3')")
    wait_for(lambda: not cluster.sql("SELECT 1 FROM pg_stat_activity WHERE pid = %s", (backend,)), "the primary ends it",
             errors=NOT_YET)


def the_router_has_its_place_in_the_order_of_events(_, cluster):
    """regress/sql/event_order.sql shows the order on a server that is no member."""
    with contextlib.closing(cluster.admin()) as session, session.cursor() as cursor:
        cursor.execute("LOAD '$libdir/pgquorum_replication'; LOAD '$libdir/pgquorum_sharding'")
        cursor.execute("CREATE FUNCTION pg_temp.trace(boolean) RETURNS text LANGUAGE c"
                       " AS '$libdir/pgquorum', 'pgquorum_trace_events'")
        for statement in ("SELECT pg_temp.trace(true)", "CREATE TEMP TABLE traced AS SELECT 1", "SELECT pg_temp.trace(false)"):
            cursor.execute(statement)
        order = {}
        for event, capability in map(str.split, dict.fromkeys(cursor.fetchone()[0].splitlines())):
            order[event] = f"{order.get(event, '')} {capability}".lstrip()
    order = {event: order[event] for event in ORDER}
    assert order == ORDER, order


def other_libraries_see_one_statement_for_an_alias_of_two_settings(_, cluster):
    with contextlib.closing(cluster.admin()) as session, session.cursor() as cursor:
        cursor.execute("CREATE EXTENSION IF NOT EXISTS pg_stat_statements")
        cursor.execute("SET parallel_workers = 3")
        cursor.execute("SELECT current_setting('max_parallel_workers_per_gather'), sum(calls) FROM pg_stat_statements"
                       " WHERE query LIKE 'SET parallel_workers%'")
        assert cursor.fetchall() == [("3", 1)]


main(ldap_decides_as_it_does_directly, the_clusters_authority_admits_no_client, a_reused_name_gets_no_backend_of_the_old_role,
     a_loaded_library_stays_with_its_client, a_delayed_standby_gets_no_reads, a_removed_member_loses_its_backends,
     the_router_has_its_place_in_the_order_of_events, other_libraries_see_one_statement_for_an_alias_of_two_settings,
     shared=three_routers)
