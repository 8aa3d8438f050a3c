"""Sites of a multi-master group of which one can fail over to a standby."""
import os
import signal

from .sites import Sites


class FailingOver(Sites):
    """node2 has a standby, a synchronous one unless said otherwise."""

    def add_standby(self, synchronous=True):
        self.copy("node2")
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
        self.nodes["node2"] = self.nodes.pop("standby")
        self.at("node2", "ALTER SYSTEM SET synchronous_standby_names = ''")
        self.at("node2", "SELECT pg_promote()")
        self.doors["node2"].lead_to(self.nodes["node2"].port)
