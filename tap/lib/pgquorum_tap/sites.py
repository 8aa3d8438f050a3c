"""Servers that are sites of a multi-master group: each is on its own, and others reach it through a door that can be
shut (a forwarder of connections), so that sites can be cut off without being root."""
import os
import pwd
import selectors
import socket
import threading

import psycopg2

from .cluster import Node, bindir, kill_and_await
from .ports import free_ports
from .stock import CONF, StockCluster
from .waiting import wait_for

GROUP = "g"
SETTINGS = {"shared_preload_libraries": "pgquorum", "wal_level": "logical", "track_commit_timestamp": "on",
            "max_worker_processes": 20, "pgquorum.replication_databases": "postgres", "fsync": "on",
            "wal_sender_timeout": "5s", "pgquorum.replication_tombstone_interval": 0}
if "PGQUORUM_APPLIERS" in os.environ:  # every test can run with several, see docs/internals/testing.md
    SETTINGS |= {"pgquorum.replication_appliers": os.environ["PGQUORUM_APPLIERS"], "max_worker_processes": 60}
# For a site that is a cluster.
CLUSTER_SETTINGS = {name: value for name, value in SETTINGS.items()
                    if name not in ("shared_preload_libraries", "fsync", "wal_sender_timeout")}


def _working_directories():
    """Of every process that may be asked."""
    for pid in filter(str.isdigit, os.listdir("/proc")):
        try:
            yield os.readlink(f"/proc/{pid}/cwd")
        except OSError:
            pass  # it has ended, or is somebody else's


class Door:
    """Forwards connections to `target` while it is open; shutting it resets those that go through it. It can hold the
    first message with a given text back, and whatever comes after it on that connection."""

    def __init__(self, port, target):
        self.port = port
        self._target = target
        self._open = True
        self._lock = threading.Lock()
        self._pairs = {}  # socket -> the one at the other end
        self._selector = selectors.DefaultSelector()
        self._listener = socket.create_server(("127.0.0.1", port))
        self._ended = False
        self._wanted = None  # text, whether it is an answer
        self._held = None  # socket, data
        self.holds = threading.Event()
        threading.Thread(target=self._run, daemon=True).start()

    def _run(self):
        self._selector.register(self._listener, selectors.EVENT_READ)
        while not self._ended:
            for key, _ in self._selector.select(0.1):
                with self._lock:
                    if key.fileobj is self._listener:
                        self._accept()
                    elif key.fileobj in self._pairs:
                        self._forward(key.fileobj)

    def _accept(self):
        client, _ = self._listener.accept()
        try:
            server = socket.create_connection(("127.0.0.1", self._target), 5) if self._open else None
        except OSError:
            server = None
        if server is None:
            client.close()
            return
        for one, other, answers in ((client, server, False), (server, client, True)):
            self._pairs[one] = other
            self._selector.register(one, selectors.EVENT_READ, answers)

    def _forward(self, one):
        try:
            data = one.recv(65536)
            if self._wanted and self._wanted[0] in data and self._wanted[1] == self._selector.get_key(one).data:
                self._held = one, data, self._wanted[1]
                self._wanted = None
                self._selector.unregister(one)
                self.holds.set()
                return
            if data:
                self._pairs[one].sendall(data)
                return
        except OSError:
            pass
        self._drop(one)

    def hold(self, text, answer=False):
        """From now on; `holds` is set when it has one."""
        with self._lock:
            self._wanted = text.encode(), answer

    def release(self):
        with self._lock:
            (one, data, answers), self._held = self._held, None
            self.holds.clear()
            if one in self._pairs:
                self._selector.register(one, selectors.EVENT_READ, answers)
                try:
                    self._pairs[one].sendall(data)
                except OSError:
                    self._drop(one)

    def _drop(self, one):
        for end in (one, self._pairs[one]):
            if not self._held or end is not self._held[0]:
                self._selector.unregister(end)
            del self._pairs[end]
            end.close()

    def shut(self):
        with self._lock:
            self._open = False
            while self._pairs:
                self._drop(next(iter(self._pairs)))

    def open(self):
        with self._lock:
            self._open = True

    def lead_to(self, port):
        """Another server has the address from now on."""
        with self._lock:
            self._target = port

    def close(self):
        self._ended = True
        self.shut()
        self._listener.close()


