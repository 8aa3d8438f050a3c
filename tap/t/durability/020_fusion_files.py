#!/usr/bin/python3
"""Every kind of file of Cache Fusion against a flipped bit, a cut tail, a missing file and a disk that is full for a while.
Each cell ends with right answers, or with an error that names the file and a remedy, which is then carried out.
docs/fusion/storage-damage.md has the same table."""
import concurrent.futures
import contextlib
import dataclasses
import enum
import fnmatch
import os
import pathlib
import shutil
import uuid

import psycopg2

from pgquorum_tap import damage, main, wait_for
from pgquorum_tap.backup import BackedUp
from pgquorum_tap.cluster import NOT_YET, run
from pgquorum_tap.fusion import FusionServer, await_truncation
from pgquorum_tap.instances import Instances
from pgquorum_tap.power import on_disks

PAGE = 8192
FAULTS = ("flip", "cut", "remove")


class End(enum.Enum):
    """How a cell ends. The value of a remedy is what the error's hint must say."""
    HARMLESS = "right answers"
    REPAIRED = "right answers, logged and counted"
    EMPTY = "the file has no bytes to damage"
    RESTORE = "estore a backup"
    RELOAD = "TRUNCATE and reload"
    REINDEX = "REINDEX"
    REMOVE = "remove"
    RENAME = "rename the files"
    REBOOT = "restart this host"


@dataclasses.dataclass
class Kind:
    pattern: str
    flip: End
    cut: End
    remove: End
    offset: int | None = None  # of the flipped bit; by default in the middle
    relation: str | None = None
    setup: str = "any"  # or which one alone has such a file


KINDS = {
    "redo": Kind("redo-????????-????????", End.RESTORE, End.RESTORE, End.RESTORE),
    "table": Kind("segment-????????????????-????", End.RELOAD, End.RELOAD, End.RELOAD, relation="settled"),
    "index": Kind("segment-????????????????-????", End.REINDEX, End.REINDEX, End.REINDEX, 2 * PAGE + 99, "settled_pkey"),
    "changed table": Kind("segment-????????????????-????", End.RESTORE, End.RESTORE, End.RESTORE, relation="changed"),
    "transactions": Kind("segment-00000000000000??-????", End.RESTORE, End.RESTORE, End.RESTORE, -99),
    "control": Kind("control-??", End.REPAIRED, End.REPAIRED, End.RESTORE, 40),
    "registry": Kind("registry", End.REPAIRED, End.REPAIRED, End.RESTORE, 40),
    "votes": Kind("votes", End.REPAIRED, End.REPAIRED, End.HARMLESS, 40),
    "double write": Kind("double-write-??", End.HARMLESS, End.HARMLESS, End.REPAIRED),
    "truncation": Kind("truncated-??", End.REPAIRED, End.REPAIRED, End.HARMLESS),
    "lock": Kind("lock", End.EMPTY, End.EMPTY, End.HARMLESS),
    "marker": Kind("pgquorum_fusion", End.REMOVE, End.REMOVE, End.HARMLESS),
    "locations": Kind("locations", End.RENAME, End.RENAME, End.RENAME, setup="named files"),
    "address": Kind("address-*", End.HARMLESS, End.HARMLESS, End.HARMLESS, setup="cluster"),
    "mailbox": Kind("mailbox-*", End.HARMLESS, End.HARMLESS, End.HARMLESS, setup="cluster"),
    "shipped": Kind("shipped", End.REPAIRED, End.REPAIRED, End.HARMLESS, setup="repository"),
}
# These exist for a moment, and nobody reads their bytes.
TEMPORARY = ("*.partial", "probe-*", "removing-segment-*")
QUICK = [("redo", "flip"), ("table", "cut"), ("control", "flip"), ("registry", "flip")]

LOAD = "INSERT INTO {} SELECT i, repeat('x', 200) FROM generate_series(1, 2000) i"
SETTINGS = {"autovacuum": "off", "pgquorum.fusion_cache": "8MB", "pgquorum.fusion_freeze_age": 1000, "shared_buffers": "16MB"}
ANSWERS = {
    "SELECT count(*), sum(id) FROM settled": [(2000, 2001000)],
    "SET enable_seqscan = off; SET enable_bitmapscan = off; SELECT count(note) FROM settled WHERE id > 0": [(2000,)],
    "SELECT count(*) FROM changed WHERE note = 'changed'": [(200,)],
}


