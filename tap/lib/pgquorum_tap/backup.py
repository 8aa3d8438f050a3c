"""A cluster with a backup repository, and servers that are restored from it."""
import contextlib
import itertools
import json
import shutil

import psycopg2

from .archive import as_server, await_progress
from .by_hand import ByHand
from .cluster import NOT_YET, Cluster, bindir, major_version, pgquorum, run
from .ports import free_ports
from .tap import Unfit
from .waiting import wait_for

_numbers = itertools.count(1)


def own(path, account):
    shutil.chown(path, account)
    return path


def write_secrets(directory, account, **secrets):
    """Keywords are file names, with underscores for hyphens."""
    directory.mkdir(mode=0o700, exist_ok=True)
    own(directory, account)
    for name, text in secrets.items():
        file = directory / name.replace("_", "-")
        file.write_bytes(text.encode())
        own(file, account)
    return directory


def error_of(call, *arguments, **options):
    try:
        call(*arguments, **options)
    except psycopg2.Error as error:
        return error
    raise AssertionError(f"no error from {arguments}")


def pgbackrest_fits(minor=0):
    needed = max(minor, {15: 45, 16: 48, 17: 54, 18: 57}[major_version()])
    return int(run("pgbackrest", "version").stdout.split(".")[1]) >= needed


def require_pgbackrest():
    if not pgbackrest_fits():
        raise Unfit("pgBackRest is too old")


class BackedUp(Cluster):
    """Only the first backup comes by itself, whatever the time of day."""

    def up(self):
        require_pgbackrest()
        super().up()
        return self.make_home()

    def make_home(self):
        """For the repository and for restored servers."""
        self.home = self.directory / "backups"
        self.home.mkdir()
        own(self.home, self.account)
        self.repository = self.home / "repository"
        self.reading = ["--repository", self.repository]
        self.set(backup_full_interval=0, backup_incremental_interval=0, backup_verification="off", backup_compression_level=1,
                 backup_parallel_workers=2)
        return self

    def set(self, **settings):
        for name, value in settings.items():
            self.sql(f"ALTER SYSTEM SET pgquorum.{name} = %s", (str(value),))

    def configure(self, location=None, encrypt=False):
        self.stanza = self.value("SELECT system.configure_backup(%s, %s)", (str(location or self.repository), encrypt))
        self.await_status("ok")
        return self

    def await_status(self, status, problem=""):
        query = "SELECT status, coalesce(problem, ''), pending_jobs FROM system.backup_status"
        seen = []

        def reached():
            seen[:] = self.sql(query)[0]
            return seen[0] == status and problem in seen[1] and (status != "ok" or seen[2] == 0)
        try:
            wait_for(reached, f"backups are {status}", 90, NOT_YET)
        except AssertionError as error:
            raise AssertionError(f"{error}: {seen}") from None

    def backup(self, kind="incremental"):
        return self.value("SELECT system.wait_job(system.backup(%s))", (kind,))

    def archive_all(self):
        self.sql("SELECT pg_logical_emit_message(true, 'test', '')")
        await_progress(self, f"archived_lsn >= '{self.value('SELECT pg_switch_wal()')}'")

    def stored_segments(self):
        return sorted((self.repository / "archive").glob("*/*/*/" + "[0-9A-F]" * 24 + "-*"), key=lambda path: path.name[8:])

    def pgbackrest(self, *words):
        (config,) = (self.nodes[self.await_primary()].state / "backup").glob("*.conf")
        return run(*as_server("pgbackrest", f"--config={config}", f"--stanza={self.stanza}", *words), cwd="/")

    def new_path(self):
        return self.home / f"restored{next(_numbers)}"

    def restore(self, target, *words, data=None, check=True):
        data = data or self.new_path()
        return data, pgquorum("restore", *self.reading, "--data", data, "--to", target, *words, check=check)

    def restored(self, target, query, *words):
        """The rows of a query on a server that was restored to the target."""
        return query_copy(self.restore(target, *words)[0], self.account, query)

    def refusal(self, target, *words):
        """What a restore says that fails, and leaves nothing behind."""
        data, done = self.restore(target, *words, check=False)
        assert done.returncode != 0 and not data.exists(), (done, data)
        return done.stderr

    def from_repository(self, *words):
        return json.loads(pgquorum("backup", *words, *self.reading, "--json").stdout)


class StandbyBackedUp(BackedUp):
    """A standby cluster, which has no primary to send statements to."""
    asked = "node1"

    def sql(self, query, parameters=None, node=None, user=None):
        return super().sql(query, parameters, node or self.asked, user)


class Restored(ByHand):
    """A new cluster of one node, from the backups of `source`."""

    def __init__(self, source, target):
        super().__init__(nodes=1)
        self.source, self.target, self.owner_role = source, target, source.owner_role

    def up(self):
        self.prepare()
        node = self.nodes["node1"]
        self.source.archive_all()
        words = ("--cluster", "restored", "--node-id", node.id, *self._addresses(node))
        self.warnings = self.source.restore(self.target, *words, data=node.data)[1].stderr
        self.now_members([node.id])
        self.start(node.id)
        self.await_healthy()
        return self


@contextlib.contextmanager
def running_copy(data):
    """Starts the server with its own configuration, gives its port, and removes it afterwards."""
    control, port = as_server(bindir() / "pg_ctl", "-s", "-D", data), free_ports(1)
    try:
        run(*control, "start", "-o", f"-p {port} -k {data} -h 127.0.0.1", "-l", data / "log", cwd="/")
        yield port
    finally:
        run(*control, "stop", "-m", "immediate", cwd="/", check=False)
        shutil.rmtree(data)


def query_copy(data, account, query):
    with running_copy(data) as port:
        with psycopg2.connect(host="127.0.0.1", port=port, user=account, dbname="postgres").cursor() as cursor:
            cursor.execute(query)
            return cursor.fetchall()


def detached_backup(cluster, node, data):
    """A base backup of the node, after node detach."""
    place = cluster.nodes[node]
    rules = place.data / "pg_hba.conf"
    rules.write_text(f"host replication {cluster.account} {place.host}/32 trust\n{rules.read_text()}")
    loaded = cluster.value("SELECT pg_conf_load_time()", node=node)
    cluster.sql("SELECT pg_reload_conf()", node=node)
    wait_for(lambda: cluster.value("SELECT pg_conf_load_time()", node=node) > loaded, "the rule is loaded")
    run(*as_server(bindir() / "pg_basebackup", "-wN", "-c", "fast", "-d", cluster.node_url(node), "-D", data), cwd="/")
    pgquorum("node", "detach", "--data", data)
    return data


@contextlib.contextmanager
def copy_url(data, account):
    """As running_copy(), but gives the superuser's URL."""
    with running_copy(data) as port:
        yield f"postgresql://{account}@127.0.0.1:{port}/postgres"
