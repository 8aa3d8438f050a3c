"""One server's places and ports, for tests of `node init` and `cluster join` on installations of any shape."""
import os
import pathlib
import pwd
import subprocess
import sys
import tempfile

import psycopg2

from . import scratch
from .cluster import bindir, is_debians_server, pgquorum, run
from .ports import free_ports
from .tap import Unfit
from .waiting import wait_for

ROOT = os.geteuid() == 0
ACCOUNT = "postgres" if ROOT else pwd.getpwuid(os.geteuid()).pw_name
AS_ACCOUNT = ("setpriv", "--reuid", ACCOUNT, "--regid", ACCOUNT, "--init-groups") if ROOT else ()
PRIVATE_MOUNTS = "PGQUORUM_TAP_PRIVATE_MOUNTS"


def as_account(*words, **options):
    return run(*AS_ACCOUNT, *words, cwd="/", **options)


def append(path, text):
    """Creates the file and its directory for the server's account if they are missing."""
    as_account("mkdir", "-p", path.parent)
    as_account("tee", "-a", path, input=text)


def snapshot(directory):
    """What a test compares to see that nothing has changed."""
    return {path: path.is_file() and (path.stat().st_size, path.stat().st_mtime_ns) for path in directory.rglob("*")}


def require_debians_server():
    if not is_debians_server():
        raise Unfit("it is not Debian's PostgreSQL 15")


def enter_private_mounts():
    """As root, starts this program again in a mount namespace of its own, with an empty /etc/postgresql."""
    if ROOT and PRIVATE_MOUNTS not in os.environ:
        os.environ[PRIVATE_MOUNTS] = "1"
        os.execvp("unshare", ["unshare", "--mount", "--propagation", "private", sys.executable, *sys.argv])
    if ROOT:
        run("mount", "-t", "tmpfs", "-o", "mode=0755", "tmpfs", "/etc/postgresql")


class Machine:
    def __init__(self, test, name="node1"):
        self.name = name
        self.home = pathlib.Path(tempfile.mkdtemp(prefix=scratch.path("").name, dir=scratch.ROOT))
        self.home.chmod(0o755)
        test.on_end(run, "rm", "-rf", self.home)
        run("chown", ACCOUNT, self.home)
        self.data = self.config = self.home / "data"
        self.port = free_ports(2)
        test.on_end(lambda: self.pg_ctl("stop", "-m", "immediate", check=False))

    @property
    def state(self):
        return pathlib.Path(f"{self.data}.pgquorum")

    def pg_ctl(self, *words, check=True):
        return as_account(bindir() / "pg_ctl", "-s", "-w", "-D", self.config, "-l", self.home / "log", *words, check=check)

    def _place(self):
        append(self.data / "postgresql.conf", f"port = {self.port}\nunix_socket_directories = '{self.home}'\n")

    def initdb(self):
        """An ordinary server, stopped."""
        as_account(bindir() / "initdb", "-D", self.data, "-k", "-N", "-A", "trust", "-E", "UTF8", "-U", ACCOUNT)
        append(self.data / "postgresql.conf", "shared_buffers = 16MB\n")
        self._place()
        return self

    def follow(self, primary, *more):
        """An ordinary standby, running."""
        as_account(bindir() / "pg_basebackup", "-D", self.data, "-h", primary.home, "-p", primary.port, "-R", "-N", "-c", "fast",
                   *more)
        self._place()
        self.pg_ctl("start")
        return self

    def options(self):
        return ["--node-id", self.name, "--data", self.data, "--listen", f"127.0.0.1:{self.port}",
                "--raft", f"127.0.0.1:{self.port + 1}", "--socket-directory", self.home]

    def init(self, *more, check=True):
        return pgquorum("node", "init", "--cluster", "prod", *self.options(), *more, check=check)

    def spawn(self, *words):
        """The command line, running."""
        return subprocess.Popen([str(word) for word in (bindir() / "pgquorum", *words, *self.options())],
                                stdin=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)

    def token(self):
        return pgquorum("cluster", "token", "--data", self.data).stdout.strip()

    def join(self, member, *more, token=None, port=None, check=True):
        return pgquorum("cluster", "join", "--token", token or member.token(), "--cluster-address",
                        f"127.0.0.1:{port or member.port + 1}", *self.options(), *more, check=check)

    def start(self, healthy=1):
        """As a member; returns when it sees so many healthy nodes."""
        pgquorum("node", "start", "--data", self.data)
        self.await_healthy(healthy)

    def await_healthy(self, count):
        self.await_value("SELECT count(*) FROM system.cluster_health WHERE status = 'healthy'", count)

    def sql(self, *statements, database="postgres"):
        """The rows of the last statement."""
        return as_account(bindir() / "psql", "-XAtq", "-v", "ON_ERROR_STOP=1", "-h", self.home, "-p", self.port, "-d", database,
                          *(word for statement in statements for word in ("-c", statement))).stdout.strip()

    def await_value(self, query, value):
        wait_for(lambda: self.sql(query) == str(value), f"{query} is {value} on {self.name}", 90, (AssertionError,))

    def admits(self, user):
        try:
            psycopg2.connect(host="127.0.0.1", port=self.port, user=user, dbname="postgres", connect_timeout=10).close()
        except psycopg2.OperationalError:
            return False
        return True
