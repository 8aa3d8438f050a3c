"""A sandbox cluster and its standby cluster."""
import types

from .cluster import NOT_YET, Cluster, pgquorum
from .operating import await_rows
from .waiting import wait_for


class Pair(Cluster):
    """Both clusters as one, for clients that name all nodes. Node ids are CLUSTER/NODE."""

    def __init__(self, first, second):
        super().__init__(directory=first.directory)
        self.sides = {"sandbox": first, "standby": second}
        self.account, self.owner_role = first.account, first.owner_role
        self.nodes = {f"{name}/{node.id}": node._replace(id=f"{name}/{node.id}")
                      for name, side in self.sides.items() for node in side.nodes.values() if node.id not in side.witnesses}

    def await_roles(self, primary):
        """Until that cluster writes, and every node of the other follows it."""
        self.sides[primary].await_healthy()
        for name, side in self.sides.items():
            roles = ("primary", "standby") if name == primary else ("standby", "primary")
            for node in side.data_nodes():
                await_rows(side, "SELECT role, partner_role, switching, primary_node, "
                                 "(SELECT bool_and(status = 'healthy') FROM system.cluster_health) FROM system.dr_status",
                           [(*roles, False, self.await_primary(), True)], node)
        return self

    def switch_over(self, to, node=None):
        done = dr(self, node or f"{to}/node1", "switchover", to)
        assert done.stdout.startswith(f"{to}/"), done
        self.await_roles(to)


def dr(cluster, node, *words, **options):
    return pgquorum("dr", *words, "--url", cluster.node_url(node), **options)


def paired(test, nodes=(3, 3), network=None, first=None, **arguments):
    """In a network, the standby cluster has the later namespaces."""
    def part(numbers):
        return network and types.SimpleNamespace(addresses=network.addresses[numbers], namespaces=network.namespaces[numbers])
    first = first or test.cluster(nodes=nodes[0], network=part(slice(nodes[0])), **arguments)
    second = test.cluster(nodes=nodes[1], network=part(slice(nodes[0], None)), standby_of=first)
    return Pair(first, second).await_roles("sandbox"), first, second


def await_problem(cluster, node, text):
    wait_for(lambda: any(text in (said or "") for (said,) in cluster.sql("SELECT problem FROM system.dr_status", node=node)),
             f"the pair's problem is: {text}", errors=NOT_YET)


def kill_all(cluster):
    for node in cluster.nodes:
        cluster.pause(node)  # so that none of them takes over meanwhile
    for node in cluster.nodes:
        cluster.kill(node)


def start_all(cluster):
    for node in cluster.nodes:
        cluster.start(node)
