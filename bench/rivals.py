"""Servers with changes that flow from node1 to the others, by pgquorum, by pglogical and by the server's own logical
replication: the same tables, settings and load, and how much each of their processes has used."""
import os
import re
import shutil
import signal
import subprocess

import cost
from pgquorum_tap.cluster import bindir, run
from pgquorum_tap.sites import GROUP, Sites
from pgquorum_tap.waiting import wait_for

SETTINGS = {"wal_sender_timeout": "0", "autovacuum": "off", "max_wal_size": "4GB", "checkpoint_timeout": "30min",
            "shared_buffers": "256MB", "max_parallel_workers_per_gather": "0",
            "output_plugin_libraries": "pgoutput, pglogical_output, pgquorum_replication"}
ROWS = 20_000  # of items, at the beginning
BODY = "md5(random()::text) || md5(random()::text)"
ITEM = "id bigint PRIMARY KEY, body text, n bigint NOT NULL DEFAULT 0"
TABLES = {"items": ITEM,
          "twin": ITEM,  # of "alone", which is not replicated: no other measure makes it grow
          "ticks": "id bigint PRIMARY KEY, sent timestamptz NOT NULL DEFAULT clock_timestamp()",
          "mark": "id bigint PRIMARY KEY"}
# Fires for applied rows as well, in the transaction that applies them.
WITNESS = """
CREATE UNLOGGED TABLE seen (id bigint, lag_ms float8);
CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS
  'BEGIN INSERT INTO public.seen VALUES (NEW.id, 1000 * extract(epoch FROM clock_timestamp() - NEW.sent)); RETURN NULL; END';
CREATE TRIGGER note AFTER INSERT ON ticks FOR EACH ROW EXECUTE FUNCTION note();
ALTER TABLE ticks ENABLE ALWAYS TRIGGER note;
"""


class Pair(Sites):
    """`receiving`, `sending`: titles of the processes at node2 and node1 that replication consists of. `doors`: each server
    is reached through its door, and changes flow in both directions."""

    title = ""
    receiving = ()
    sending = ("walsender",)
    size_of_group = 2
    doors_between = False

    def __init__(self):
        super().__init__(nodes=self.size_of_group, settings={
            **SETTINGS, "shared_preload_libraries": "" if self.extension == "plpgsql" else self.extension})
        self._marks = 0

    def up(self):
        super().up()
        for node in self.names():
            for table, columns in TABLES.items():
                self.at(node, f"CREATE TABLE {table} ({columns})")
            self.at(node, f"CREATE TABLE alone (LIKE items INCLUDING ALL); INSERT INTO alone SELECT i, {BODY}"
                          f" FROM generate_series(1, {ROWS}) i")
        self.at("node1", "CREATE SEQUENCE ids")
        self.connect_them()
        self.at("node2", WITNESS)
        for table in ("items", "twin"):
            self.at("node1", f"INSERT INTO {table} SELECT i, {BODY} FROM generate_series(1, {ROWS}) i")
        self.await_applied()
        return self

    def connect_them(self):
        raise NotImplementedError

    def place(self, name):
        """Where the others find a server."""
        node = self.nodes[name]
        return self.address(name) if self.doors_between else f"host={node.host} port={node.port} user=postgres dbname=postgres"

    def processes(self, node, titles):
        return [pid for title in titles for pid in self.server_processes(node, title)]

    def seconds(self):
        """(receiving, sending): time on processors so far."""
        return tuple(sum(map(cost.own_seconds, self.processes(node, titles)))
                     for node, titles in (("node2", self.receiving), ("node1", self.sending)))

    def hold(self, held=True):
        """Stops whoever applies at node2, or lets it go on: what is written meanwhile waits."""
        for pid in self.processes("node2", self.receiving):
            os.kill(pid, signal.SIGSTOP if held else signal.SIGCONT)

    def await_applied(self, writer="node1"):
        """Until a row that is written now has been applied by the others, and so everything before it."""
        self._marks += 1
        mark = self._marks
        self.at(writer, f"INSERT INTO mark VALUES ({mark})")
        for node in self.names():
            self.at(node, "SET statement_timeout = '2min'; DO $$ BEGIN WHILE NOT EXISTS (SELECT FROM mark WHERE id = "
                          f"{mark}) LOOP PERFORM pg_sleep(0.001); END LOOP; END $$")

    def reconnect(self):
        """After a cut, for whoever does not try again soon."""

    def wire_bytes(self):
        """Sent so far by the sending processes, as the kernel counts."""
        pids = {str(pid) for pid in self.processes("node1", self.sending)}
        sockets = run("ss", "-HtinpO", "state", "established", f"( sport = :{self.nodes['node1'].port} )").stdout
        return sum(int(sent) for pid, sent in re.findall(r"pid=(\d+).*bytes_sent:(\d+)", sockets) if pid in pids)

    def start_pgbench(self, script, *words, options="-c synchronous_commit=off", node="node1"):
        """The process that runs the statements as a pgbench script."""
        path = self.directory / f"{node}.sql"
        path.write_text(script + ";\n")
        there = self.nodes[node]
        command = (bindir() / "pgbench", "-n", "-M", "prepared", "-f", path, "-h", there.host, "-p", there.port,
                   "-U", self.account, *words, "postgres")
        return subprocess.Popen(map(str, command), stdout=subprocess.PIPE, text=True, env={**os.environ, "PGOPTIONS": options})

    def pgbench(self, *words, **options):
        """To its end; transactions a second."""
        process = self.start_pgbench(*words, **options)
        said = process.communicate(timeout=600)[0]
        assert process.returncode == 0, said
        return float(re.search(r"tps = ([0-9.]+)", said)[1])


