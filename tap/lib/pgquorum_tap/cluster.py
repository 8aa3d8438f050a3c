"""A sandbox cluster under test: the pgquorum command does the work, this class asks it to and looks."""
import collections
import concurrent.futures
import contextlib
import itertools
import json
import os
import pathlib
import random
import re
import shutil
import signal
import subprocess

import psycopg2

from . import established, logins, scratch
from .ports import free_ports
from .waiting import TimedOut, wait_for

Node = collections.namedtuple("Node", "id host port data state log namespace http_port router_port router_read_port",
                              defaults=(None, None, None))

_numbers = itertools.count(1)

NOT_YET = (psycopg2.OperationalError, psycopg2.errors.UndefinedTable, psycopg2.InterfaceError)


class CommandFailed(AssertionError):
    """A command of the test ended with an exit code that it should not have."""


def bindir():
    """Programs of the temporary installation (scripts/temp-install)."""
    return pathlib.Path(os.environ["PGQUORUM_BINDIR"])


def major_version():
    """Of the PostgreSQL that is tested."""
    return int(run(bindir() / "postgres", "--version").stdout.split()[2][:2])


def is_debians_server():
    return bindir().match("usr/lib/postgresql/15/bin")


def kill_and_await(*pids):
    """kill -9; returns when they are reaped. Until then a postmaster takes connections, as if it had recovered already."""
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):  # the first death makes the postmaster end the others
            os.kill(pid, signal.SIGKILL)
    wait_for(lambda: not any(os.path.exists(f"/proc/{pid}") for pid in pids), "the killed processes are gone")


def run(*words, check=True, timeout=180, **options):
    """Runs a program; returns its CompletedProcess with text output."""
    if "input" not in options:
        options["stdin"] = subprocess.DEVNULL
    done = subprocess.run([str(word) for word in words], capture_output=True, text=True, timeout=timeout, check=False,
                          **options)
    if check and done.returncode != 0:
        raise CommandFailed(f"{' '.join(map(str, words))}: exit code {done.returncode}\n{done.stdout}{done.stderr}")
    return done


def pgquorum(*words, **options):
    """The command line program."""
    return run(bindir() / "pgquorum", *words, **options)


def children(pid):
    """{process id: command line} of a process's children."""
    with open(f"/proc/{pid}/task/{pid}/children", encoding="ascii") as listed:
        pids = [int(child) for child in listed.read().split()]
    found = {}
    for child in pids:
        try:
            with open(f"/proc/{child}/cmdline", encoding="utf-8", errors="replace") as command:
                found[child] = command.read().rstrip("\0 ")
        except OSError:
            pass  # it has ended
    return found


def is_stopped(pid):
    """By a signal, or for good."""
    try:
        return pathlib.Path(f"/proc/{pid}/stat").read_text(errors="replace").rpartition(") ")[2][0] in "TZ"
    except OSError:
        return True


