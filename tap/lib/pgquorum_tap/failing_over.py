"""Sites of a multi-master group of which one can fail over to a standby."""
import os
import signal

from .cluster import Node, bindir
from .ports import free_ports
from .sites import Sites


class FailingOver(Sites):
    """node2 has a standby, a synchronous one unless said otherwise."""

    failovers = 0

    def names(self):
        return [name for name in super().names() if name != "standby"]

    def add_standby(self, synchronous=True):
        first, home = self.nodes["node2"], self.directory / f"standby{self.failovers}"
        node = Node("standby", "127.0.0.1", free_ports(1), home / "data", None, home / "server.log", "")
        self._run("mkdir", home)
        self._run(bindir() / "pg_basebackup", "-D", node.data, "-h", first.host, "-p", first.port, "-U", "postgres", "-R",
                  "-c", "fast", "-X", "stream", "--no-sync", "-d", "application_name=standby")
        with open(node.data / "postgresql.conf", "a", encoding="utf-8") as conf:
            conf.write(f"port = {node.port}\n")
        self.nodes["standby"] = node
        self.start("standby")
        if synchronous:
            self.at("node2", "ALTER SYSTEM SET synchronous_standby_names = 'standby'")
            self.at("node2", "SELECT pg_reload_conf()")
        self.await_value("node2", "SELECT max(sync_state) FROM pg_stat_replication WHERE application_name = 'standby'",
                         "sync" if synchronous else "async")

    def fail_over(self):
        """Its address leads to the new primary, as a virtual one does; whether anybody gets through is the door's business."""
        os.kill(self.postmaster("node2"), signal.SIGKILL)
        if not self.server_is_alive("standby"):
            self.start("standby")
        self.failovers += 1
        self.nodes["node2"] = self.nodes.pop("standby")
        self.at("node2", "ALTER SYSTEM SET synchronous_standby_names = ''")
        self.at("node2", "SELECT pg_promote()")
        self.doors["node2"].lead_to(self.nodes["node2"].port)