def assert_every_file_has_a_row(cluster, *other_names):
    own = [path for node in cluster.nodes.values() for path in node.data.glob("pgquorum_fusion*")]
    patterns = [*(kind.pattern for kind in KINDS.values()), *TEMPORARY, *other_names]
    for path in [*cluster.storage.iterdir(), *own]:
        assert any(fnmatch.fnmatch(path.name, pattern) for pattern in patterns), f"{path.name} has no row in the table"


def create_tables(cluster):
    for table in ("settled", "changed"):
        cluster.sql(f"CREATE TABLE {table} (id int PRIMARY KEY, note text) USING fusion; {LOAD.format(table)}")


def change_rows(cluster, node):
    """Commits on all pages of the table that are in the redo alone."""
    with contextlib.closing(cluster.connect(node)) as session, session.cursor() as cursor:
        for key in range(10, 2001, 10):
            cursor.execute("UPDATE changed SET note = 'changed' WHERE id = %s", (key,))


def segment_file(cluster, relation):
    segment = cluster.value("SELECT oid::bigint << 32 | pg_relation_filenode(%s)::bigint FROM pg_database"
                            " WHERE datname = current_database()", (relation,))
    return cluster.storage / f"segment-{segment:016x}-0000"


def harm(path, kind, fault):
    if fault == "flip":
        for images in path.parent.glob("double-write-*") if path.name.startswith("segment") else ():
            os.truncate(images, 0)  # as if the page had been written long ago: a recent one would be repaired as torn
        damage.flip_bit(path, kind.offset and kind.offset % path.stat().st_size)
    elif fault == "cut":  # as a file system does it, so that no checksum shows it
        damage.cut_tail(path, path.stat().st_size // PAGE // 2 * PAGE if path.name.startswith("segment") else None)
    else:
        damage.remove(path)


def wrong_or_refused(cluster, node="node1"):
    """None if all answers are right, or the first error. A wrong answer fails the test."""
    for query, answer in ANSWERS.items():
        try:
            assert cluster.sql(query, node=node) == answer, query
        except psycopg2.DatabaseError as error:
            return error
    return None


def await_right_answers(cluster, node="node1"):
    wait_for(lambda: cluster.value("SELECT state FROM system.fusion_storage", node=node) == "open", "it is open", 90, NOT_YET)
    error = wrong_or_refused(cluster, node)
    assert error is None, error


def names_file_and_remedy(error, path, end):
    return error is not None and path.name in str(error) and end.value in (error.diag.message_hint or "")


def assert_repairs(cluster, paths, since):
    """`since`: where each node's log ended."""
    def reported():
        logs = "".join(cluster.log_since(node, size) for node, size in since.items())
        counted = sum(cluster.value("SELECT repairs FROM system.fusion_storage", node=node) for node in since)
        return counted == len(paths) and all(f'repaired the damaged file "{path.name}"' in logs for path in paths)
    wait_for(reported, f"just {[path.name for path in paths]} are reported as repaired", 20)


class CrashedServer:
    """A standalone server that has crashed. Each cell starts from a copy of that moment, and has a backup of it."""

    def __init__(self, test, **settings):
        self.server = server = test.cluster(FusionServer, settings=SETTINGS | {"fsync": "off"} | settings)
        self.places = {"data": server.nodes["node1"].data, "storage": server.storage}
        create_tables(server)
        self.set_checkpoint_timeout("1s")
        await_truncation(server, "node1")
        self.set_checkpoint_timeout("1h")
        # Another freeze would take a checkpoint, after which the damaged part of the redo is not needed.
        server.sql("ALTER SYSTEM SET pgquorum.fusion_freeze_age = 1000000")
        server.stop("node1")
        server.start("node1")
        change_rows(server, "node1")
        self.relations = {kind.relation: segment_file(server, kind.relation) for kind in KINDS.values() if kind.relation}
        server.sql("SELECT system.fusion_backup(%s)", (str(server.directory / "backup"),))
        server.stop("node1", "immediate")
        (server.directory / "crashed").mkdir()
        run("cp", "-a", *self.places.values(), server.directory / "crashed")

    def set_checkpoint_timeout(self, value):
        self.server.sql("ALTER SYSTEM SET pgquorum.fusion_checkpoint_timeout = %s", (value,))
        self.server.sql("SELECT pg_reload_conf()")

    def put_in_place(self, source):
        for name, place in self.places.items():
            shutil.rmtree(place)
            run("cp", "-a", self.server.directory / source / name, place)

    def file_of(self, kind):
        if kind.relation:
            return self.relations[kind.relation]
        return max(path for place in self.places.values() for path in place.glob(kind.pattern))

    def carry_out(self, end, path):
        server = self.server
        if end is End.RELOAD:
            server.sql(f"TRUNCATE settled; {LOAD.format('settled')}")
        elif end is End.REINDEX:
            server.sql("REINDEX INDEX settled_pkey")
        else:
            server.stop("node1")
            if end is End.RESTORE:
                self.put_in_place("backup")
            else:
                path.unlink(missing_ok=True)
            if end is End.RENAME:
                (server.storage / "ocr").rename(server.storage / "registry")
                (server.storage / "voting").rename(server.storage / "votes")
            server.start("node1")

    def check(self, name, fault):
        server, kind = self.server, KINDS[name]
        end = getattr(kind, fault)
        self.put_in_place("crashed")
        path = self.file_of(kind)
        if end is End.EMPTY:
            assert path.stat().st_size == 0
            return
        harm(path, kind, fault)
        since = {"node1": server.log_size("node1")}
        server.start("node1")
        if end not in (End.HARMLESS, End.REPAIRED):
            error = wrong_or_refused(server)
            assert names_file_and_remedy(error, path, end), (name, fault, error)
            if end in (End.RELOAD, End.REINDEX):
                assert kind.relation in dict(server.sql("SELECT * FROM system.fusion_check()")), (name, fault)
            self.carry_out(end, path)
        await_right_answers(server)
        assert_repairs(server, [path] if end is End.REPAIRED else [], since)
        server.sql("UPDATE settled SET note = 'written' WHERE id % 100 = 0")
        assert server.sql("SELECT * FROM system.fusion_check()") == [], (name, fault)
        server.stop("node1", "immediate")


def check_cells(test, crashed, cells):
    for name, fault in cells:
        test.note(f"{name}: {fault}")
        crashed.check(name, fault)


def some_cells_of_a_standalone_server(test):
    crashed = CrashedServer(test)
    assert_every_file_has_a_row(crashed.server)
    check_cells(test, crashed, QUICK)


def the_other_cells_of_a_standalone_server(test):
    cells = [(name, fault) for name, kind in KINDS.items() if kind.setup == "any" for fault in FAULTS]
    check_cells(test, CrashedServer(test), [cell for cell in cells if cell not in QUICK])


def the_cells_of_a_storage_with_named_files(test):
    crashed = CrashedServer(test, **{"pgquorum.ocr_location": "ocr", "pgquorum.voting_disk_location": "voting"})
    assert_every_file_has_a_row(crashed.server, "ocr", "voting")
    check_cells(test, crashed, [("locations", fault) for fault in FAULTS])


def file_of_writer(cluster, name, instance, incarnation):
    own = {"redo": f"redo-{incarnation:08x}-00000000", "transactions": f"segment-{instance:016x}-0000",
           "control": f"control-{instance:02}", "double write": f"double-write-{instance:02}"}
    return cluster.storage / own[name] if name in own else max(cluster.storage.glob(KINDS[name].pattern))


def crash_and_harm(cluster, names, fault):
    """All instances die after commits of node2, whose files are damaged. Returns them with their former bytes."""
    cluster.sql("UPDATE changed SET note = 'old'", node="node2")
    checkpoints = "SELECT checkpoints FROM system.fusion_checkpoint"
    before = cluster.value(checkpoints, node="node2")
    for timeout in ("1s", "1h"):
        cluster.sql(f"ALTER SYSTEM SET pgquorum.fusion_checkpoint_timeout = '{timeout}'", node="node2")
        cluster.sql("SELECT pg_reload_conf()", node="node2")
        wait_for(lambda: cluster.value(checkpoints, node="node2") > before + 1, "node2 has written its pages")
    change_rows(cluster, "node2")
    writer = cluster.sql("SELECT instance, incarnation FROM system.fusion_members WHERE this_server", node="node2")[0]
    redo_from, redo_bytes = cluster.sql("SELECT redo_from, redo_bytes FROM system.fusion_checkpoint", node="node2")[0]
    for action in (cluster.pause, cluster.kill):
        for node in cluster.nodes:
            action(node)
    intact = {}
    for name in names:
        path = file_of_writer(cluster, name, *writer)
        intact[path] = path.read_bytes()
        offset = redo_from + redo_bytes // 2 if name == "redo" else KINDS[name].offset
        harm(path, dataclasses.replace(KINDS[name], offset=offset), fault)
    return intact


def start_all(cluster):
    for node in cluster.nodes:
        cluster.start(node)


def await_refusal(cluster, path, end=End.RESTORE):
    def refuses(node):
        return (cluster.value("SELECT state FROM system.fusion_storage", node=node) == "failed"
                and names_file_and_remedy(wrong_or_refused(cluster, node), path, end))
    wait_for(lambda: any(refuses(node) for node in cluster.nodes), f"{path.name} is refused", 90, NOT_YET)


def the_cells_of_a_cluster(test):
    """Survivors recover other lives than their own. The remedy here is the hint's other one: the file is put back."""
    cluster = test.cluster(Instances, settings=SETTINGS | {"pgquorum.fusion_address": "127.0.0.1"})
    create_tables(cluster)
    assert_every_file_has_a_row(cluster)
    names = ("redo", "transactions", "control", "registry", "double write", "address", "mailbox")
    for fault in FAULTS:
        ends = {name: getattr(KINDS[name], fault) for name in names}
        survived = [name for name in names if ends[name] in (End.HARMLESS, End.REPAIRED)]
        for together in [survived, *([name] for name in names if ends[name] is End.RESTORE)]:
            test.note(f"{together}: {fault}")
            intact = crash_and_harm(cluster, together, fault)
            since = {node: cluster.log_size(node) for node in cluster.nodes}
            start_all(cluster)
            if together is not survived:
                (path, content), = intact.items()
                await_refusal(cluster, path)
                for node in cluster.nodes:
                    cluster.stop(node, "immediate")
                path.write_bytes(content)
                shutil.chown(path, cluster.account)
                start_all(cluster)
            cluster.await_instances()
            for node in cluster.nodes:
                await_right_answers(cluster, node)
            assert_repairs(cluster, [path for path, name in zip(intact, together) if ends[name] is End.REPAIRED], since)
    cluster.assert_intact()


def a_crashed_cluster_misses_its_lock_file(test):
    """Its locks were the proof that the former processes are gone."""
    if os.geteuid() != 0:
        test.skip("mount namespaces need root")
    cluster = test.cluster(Instances, settings=SETTINGS)
    create_tables(cluster)
    with open(cluster.storage / "lock", "rb"):  # so that the new file gets another inode
        crash_and_harm(cluster, ["lock"], "remove")
        start_all(cluster)
        await_refusal(cluster, cluster.storage / "lock", End.REBOOT)
    kernel = uuid.uuid4()
    for node in cluster.nodes:
        cluster.kill(node)
    for node in cluster.nodes:
        cluster.start_on_host(node, kernel)
    cluster.await_instances()
    await_right_answers(cluster)


class BackedUpInstances(BackedUp, Instances):
    pass


def the_cells_of_a_cluster_with_a_repository(test):
    cluster = test.cluster(BackedUpInstances, nodes=1, settings=SETTINGS)
    create_tables(cluster)
    change_rows(cluster, "node1")
    cluster.configure()
    assert_every_file_has_a_row(cluster)
    path, backups = cluster.storage / "shipped", "SELECT count(*) FROM system.backup_jobs WHERE state = 'succeeded'"
    for fault in FAULTS:
        before = cluster.value(backups)
        cluster.stop("node1")
        harm(path, KINDS["shipped"], fault)
        since = {"node1": cluster.log_size("node1")}
        cluster.start("node1")
        await_right_answers(cluster)
        wait_for(lambda: cluster.value(backups) > before, "a new backup begins the archive again", 120, NOT_YET)
        cluster.await_status("ok")
        assert_repairs(cluster, [path] if getattr(KINDS["shipped"], fault) is End.REPAIRED else [], since)


class ServerWithStorageDisk(on_disks(FusionServer)):
    def _configure(self, node):
        self.add_disk("storage")
        super()._configure(node)


def ride_out(cluster, outage, seconds):
    """During the outage, commits need new files of the redo and of tables, and a checkpoint is due each second. No session
    sees an error, or ends."""
    create_tables(cluster)
    change_rows(cluster, "node1")
    cluster.sql("CREATE TABLE wide (filler text) USING fusion")
    sessions = {node: cluster.admin(node).cursor() for node in cluster.nodes}
    for cursor in sessions.values():
        cursor.execute("SELECT count(*) FROM wide")
    since = {node: cluster.log_size(node) for node in sessions}
    with concurrent.futures.ThreadPoolExecutor() as pool:
        with outage:
            began = cluster.value("SELECT now()")
            writer = sessions[max(sessions)]
            commit = pool.submit(writer.execute, "INSERT INTO wide SELECT repeat('x', 1000) FROM generate_series(1, 20000)")
            cluster.await_log(max(sessions), "waiting up to", since[max(sessions)])
            wait_for(lambda: cluster.value("SELECT now() - %s > %s * interval '1 s'", (began, seconds)), "the outage has lasted")
            assert not commit.done()
        commit.result()
    for node, cursor in sessions.items():
        cursor.execute("SELECT count(*), (SELECT checkpoints FROM system.fusion_checkpoint) FROM wide")
        rows, checkpoints = cursor.fetchone()
        assert rows == 20000
        wait_for(lambda: cluster.value("SELECT checkpoints FROM system.fusion_checkpoint", node=node) > checkpoints + 1,
                 "checkpoints go on")
        await_right_answers(cluster, node)
    assert cluster.sql("SELECT * FROM system.fusion_check()") == []
    assert_every_file_has_a_row(cluster)


BUSY = SETTINGS | {"pgquorum.fusion_checkpoint_timeout": "1s"}


def a_full_disk_passes(test):
    server = test.cluster(ServerWithStorageDisk, settings=BUSY)
    ride_out(server, damage.full(server.disks["storage"]), 1)
    server.power_off()
    server.power_on()
    await_right_answers(server)
    assert server.value("SELECT count(*) FROM wide") == 20000


def a_full_disk_passes_for_small_files(test):
    """The registry is replaced at each checkpoint. A start makes a redo file, and replaces the marker."""
    server = test.cluster(ServerWithStorageDisk, settings=BUSY)
    create_tables(server)
    change_rows(server, "node1")
    for text in ("redo-", "registry.partial"):
        server.stop("node1")
        since = server.log_size("node1")
        if text != "redo-":
            server.start("node1")
            await_right_answers(server)
        with damage.full(server.disks["storage"]):
            if text == "redo-":
                server.start("node1")
            server.await_log("node1", text, since)
        await_right_answers(server)


def a_full_disk_passes_in_a_cluster(test):
    cluster = test.cluster(on_disks(Instances), settings=BUSY)
    ride_out(cluster, damage.full(cluster.disks["fusion-storage"]), 10)


@contextlib.contextmanager
def unmounted(storage: pathlib.Path):
    aside = storage.with_name("aside")
    storage.rename(aside)
    storage.mkdir()
    shutil.chown(storage, aside.owner())
    try:
        yield
    finally:
        left = os.listdir(storage)
        shutil.rmtree(storage)
        aside.rename(storage)
    assert not left, "files were made in the empty mount point"


def an_absent_storage_is_an_error_until_it_is_back(test):
    cluster = test.cluster(Instances, nodes=2, settings=BUSY)
    create_tables(cluster)
    change_rows(cluster, "node1")
    cluster.sql("CREATE TABLE filler USING fusion AS SELECT repeat('x', 1000) FROM generate_series(1, 20000)")
    with contextlib.closing(cluster.connect("node2")) as session, session.cursor() as cursor:
        cursor.execute("SELECT count(*) FROM changed")
        with unmounted(cluster.storage):
            began = cluster.value("SELECT now()")
            try:
                cursor.execute("SELECT count(*) FROM settled")
                raise AssertionError(f"{cursor.fetchall()} rows without a storage")
            except psycopg2.Error as error:
                assert "is not available" in str(error), error
            assert "is not available" in str(wrong_or_refused(cluster, "node2"))
            wait_for(lambda: cluster.value("SELECT now() - %s > '10 s'", (began,)), "the outage has lasted")
        cursor.execute("UPDATE settled SET note = 'written'")
        assert cursor.rowcount == 2000
    await_right_answers(cluster)
    cluster.assert_intact()


main(some_cells_of_a_standalone_server, a_full_disk_passes, the_other_cells_of_a_standalone_server,
     the_cells_of_a_storage_with_named_files, the_cells_of_a_cluster, the_cells_of_a_cluster_with_a_repository,
     a_crashed_cluster_misses_its_lock_file, a_full_disk_passes_for_small_files, a_full_disk_passes_in_a_cluster,
     an_absent_storage_is_an_error_until_it_is_back)
