#!/usr/bin/python3
"""A router outlives the crash of its own postmaster, but not its stop."""
import os
import socket

from pgquorum_tap import main, wait_for
from pgquorum_tap.routing import Routed


def three_routers(test):
    return test.cluster(Routed)


def listens(cluster, node):
    with socket.socket() as probe:
        return probe.connect_ex((cluster.nodes[node].host, cluster.nodes[node].router_port)) == 0


def it_keeps_its_clients_until_the_next_postmaster_stops(_, cluster):
    node = cluster.await_primary()
    router, client = cluster.router_pid(node), cluster.client(node)
    client.value("SET app.tenant = 'kept'")
    cluster.kill_postmaster(node)
    wait_for(lambda: not listens(cluster, node), "new clients go to the next host")
    cluster.await_primary(other_than=node)
    assert client.value("CREATE TABLE written AS SELECT current_setting('app.tenant')") is None
    cluster.start(node)
    cluster.await_routers()
    assert client.value("TABLE written") == "kept" and os.path.exists(f"/proc/{router}")
    cluster.stop(node)
    assert not os.path.exists(f"/proc/{router}")
    cluster.start(node)


def without_a_server_it_ends_with_its_last_client(_, cluster):
    cluster.await_routers()
    node = cluster.standbys()[0]
    client = cluster.client(node)
    cluster.kill_postmaster(node)
    wait_for(lambda: not listens(cluster, node), "it has noticed")
    assert client.value("SELECT 1") == "1"
    router = cluster.router_pid(node)
    client.close()
    wait_for(lambda: not os.path.exists(f"/proc/{router}") and not cluster.runs(node), "nothing of the node is left")


main(it_keeps_its_clients_until_the_next_postmaster_stops, without_a_server_it_ends_with_its_last_client, shared=three_routers)
