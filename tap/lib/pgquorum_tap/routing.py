"""A cluster whose nodes run routers."""
import copy
import pathlib
import re

import psycopg2

from . import protocol
from .cluster import NOT_YET, Cluster, children
from .waiting import wait_for


class Routed(Cluster):
    routers = True

    def up(self):
        super().up()
        self.await_routers()
        return self

    def await_routers(self):
        """Every router reaches every data node."""
        self.await_healthy()
        for node in self.data_nodes():
            wait_for(lambda n=node: self.value("SELECT bool_and(role <> 'unreachable') AND bool_or(role = 'primary') "
                                               "FROM system.router_stats", node=n) and not self.routed(n).close(),
                     f"the router of {node} serves", errors=(*NOT_YET, psycopg2.errors.ObjectNotInPrerequisiteState))

    def router_url(self, *nodes, user=None, database="postgres", read=False):
        places = [self.nodes[node] for node in nodes or self.data_nodes()]
        hosts = ",".join(f"{n.host}:{n.router_read_port if read else n.router_port}" for n in places)
        return f"postgresql://{user or self.account}@{hosts}/{database}"

    def by_routers(self, *nodes):
        """The cluster as a client sees it that knows only these routers."""
        seen = copy.copy(self)
        seen.nodes = {name: self.nodes[name]._replace(port=self.nodes[name].router_port) for name in nodes or self.data_nodes()}
        return seen

    def routed(self, node="node1", read=False, **options):
        connection = psycopg2.connect(self.router_url(node, read=read), **options)
        connection.autocommit = True
        return connection

    def client(self, node="node1", read=False, direct=False, **parameters):
        place = self.nodes[node]
        port = place.port if direct else place.router_read_port if read else place.router_port
        return protocol.Client(place.host, port, **{"user": self.account, "database": "postgres", **parameters})

    def configure(self, **settings):
        """Sets cluster settings, and returns when every router has been told."""
        for name, value in settings.items():
            self.sql(f"ALTER SYSTEM SET {name} = '{value}'" if value is not None else f"ALTER SYSTEM RESET {name}")
        self.await_told()

    def await_told(self):
        """Routers learn the cluster's state in order, so a later change shows that they have the earlier ones."""
        weight = self.value("SELECT weight FROM system.router_stats WHERE node_id = 'node1'")
        for value in (weight + 1, weight):
            self.sql("SELECT system.set_node_weight('node1', %s)", (value,))
            for node in self.data_nodes():
                wait_for(lambda n=node, v=value: self.value("SELECT weight FROM system.router_stats WHERE node_id = 'node1'",
                                                            node=n) == v, f"the router of {node} is told")

    def router_pid(self, node):
        """The child of its supervisor."""
        wanted = re.compile(f"pgquorum-router\0.*\0{re.escape(str(self.nodes[node].state))}/")
        for process in pathlib.Path("/proc").glob("[0-9]*"):
            try:
                if wanted.search((process / "cmdline").read_text()) and (found := children(int(process.name))):
                    return next(iter(found))
            except OSError:
                continue
        return None

    def node_of_port(self, port):
        return next(name for name, node in self.nodes.items() if str(node.port) == port)