class Sites(StockCluster):
    """`nodes` servers node1 …, with the extension and no group. All of them are primaries."""

    extension = "pgquorum"  # benchmarks compare with others
    outside = frozenset()  # servers that have not joined yet, which names() leaves out

    def __init__(self, nodes=2, settings=None, **arguments):
        super().__init__(nodes=nodes, settings={**SETTINGS, **(settings or {})}, **arguments)
        self.doors = {}

    def up(self):
        port = self._port or free_ports(2 * self.size)
        self.account = "postgres"
        self.directory.mkdir(mode=0o755, exist_ok=True)
        if os.geteuid() == 0:
            os.chown(self.directory, pwd.getpwnam("postgres").pw_uid, -1)
        for i in range(1, self.size + 1):
            name = f"node{i}"
            home = self.directory / name
            node = Node(name, "127.0.0.1", port + i - 1, home / "data", None, home / "server.log", "")
            self.nodes[name] = node
            self._run("mkdir", "-p", home)
            self._initdb(node, "-U", "postgres", "--locale", "C.UTF-8")
            with open(node.data / "postgresql.conf", "a", encoding="utf-8") as conf:
                conf.write(CONF.format(port=node.port, name=name))
                conf.writelines(f"{key} = '{value}'\n" for key, value in self._settings.items())
            self.start(name)
            self.at(name, f"CREATE EXTENSION IF NOT EXISTS {self.extension}")
            self.doors[name] = Door(port + self.size + i - 1, node.port)
        return self

    def down(self):
        for door in self.doors.values():
            door.close()
        super().down()

    def secure(self):
        """Every server has a certificate, and speaks TLS with who asks for it."""
        for name, node in self.nodes.items():
            self._run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes",
                      "-days", "2", "-subj", "/CN=site", "-keyout", node.data / "server.key", "-out", node.data / "server.crt")
            self.at(name, "ALTER SYSTEM SET ssl = on")
            self.at(name, "SELECT pg_reload_conf()")
            self.await_value(name, "SHOW ssl", "on")

    def names(self):
        return [name for name in self.nodes if name != "standby" and name not in self.outside]

    def copy(self, source, prepare=lambda data: None):
        """The server "standby" follows `source`, a name or any Node, from now on."""
        first, port = self.nodes[source] if isinstance(source, str) else source, free_ports(1)
        home = self.directory / f"standby{len(list(self.directory.glob('standby*')))}"
        node = Node("standby", "127.0.0.1", port, home / "data", None, home / "server.log", "")
        self._run("mkdir", home)
        self._run(bindir() / "pg_basebackup", "-D", node.data, "-h", first.host, "-p", first.port, "-U", "postgres", "-R",
                  "-c", "fast", "-X", "stream", "--no-sync", "--no-password", "-d", "application_name=standby")
        with open(node.data / "postgresql.conf", "a", encoding="utf-8") as conf:
            conf.write(f"port = {node.port}\n")
        prepare(node.data)
        self.nodes["standby"] = node
        self.start("standby")

    def name_standby(self, name):
        """It has that name and its door from now on. Returns its address."""
        self.nodes[name] = self.nodes.pop("standby")
        if name not in self.doors:
            self.doors[name] = Door(free_ports(1), None)
        self.doors[name].lead_to(self.nodes[name].port)
        return self.address(name)

    def promote(self, parent, name):
        """The standby becomes a site under that name. Returns its number."""
        return self.value("SELECT system.promote_standby_to_site(%s, %s, %s)",
                          (GROUP, self.name_standby(name), self.address(parent)), parent)

    def at(self, node, query, parameters=None):
        """Rows of a statement at one site."""
        return self.sql(query, parameters, node)

    def lists_plugins(self):
        """Only later minor releases do."""
        return self.value("SELECT current_setting('output_plugin_libraries', true) IS NOT NULL", node="node1")

    def allow_plugin(self, prefix=""):
        """The statement, if any, by which SQL may decode a publication."""
        return f"{prefix} SET output_plugin_libraries = pgquorum_publication" if self.lists_plugins() else "SELECT"

    def notices(self, node, statement):
        """What is said of a statement that succeeds."""
        with self._executed(statement, None, node) as cursor:
            return "".join(cursor.connection.notices)

    def refused(self, node, query, state, text="", user=None):
        """Asserts that the statement fails with that SQLSTATE, and says so."""
        try:
            self.sql(query, node=node, user=user)
        except psycopg2.Error as error:
            assert error.pgcode == state and text in str(error), (query, error.pgcode, str(error))
            return
        raise AssertionError(f"not refused: {query}")

    def interrupt(self, node, what, sender):
        """Kills the worker that applies at `node`, or its postmaster, or ends the decoder or the sending session at the
        site `sender`."""
        applying = "SELECT min(pid) FROM pg_stat_activity WHERE backend_type = 'pgquorum replication'"
        if what == "worker":
            kill_and_await(wait_for(lambda: self.value(applying, node=node), "a worker applies"))
        elif what == "postmaster":
            kill_and_await(self.postmaster(node))
            wait_for(lambda: not self.server_is_alive(node), "its children are gone")
            self.start(node)
        else:
            slot = "pgquorum_decoder_" if what == "decoder" else r"pgquorum_\d"
            ended = f"SELECT bool_or(pg_terminate_backend(active_pid)) FROM pg_replication_slots WHERE slot_name ~ '^{slot}'"
            wait_for(lambda: self.value(ended, node=sender), f"a {what} works")

    def dies_at(self, victim, door, text, answer, work):
        """Runs work() while a site is killed and comes back: when another one sends a message with that text to `door`, or
        when the answer is on its way. Returns what work() did, None if it failed."""
        result = []

        def run():
            try:
                result.append(work())
            except psycopg2.Error:
                result.append(None)
        self.doors[door].hold(text, answer)
        worker = threading.Thread(target=run)
        worker.start()
        assert self.doors[door].holds.wait(30), f"nobody has sent {text} to {door}"
        self.interrupt(victim, "postmaster", None)
        self.doors[door].release()
        worker.join()
        return result[0]

    def address(self, node):
        """Where other sites find it: its door."""
        return f"host=127.0.0.1 port={self.doors[node].port} user=postgres dbname=postgres"

    def group(self, doors=True):
        """All of them in one group, connected to each other; without doors a joining site says only whom it joins."""
        first, *others = self.names()
        self.at(first, f"SELECT system.create_replication_group('{GROUP}', 'last_writer_wins')")
        there = f"host=127.0.0.1 port={self.nodes[first].port} user=postgres"
        for name in others:
            place = f"'{self.address(first)}', '{self.address(name)}'" if doors else f"'{there}'"
            self.at(name, f"SELECT system.join_replication_group('{GROUP}', {place})")
        wait_for(lambda: all(self.streaming(name) for name in self.names()), "all sites stream from all others")
        return self

    def streaming(self, node):
        states = self.at(node, "SELECT state FROM system.replication_peers")
        return len(states) == len(self.names()) - 1 and all(state == "streaming" for (state,) in states)

    def replicate(self, definition, table, at=None):
        """Creates a table everywhere and adds it to the group."""
        for name in self.names():
            self.at(name, definition)
        self.at(at or self.names()[0], f"SELECT system.add_replicated_table('{GROUP}', '{table}')")

    def witness(self, node, event, column, first=""):
        """Writes down the `column` of each applied change in the table `witness`, in the transaction that applies it.
        `event` is the trigger's ("UPDATE ON t"), `first` PL/pgSQL that runs before."""
        table = event.split()[-1]
        self.at(node, f"""
            CREATE TABLE witness ({column} bigint);
            CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS
              'BEGIN {first} INSERT INTO public.witness VALUES (NEW.{column}::bigint); RETURN NULL; END';
            CREATE TRIGGER note AFTER {event} FOR EACH ROW EXECUTE FUNCTION note();
            ALTER TABLE {table} ENABLE ALWAYS TRIGGER note;
        """)

    def forget_times(self, node):
        """Of all commits so far, as a server does of frozen rows: a start without them removes all that there are."""
        for value in ("off", "on"):
            self.at(node, f"ALTER SYSTEM SET track_commit_timestamp = {value}")
            self.stop(node)
            self.start(node)

    def cut(self):
        """No site reaches another."""
        for door in self.doors.values():
            door.shut()

    def heal(self):
        for door in self.doors.values():
            door.open()

    def contents(self, node, table):
        return self.sql(f"SELECT t::text FROM {table} t ORDER BY 1", node=node, user=self.account)

    def await_value(self, node, query, value, timeout=60):
        """The row itself may still have to come."""
        wait_for(lambda: self.value(query, node=node) == value, f"{node}: {query} is {value}", timeout, IndexError)

    def server_is_alive(self, node):
        """Some process of it still holds its socket or its shared memory."""
        return any(str(self.nodes[node].data) in path for path in _working_directories())

    def settle(self, *tables, timeout=60):
        """Everything that was committed anywhere has been applied everywhere; the tables are then compared."""
        # Not the flush position: a commit with synchronous_commit = off can lie behind it.
        ends = {name: self.value("SELECT pgquorum_internal.wal_barrier()::text", node=name) for name in self.names()}

        def acknowledged(name):
            return self.value("SELECT bool_and(acknowledged_lsn >= %s::pg_lsn IS TRUE) FROM system.replication_peers",
                              (ends[name],), node=name)
        wait_for(lambda: all(acknowledged(name) for name in self.names()), "all changes are acknowledged", timeout)
        for table in tables:
            rows = {name: set(self.contents(name, table)) for name in self.names()}
            everywhere = set.intersection(*rows.values())
            differ = {name: sorted(row[0][:60] for row in own - everywhere) for name, own in rows.items()}
            assert not any(differ.values()), f"{table} differs: {differ}"
