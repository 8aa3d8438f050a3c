"""One server with fusion tables: its storage lies beside the data directory."""
import contextlib
import os
import signal

import psycopg2

from .stock import StockCluster
from .cluster import children
from .waiting import wait_for


def closed_to_older_releases(storage):
    """Whether a control sector has the version of the all-visible map."""
    controls = [path.read_bytes() for path in storage.glob("control-*")]
    return any(slots[at + 8] == 6 for slots in controls for at in (0, len(slots) // 2))


class FusionServer(StockCluster):
    """`settings` may be of the server or of pgquorum. Standbys get the same storage."""

    def __init__(self, nodes=1, settings=None, **arguments):
        settings = {"shared_preload_libraries": "pgquorum", "max_connections": 40} | (settings or {})
        super().__init__(nodes=nodes, settings=settings, **arguments)

    @property
    def storage(self):
        return self.directory / "storage"

    def _configure(self, node):
        self._run("mkdir", "-p", self.storage)
        self._settings["pgquorum.fusion_storage"] = self.storage
        super()._configure(node)

    def up(self):
        super().up()
        self.sql("CREATE EXTENSION pgquorum")
        return self

    def kill_all(self, before_start=lambda: None):
        """kill -9 of the postmaster and, at once, of everything that it started; the server then starts again."""
        postmaster = self.postmaster("node1")
        # Stopped first: a backend that sees the postmaster's end before its own would still abort its transaction.
        _signal([postmaster], signal.SIGSTOP)
        everybody = [*children(postmaster), postmaster]
        _signal(everybody, signal.SIGSTOP)
        _signal(everybody, signal.SIGKILL)
        wait_for(lambda: not any(os.path.exists(f"/proc/{pid}/exe") and _alive(pid) for pid in everybody), "all are gone")
        # A process that nobody has reaped yet still counts as a postmaster for the next one.
        (self.nodes["node1"].data / "postmaster.pid").unlink(missing_ok=True)
        before_start()
        self.start("node1")

    def crash(self, kill):
        """kill() ends one process of the server; returns when the postmaster has started all others anew."""
        checkpointer = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'"
        before = self.sql(checkpointer)
        kill()
        wait_for(lambda: self.sql(checkpointer) not in ([], before), "the server is back", errors=(psycopg2.Error,))


def connect_to(server, database, user=None):
    """A connection in autocommit mode to one of node1's databases."""
    node = server.nodes["node1"]
    connection = psycopg2.connect(host=node.host, port=node.port, dbname=database, user=user or server.account)
    connection.autocommit = True
    return connection


def await_truncation(server, *nodes):
    """Commits on each node until a freeze has passed all that was before. Needs a low pgquorum.fusion_freeze_age."""
    server.sql("CREATE TABLE IF NOT EXISTS burn (n int) USING fusion")
    for node in nodes:
        server.sql("DO $$BEGIN FOR i IN 1..2100 LOOP INSERT INTO burn VALUES (i); COMMIT; END LOOP; END$$", node=node)

    def holes():
        tables = [server.storage / f"segment-{note.name[-2:]:0>16}-0000" for note in server.storage.glob("truncated-0?")]
        return sum(table.stat().st_blocks * 512 < table.stat().st_size for table in tables)
    wait_for(lambda: holes() >= len(nodes), "the transaction tables have holes")


def _signal(pids, number):
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def _alive(pid):
    try:
        with open(f"/proc/{pid}/stat", encoding="utf-8") as stat:
            return stat.read().rsplit(")", 1)[1].split()[0] != "Z"
    except OSError:
        return False
