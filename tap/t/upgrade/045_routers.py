#!/usr/bin/python3
"""Routers of each version serve a primary and standbys of the other, and `node upgrade` replaces a node's router."""
import os

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import pgquorum
from pgquorum_tap.operating import await_promotable
from pgquorum_tap.protocol import query
from pgquorum_tap.upgrade import RELEASE, UpgradableRouted, copy_installation, install_over, release_installation


class Client:
    """Of an ordinary role, with state that the router must carry from server to server."""

    def __init__(self, cluster, node):
        self.cursor = cluster.routed(node, user="app", password="secret").cursor()
        self.cursor.execute(f"SET app.tenant = '{node}'; SET parallel_workers = 1")

    def own_orders(self):
        self.cursor.execute("SELECT count(*) FROM orders WHERE tenant = current_setting('app.tenant')")
        return self.cursor.fetchone()[0]

    def write_and_read(self):
        for _ in range(4):
            before = self.own_orders()
            self.cursor.execute("INSERT INTO orders DEFAULT VALUES")
            assert self.own_orders() == before + 1

    def reading_port(self):
        self.cursor.execute("SELECT current_setting('port')")
        return int(self.cursor.fetchone()[0])


def runs_installed_router(cluster, node):
    return not os.readlink(f"/proc/{cluster.router_pid(node)}/exe").endswith("(deleted)")


def routers_and_servers_differ_in_version(test):
    installation = copy_installation(release_installation(), test.directory())
    cluster = test.cluster(UpgradableRouted, release=installation)
    cluster.sql("""CREATE USER app PASSWORD 'secret'; CREATE TABLE orders (tenant text DEFAULT current_setting('app.tenant'));
                   GRANT ALL ON orders TO app""")
    cluster.configure(query_routing="read_write_split")
    clients = {node: Client(cluster, node) for node in cluster.nodes}

    def all_work():
        cluster.await_routers()
        standbys = {cluster.nodes[node].port for node in cluster.standbys()}
        for client in clients.values():
            client.write_and_read()
            wait_for(lambda c=client: {c.reading_port() for _ in range(6)} >= standbys, "reads go to both standbys")

    def replaced(node):
        """The clients of the other routers keep their connections."""
        wait_for(lambda: runs_installed_router(cluster, node), f"{node} runs the new router", errors=OSError)
        cluster.await_routers()
        clients[node] = Client(cluster, node)
        all_work()

    all_work()
    install_over(installation)
    pgquorum("node", "upgrade", "node2", "--url", cluster.url("any"))
    replaced("node2")
    pgquorum("cluster", "failover", "node2", "--url", cluster.url("any"))
    replaced("node1")
    assert cluster.runs_release("node3") and not runs_installed_router(cluster, "node3")
    cluster.update_extension()
    all_work()
    pgquorum("node", "upgrade", "node3", "--url", cluster.url("any"))
    replaced("node3")


def an_outcome_needs_a_new_router_and_two_new_servers(test):
    installation = copy_installation(release_installation(), test.directory())
    cluster = test.cluster(UpgradableRouted, release=installation)
    install_over(installation)
    pgquorum("node", "upgrade", "node2", "--url", cluster.url("any"))

    def errors_after_a_kill(successor):
        """By router. The killed primary comes back with the new version."""
        wait_for(lambda: runs_installed_router(cluster, "node2"), "node2 runs the new router", errors=OSError)
        cluster.await_routers()
        await_promotable(cluster)
        old, clients = cluster.await_primary(), {node: cluster.client(node) for node in cluster.standbys()}
        for node, client in clients.items():
            cluster.sql("SELECT system.set_priority(%s, %s)", (node, 100 if node == successor else 0))
            client.value("CREATE TABLE IF NOT EXISTS marked (); INSERT INTO marked DEFAULT VALUES")
            client.send(query("INSERT INTO marked DEFAULT VALUES; SELECT pg_sleep(50)"))
        wait_for(lambda: cluster.value("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'") == 2, "both sleep")
        cluster.kill(old)
        errors = {node: dict(client.read())["E"] for node, client in clients.items()}
        assert cluster.await_primary() == successor
        cluster.start(old)
        return errors

    beside_release = "08007" if RELEASE == "0.2.0" else "40001"  # the comments are about 0.2.0, which knows no outcomes
    assert errors_after_a_kill("node2") == {"node2": beside_release, "node3": beside_release}  # an old server marks nothing
    assert errors_after_a_kill("node1") == {"node1": "40001", "node3": beside_release}  # an old router does not ask
    assert cluster.runs_release("node3")
    assert errors_after_a_kill("node3") == {"node2": beside_release, "node3": beside_release}  # an old server cannot answer


main(routers_and_servers_differ_in_version, an_outcome_needs_a_new_router_and_two_new_servers)
