"""Sessions of a role without special rights on three fusion instances."""
import concurrent.futures
import contextlib
import signal

from .instances import Instances
from .sharding import Session
from .waiting import wait_for

WAITS = "SELECT pid FROM pg_locks WHERE NOT granted UNION SELECT pid FROM system.fusion_lock_waits"
pool = concurrent.futures.ThreadPoolExecutor(8)


class Client(Session):
    def __init__(self, cluster, node):
        super().__init__(cluster, node, user="app")
        self.cluster, self.node, self.pid = cluster, node, self.connection.get_backend_pid()
        self("SET statement_timeout = '90s'")

    def value(self, query):
        return self(query)[0][0]

    def waits_in(self, query):
        """Starts the query, and gives its future outcome once it waits for a lock."""
        outcome = pool.submit(self.outcome, query)
        wait_for(lambda: outcome.done() or (self.pid,) in self.cluster.sql(WAITS, node=self.node), f"{query} waits")
        assert not outcome.done(), (query, outcome.result())
        return outcome

    def hears(self, count):
        heard = self.connection.notifies
        wait_for(lambda: self("SELECT 1") and len(heard) >= count, f"{count} notifications")
        self.connection.notifies = []
        return [(notification.pid, notification.payload) for notification in heard]


def three_instances(test):
    cluster = test.cluster(Instances, settings={
        "default_table_access_method": "fusion", "autovacuum": "off", "hot_standby_feedback": "on",
        "max_prepared_transactions": 2, "pgquorum.fusion_heartbeat_timeout": "60s"})
    cluster.sql("CREATE ROLE app LOGIN; GRANT CREATE ON SCHEMA public TO app; CREATE SEQUENCE secret; CREATE TABLE closed ()")
    return cluster


@contextlib.contextmanager
def clients(cluster, *places):
    """Place 0 is the primary."""
    cluster.await_instances()
    nodes = [cluster.await_primary(), *cluster.standbys()]
    made = [Client(cluster, nodes[place]) for place in places]
    yield made
    for client in made:
        client.connection.close()


@contextlib.contextmanager
def silenced(cluster, node):
    """Commits and setval() wait for this instance."""
    cluster.signal_processes(node, "pgquorum fusion service", signal.SIGSTOP)
    try:
        yield
    finally:
        cluster.signal_processes(node, "pgquorum fusion service", signal.SIGCONT)