class Quorum(Pair):
    title = "pgquorum"
    receiving = ("pgquorum replication from",)
    sending = ("pgquorum replication decoder", " CALL")
    way = ""

    def connect_them(self):
        self.group(doors=self.doors_between)
        for table in TABLES:
            self.at("node1", f"SELECT system.add_replicated_table('{GROUP}', '{table}'{self.way})")


class MergedColumns(Quorum):
    """With metadata beside each row."""

    title = "pgquorum, column_level"
    way = ", column_level => true"


class SeveralAppliers(Quorum):
    """Four processes apply what comes from the other server."""

    title = "pgquorum, 4 appliers"
    receiving = ("pgquorum replication from", "pgquorum replication applier")

    def __init__(self):
        super().__init__()
        self._settings["pgquorum.replication_appliers"] = 4


class ThreeSites(Quorum):
    title = "pgquorum, 2 peers"
    sending = (" CALL",)  # those alone; the decoder works once for all peers
    size_of_group = 3


class CutQuorum(Quorum):
    doors_between = True


class Logical(Pair):
    title = "logical replication"
    extension = "plpgsql"
    receiving = ("logical replication worker",)

    def connect_them(self):
        self.at("node1", "CREATE PUBLICATION p FOR ALL TABLES")
        self.at("node2", f"CREATE SUBSCRIPTION s CONNECTION '{self.place('node1')}' PUBLICATION p WITH (copy_data = false)")

    def wait_for_it(self, wanted):
        """Whether commits at node1 wait until node2 has applied them durably."""
        self.at("node2", f"ALTER SUBSCRIPTION s SET (synchronous_commit = '{'on' if wanted else 'off'}')")
        self.await_applied()
        self.at("node1", f"ALTER SYSTEM SET synchronous_standby_names = '{'s' if wanted else ''}'")
        self.at("node1", "SELECT pg_reload_conf()")
        state = "sync" if wanted else "async"
        wait_for(lambda: self.value("SELECT sync_state FROM pg_stat_replication", node="node1") == state, f"it is {state}")


class Pglogical(Pair):
    title = "pglogical"
    extension = "pglogical"
    receiving = ("pglogical apply",)

    def __init__(self):
        super().__init__()
        self._settings["pglogical.conflict_resolution"] = "last_update_wins"

    def connect_them(self):
        for name in self.names():
            self.at(name, f"SELECT pglogical.create_node('{name}', '{self.place(name)}')")
            for table in TABLES:
                self.at(name, f"SELECT pglogical.replication_set_add_table('default', '{table}')")
        self._subscribe("node2", "node1")
        if self.doors_between:
            self._subscribe("node1", "node2")

    def _subscribe(self, node, provider):
        self.at(node, f"SELECT pglogical.create_subscription('from_{provider}', '{self.place(provider)}',"
                      " synchronize_structure := false, synchronize_data := false, forward_origins := '{}')")
        wait_for(lambda: self.value("SELECT status FROM pglogical.show_subscription_status()", node=node) == "replicating",
                 "pglogical replicates")


class CutPglogical(Pglogical):
    doors_between = True

    def reconnect(self):
        """By itself it does so after minutes only."""
        for node, provider in (("node1", "node2"), ("node2", "node1")):
            for verb in ("disable", "enable"):
                self.at(node, f"SELECT pglogical.alter_subscription_{verb}('from_{provider}', immediate := true)")


class Rivals:
    """Those that were asked for are up, until all go down."""

    def __init__(self):
        self._up = {}

    def __getitem__(self, kind):
        if kind not in self._up:
            self._up[kind] = kind()
            self._up[kind].up()
        return self._up[kind]

    def down(self):
        for pair in self._up.values():
            if pair.nodes and isinstance(pair, Pair):
                pair.hold(False)
            pair.down()


def install_pglogical(pg_config):
    """Into the copy of the server that benchmarks run."""
    for option, place in (("--pkglibdir", "PGQUORUM_PKGLIBDIR"), ("--sharedir", "PGQUORUM_SHAREDIR")):
        source = run(pg_config, option).stdout.strip()
        folder = "" if option == "--pkglibdir" else "extension"
        for name in os.listdir(os.path.join(source, folder)):
            if name.startswith("pglogical"):
                shutil.copy(os.path.join(source, folder, name), os.path.join(os.environ[place], folder, name))
