"""A cluster whose data nodes all read and write fusion tables."""
import concurrent.futures
import re

import psycopg2

from .cluster import NOT_YET, Cluster, bindir, run
from .routing import Routed
from .waiting import wait_for

BOOKS = ("SELECT (SELECT sum(abalance) FROM pgbench_accounts), (SELECT sum(tbalance) FROM pgbench_tellers),"
         " (SELECT sum(bbalance) FROM pgbench_branches), (SELECT sum(delta) FROM pgbench_history)")


class Instances(Cluster):
    def __init__(self, fusion=True, **arguments):
        super().__init__(fusion=fusion, **arguments)

    @property
    def storage(self):
        return self.directory / "fusion-storage"

    def start_on_host(self, node, kernel, mount=None):
        """In a mount namespace of its own, in which the kernel has another boot id and the storage is `mount`."""
        boot_id = self.directory / f"boot-id-{node}"
        boot_id.write_text(f"{kernel}\n")
        script = 'mount --bind "$0" /proc/sys/kernel/random/boot_id && mount --bind "$1" "$2" && shift 2 && exec "$@"'
        run("unshare", "--mount", "sh", "-c", script, boot_id, mount or self.storage, self.storage,
            bindir() / "pgquorum", "sandbox", "start", "--dir", self.directory, node)

    def roster(self, node=None):
        """[(node, state)], also of dead lives."""
        return self.sql("SELECT node_name, state FROM system.fusion_members ORDER BY 1, incarnation", node=node)

    def incarnation(self, node):
        return self.value("SELECT incarnation FROM system.fusion_members WHERE this_server", node=node)

    def await_open(self, node, timeout=90):
        wait_for(lambda: self.value("SELECT state FROM system.fusion_storage", node=node) == "open",
                 f"{node} has opened the storage", timeout, NOT_YET)

    def await_instances(self, nodes=None, timeout=90):
        """Until just these nodes are members, with the storage open, and nothing is left to recover."""
        nodes = sorted(nodes or self.data_nodes())
        for node in nodes:
            self.await_open(node, timeout)
        wait_for(lambda: self.roster() == [(node, "member") for node in nodes], f"the members are {nodes}", timeout, NOT_YET)

    def error(self, query, node=None, user=None):
        try:
            self.sql(query, node=node, user=user)
        except psycopg2.Error as error:
            return error
        raise AssertionError(f"no error: {query}")

    def assert_intact(self):
        assert self.sql("SELECT * FROM system.fusion_check()") == []

    def init_pgbench(self, scale=1):
        url = self.url(user=self.owner_role) + "&options=-cdefault_table_access_method%3Dfusion"
        run(bindir() / "pgbench", "-iq", "-s", scale, url, timeout=600)

    def pgbench(self, nodes, *words, check=True):
        """On all these nodes at once; [(transactions, per second)], or None for a run that did not end well."""
        def one(node):
            done = run(bindir() / "pgbench", "-n", *words, self.node_url(node, self.owner_role), check=check, timeout=600)
            found = re.search(r"actually processed: (\d+).*tps = ([\d.]+)", done.stdout, re.S)
            return (int(found[1]), float(found[2])) if found and done.returncode == 0 else None
        with concurrent.futures.ThreadPoolExecutor() as pool:
            return list(pool.map(one, nodes))

    def books_balance(self, node=None):
        return len(set(self.sql(BOOKS, node=node)[0])) == 1


class RoutedInstances(Routed, Instances):
    pass
