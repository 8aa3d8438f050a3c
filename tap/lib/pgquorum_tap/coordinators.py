"""A sharded system whose coordinator's standbys coordinate too."""
import contextlib

from .routing import Routed
from .sharding import Session, Sharded
from .waiting import wait_for


class Coordinators(Routed, Sharded):
    def __init__(self, nodes=3, **arguments):
        super().__init__(nodes=nodes, **arguments)

    def up(self):
        super().up()
        self.configure(query_routing="all_instances")
        self.sql("CREATE TABLE probe (id int); SELECT system.distribute_table('probe', 'id', 4)")
        return self

    def await_coordinating(self, *nodes):
        """These standbys, or all, can use each group."""
        keys = [self.key_at("probe", group) for group in self.groups]
        for node in nodes or self.standbys():
            session = Session(self, node)
            wait_for(lambda: all(session.outcome(f"SELECT id FROM probe WHERE id = {key}") == [] for key in keys),
                     f"{node} coordinates")

    @contextlib.contextmanager
    def replay_paused(self, node):
        self.await_coordinating(node)
        self.sql("SELECT pg_wal_replay_pause()", node=node, user=self.account)
        wait_for(lambda: self.value("SELECT pg_get_wal_replay_pause_state()", node=node) == "paused", "replay pauses")
        try:
            yield
        finally:
            self.sql("SELECT pg_wal_replay_resume() WHERE pg_is_in_recovery()", node=node, user=self.account)