class Cluster:
    """`nodes` members. With a Network each lives in its own namespace. `supervise` restarts a dead server after
    100 ms. `settings` go to postgresql.conf of all nodes. `witness`: the last node is one. `fusion`: all data nodes
    read and write fusion tables."""

    routers = False  # their control connections would be in the way of tests that count sessions
    more_options = ()  # of sandbox up
    fresh = True  # else its servers are established ones; Test.cluster() decides
    owner_role = None  # the plain role that an established server has

    def __init__(self, nodes=3, network=None, supervise=False, settings=None, directory=None, port=None, timeout=120,
                 witness=False, fusion=False, standby_of=None):
        self.name = f"cluster{next(_numbers)}"
        self.directory = pathlib.Path(directory or scratch.path(self.name))
        self.network = network
        self.size = nodes
        self._port = port
        self._supervise = supervise
        self._settings = settings or {}
        self._timeout = timeout
        self._fusion = fusion
        self._standby_of = standby_of
        self.nodes = {}
        self.witnesses = {f"node{nodes}"} if witness else set()
        self.account = None

    # ---- life --------------------------------------------------------------------------------------------------

    def _establish(self, data):
        """Unless the servers are to be fresh, puts an established one there. Returns whether it did."""
        if not self.fresh:
            established.copy_to(data)
            self.owner_role = established.OWNER
        return not self.fresh

    def up(self):
        if self._standby_of:
            self.owner_role = self._standby_of.owner_role
        else:
            self._establish(self.directory / "node1" / "data")
        port = self._port or free_ports((5 if self.routers else 3) * self.size)
        words = ["sandbox", "up", "--dir", self.directory, "--nodes", self.size, "--port", port,
                 "--timeout", self._timeout]
        if self.network:
            words += ["--hosts", ",".join(self.network.addresses), "--namespaces", ",".join(self.network.namespaces)]
        if self._supervise:
            words.append("--supervise")
        if self.witnesses:
            words.append("--witness")
        if self._fusion:
            words.append("--fusion")
        if self._standby_of:
            words += ["--standby-of", self._standby_of.directory]
        words += self.more_options
        has_routers = (bindir() / "pgquorum-router").exists()  # release 0.1.0 refuses their settings
        unrouted = {"pgquorum.router_port": 0, "pgquorum.router_read_port": 0} if has_routers and not self.routers else {}
        for name, value in {**unrouted, **self._settings}.items():
            words += ["--set", f"{name}={value}"]
        pgquorum(*words, timeout=self._timeout + 60)
        self.attach()
        if self.size > 1 and not self._standby_of:  # a standby is healthy a moment before commits count on it
            wait_for(lambda: self.value("SELECT count(*) FROM system.cluster_members WHERE data_voter") == len(self.data_nodes()),
                     "every data node is a voter", errors=NOT_YET)
        return self

    def attach(self):
        """Reads the description of a sandbox that exists."""
        document = json.loads((self.directory / "sandbox.json").read_text())
        self.account = document["account"]
        self.nodes = {n["id"]: Node(n["id"], n["host"], n["port"], pathlib.Path(n["data"]), pathlib.Path(n["state"]),
                                    pathlib.Path(n["log"]), n["namespace"], n.get("http_port"), n.get("router_port"),
                                    n.get("router_read_port"))
                      for n in document["nodes"]}
        return self

    def down(self):
        if (self.directory / "sandbox.json").exists():
            pgquorum("sandbox", "down", "--dir", self.directory)
        elif self.directory.exists():
            shutil.rmtree(self.directory, ignore_errors=True)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.down()

    # ---- connections -------------------------------------------------------------------------------------------

    def url(self, target="read-write", shuffle=False, user=None):
        """The ordinary multi-host string of an application; without `user`, the superuser's."""
        nodes = [n for n in self.nodes.values() if n.id not in self.witnesses]
        if shuffle:
            random.shuffle(nodes)
        hosts = ",".join(f"{n.host}:{n.port}" for n in nodes)
        return f"postgresql://{user or self.account}@{hosts}/postgres?target_session_attrs={target}&connect_timeout=2"

    def node_url(self, node, user=None):
        n = self.nodes[node]
        return f"postgresql://{user or self.account}@{n.host}:{n.port}/postgres?connect_timeout=2"

    def _owner_at(self, node):
        return None if node in self.witnesses else self.owner_role

    def connect(self, node=None, **options):
        """As the owner of database postgres; elsewhere as the superuser."""
        if "dbname" not in options:
            options.setdefault("user", self._owner_at(node))
        connection = psycopg2.connect(self.node_url(node), **options) if node else self._connect_to_primary(options)
        connection.autocommit = True
        return connection

    def admin(self, node=None, **options):
        """A superuser's connection."""
        return self.connect(node, user=self.account, **options)

    def _connect_to_primary(self, options):
        """libpq does not go on to the next host when one ends during the login, as a former primary does for its rewind."""
        for _ in self.nodes:
            try:
                return psycopg2.connect(self.url(), **options)
            except psycopg2.OperationalError as error:
                if not re.search("closed the connection|closed unexpectedly|SSL SYSCALL|terminating connection", str(error)):
                    raise
        return psycopg2.connect(self.url(), **options)

    @contextlib.contextmanager
    def _executed(self, query, parameters, node, user=None):
        """The cursor of a query that has run in a session of its own. Without `user`, logins.py decides whose."""
        owner = None if user else self._owner_at(node)
        user, query = logins.assign(query, owner, self.account) if owner else (user or self.account, query)
        connection = self.connect(node, user=user, sslmode="allow")  # the TLS handshake would cost more than most queries
        with contextlib.closing(connection), connection.cursor() as cursor:
            cursor.execute(query, parameters)
            yield cursor

    def sql(self, query, parameters=None, node=None, user=None):
        """Rows of a query on a node, or on the primary."""
        with self._executed(query, parameters, node, user) as cursor:
            return cursor.fetchall() if cursor.description else None

    def value(self, query, parameters=None, node=None):
        return self.sql(query, parameters, node)[0][0]

    def members(self):
        """Nodes that belong to the cluster now."""
        return list(self.nodes)

    def data_nodes(self):
        """Members that hold the data: all but the witnesses."""
        return [node for node in self.members() if node not in self.witnesses]

    # ---- what it looks like --------------------------------------------------------------------------------------

    def primary(self):
        """Node id of the server that takes writes now, or None."""
        try:
            connection = self.admin(sslmode="allow")
        except psycopg2.OperationalError:
            return None
        try:
            port, host = connection.info.port, connection.info.host
        finally:
            connection.close()
        return next(n.id for n in self.nodes.values() if (n.host, n.port) == (host, port))

    def await_primary(self, other_than=None, timeout=60):
        def found():
            primary = self.primary()
            return primary if primary != other_than else None
        return wait_for(found, f"a primary other than {other_than}", timeout)

    def health(self, node):
        """{node id: (role, status)} as `node` sees it."""
        rows = self.sql("SELECT node_id, role, status FROM system.cluster_health", node=node)
        return {name: (role, status) for name, role, status in rows}

    def await_healthy(self, timeout=90, seen_from=None):
        """Until the node (default: all, each for itself) says that every node is healthy, with one primary."""
        def healthy():
            for node in [seen_from] if seen_from else self.members():
                health = self.health(node)
                if set(health) != set(self.members()) or any(status != "healthy" for _, status in health.values()):
                    return None
                if [role for role, _ in health.values()].count("primary") != 1:
                    return None
            return True
        try:
            wait_for(healthy, "every node is healthy", timeout, NOT_YET)
        except TimedOut as late:
            raise TimedOut(f"{late}\n{self.complaints()}") from late

    def complaints(self):
        """What each node says about each, for people."""
        lines = []
        for node in self.members():
            try:
                rows = self.sql("SELECT node_id, role, status, reason FROM system.cluster_health", node=node)
                lines += [f"{node} sees " + " ".join(str(word) for word in row) for row in rows]
            except psycopg2.Error as error:
                lines.append(f"{node} answers {str(error).strip().splitlines()[0]}")
        return "\n".join(lines)

    def standbys(self):
        primary = self.await_primary()
        return [node for node in self.data_nodes() if node != primary]

    def await_caught_up(self, timeout=60):
        """Until every node has replayed what the primary has written by now."""
        lsn = self.value("SELECT pg_current_wal_lsn()")
        for node in self.data_nodes():
            wait_for(lambda n=node: self.value(
                "SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() >= %s::pg_lsn ELSE true END",
                (lsn,), n), f"{node} has replayed {lsn}", timeout, NOT_YET)

    def status(self):
        return json.loads(pgquorum("sandbox", "status", "--json", "--dir", self.directory, check=False).stdout)

    def runs(self, node):
        """It has processes, whatever they do."""
        return next(n["processes"] for n in self.status()["nodes"] if n["node_id"] == node) != "stopped"

    # ---- faults ------------------------------------------------------------------------------------------------

    def _verb(self, verb, node, *words):
        pgquorum("sandbox", verb, "--dir", self.directory, node, *words)

    def kill(self, node):
        self._verb("kill", node)

    def kill_postmaster(self, node):
        self._verb("kill", node, "--postmaster")

    def pause(self, node):
        self._verb("pause", node)

    def resume(self, node):
        self._verb("resume", node)

    def start(self, node):
        self._verb("start", node)

    def stop(self, node, mode="fast"):
        self._verb("stop", node, "--mode", mode)

    def postmaster(self, node):
        """Process id of the node's postmaster."""
        return int((self.nodes[node].data / "postmaster.pid").read_text().split()[0])

    def kill_backend(self, node):
        """kill -9 of a client backend that was made for it."""
        connection = self.admin(node)
        kill_and_await(connection.info.backend_pid)
        connection.close()

    def server_processes(self, node, title):
        """Process ids of the server's own processes whose title contains the text."""
        return [pid for pid, words in children(self.postmaster(node)).items() if title in words]

    def signal_processes(self, node, title, number):
        """Signals them, at least one."""
        found = self.server_processes(node, title)
        assert found, f"no process of {node} is a {title}"
        if number == signal.SIGKILL:
            kill_and_await(*found)
        else:
            for pid in found:
                with contextlib.suppress(ProcessLookupError):  # a member's login lasts a moment
                    os.kill(pid, number)
        return found

    def freeze(self, node, title):
        """Stops the processes with this title while they sleep, and returns their process ids. One that was stopped at work
        could hold a lock that sessions or the consensus worker need, and so hang the test or cause a failover."""
        asleep = ("SELECT count(*) FROM pg_stat_activity WHERE pid = ANY (%s) AND "
                  "(wait_event_type IN ('Activity', 'Client', 'Extension') OR "
                  "wait_event IN ('CheckpointWriteDelay', 'RecoveryRetrieveRetryInterval'))")

        def frozen_asleep():
            # Such a lock stops logins and queries too: so the session is there before, and gets only a moment.
            with contextlib.closing(self.admin(node)) as session, concurrent.futures.ThreadPoolExecutor(1) as pool:
                cursor = session.cursor()
                cursor.execute(asleep, ([0],))
                pids = self.signal_processes(node, title, signal.SIGSTOP)
                wait_for(lambda: all(map(is_stopped, pids)), f"each {title} stops")
                with contextlib.suppress(TimeoutError, psycopg2.OperationalError):
                    pool.submit(cursor.execute, asleep, (pids,)).result(timeout=0.1)
                    if cursor.fetchone() == (len(pids),):
                        return pids
                self.signal_processes(node, title, signal.SIGCONT)
            return None
        return wait_for(frozen_asleep, f"each {title} of {node} is frozen in its sleep", 60, (psycopg2.OperationalError,))

    def freeze_walsenders(self, node, title="walsender"):
        return self.freeze(node, title)

    def write_without_standbys(self, node, statement):
        """A statement that is committed on this node alone: its walsenders are frozen before, so that nobody receives
        it, and stay so. What follows is the node's death."""
        self.freeze_walsenders(node)
        self.sql(f"SET synchronous_commit = local; {statement}", node=node)

    # ---- logs --------------------------------------------------------------------------------------------------

    def log_size(self, node):
        """Where the node's log ends now: for log_since() and await_log()."""
        log = self.nodes[node].log
        return log.stat().st_size if log.exists() else 0

    def log_since(self, node, size=0):
        with open(self.nodes[node].log, "rb") as log:
            log.seek(size)
            return log.read().decode(errors="replace")

    def await_log(self, node, text, since=0, timeout=60):
        """Until the node's log says so after `since` (log_size)."""
        wait_for(lambda: text in self.log_since(node, since), f"the log of {node} says \"{text}\"", timeout)

    def log_tails(self, lines=40):
        tails = {}
        for node in self.nodes or ["node1"]:
            path = self.directory / node / "server.log"
            if path.exists():
                tails[node] = "\n".join(path.read_text(errors="replace").splitlines()[-lines:])
        return tails

    def save_logs(self, target):
        for path in self.directory.glob("node*/*.log"):
            (target / path.parent.name).mkdir(parents=True, exist_ok=True)
            shutil.copy(path, target / path.parent.name)
