#!/usr/bin/python3
"""Every kind of file of a multi-master site against a flipped bit, a cut tail, a missing file and a full disk. Each cell ends
with equal tables, by itself or after the remedy of docs/multi-master/damaged-files.md. node1 writes, node2 applies."""
import contextlib
import dataclasses
import itertools
import os
import pathlib
import re
import shutil
import signal
import typing

import psycopg2
from pgquorum_tap import damage, main, wait_for
from pgquorum_tap.power import on_disks
from pgquorum_tap.sites import GROUP, Sites

NOT_YET = (psycopg2.OperationalError, psycopg2.InterfaceError, IndexError)
APPLIES = "pgquorum replication from site 1"
DECODER = "SELECT {} FROM pg_replication_slots WHERE slot_name ~ '^pgquorum_decoder'"
STATE = "SELECT state FROM system.replication_peers"
IDS = itertools.count(step=1000)

HARMLESS = "nothing needs it"
REPAIRED = "repaired and counted"
RESUME = "an alert names it, and the other site copies the rows"
RESUME_OR_WAL = "the same, unless the WAL still has the changes"
REMOVE_SLOT = "the server does not start and names it; without the slot, the other site copies the rows"


def two_sites(test, kind=Sites):
    sites = test.cluster(kind, settings={"pgquorum.replication_compression": "none"}).group()
    sites.replicate("CREATE TABLE t (id int PRIMARY KEY, v text)", "t")
    return sites


def write(sites, node="node1", length=100):
    first = next(IDS)
    sites.at(node, f"INSERT INTO t SELECT i, repeat('x', {length}) FROM generate_series({first}, {first + 19}) i")


def spool(sites, node, sender=""):
    return sites.nodes[node].data / "pgquorum_spool" / f"{sites.database}{sender}"


def newest(directory):
    return max(directory.glob("spool-*[0-9]-" + "?" * 16))


def await_spooled(sites):
    end = sites.value("SELECT pgquorum_internal.wal_barrier()::text", node="node1")
    sites.await_value("node1", DECODER.format(f"confirmed_flush_lsn >= '{end}'"), True)


def cut_off(sites):
    sites.settle()
    sites.cut()
    sites.await_value("node1", "SELECT sending FROM system.replication_peers", False)


# ---- places: each brings a file into its state, and yields it with an offset for the fault ---------------------------

@contextlib.contextmanager
def stopped(sites, node):
    sites.stop(node)
    yield
    sites.start(node)


@contextlib.contextmanager
def unsent_changes(sites):
    cut_off(sites)
    before = newest(spool(sites, "node1")).stat().st_size
    write(sites)
    await_spooled(sites)
    yield newest(spool(sites, "node1")), before + 1000
    sites.heal()


@contextlib.contextmanager
def unsent_changes_of_a_stopped_site(sites):
    with unsent_changes(sites) as place:
        write(sites)  # vouches for the batch before
        await_spooled(sites)
        with stopped(sites, "node1"):
            yield place


@contextlib.contextmanager
def changes_that_all_have(sites):
    """In a segment that is not the newest, in front of some that are unsent."""
    for _ in range(2):
        write(sites)
        await_spooled(sites)
    sites.settle()
    path = newest(spool(sites, "node1"))
    sites.interrupt("node1", "decoder", "node1")
    wait_for(lambda: newest(spool(sites, "node1")) != path, "the decoder begins another segment")
    with unsent_changes_of_a_stopped_site(sites):
        yield path, 100


@contextlib.contextmanager
def received_changes(sites):
    """They are not applied yet, since the table is locked."""
    write(sites)
    sites.settle()
    path = newest(spool(sites, "node2", "_1"))
    with contextlib.closing(sites.admin("node2")) as locker:
        locker.cursor().execute("BEGIN; LOCK t")
        before = path.stat().st_size
        write(sites)
        waiting = "SELECT pid FROM pg_stat_activity WHERE backend_type ~ '^pgquorum replication' AND wait_event_type = 'Lock'"
        wait_for(lambda: sites.at("node2", waiting), "the worker waits for the lock")
        worker, = sites.signal_processes("node2", APPLIES, signal.SIGSTOP)
        yield path, before + 1000
        os.kill(worker, signal.SIGINT)  # it reads the transaction from the file again
        os.kill(worker, signal.SIGCONT)
        wait_for(lambda: sites.at("node2", "SELECT * FROM system.replication_spool_repairs"), "the worker notices")


@contextlib.contextmanager
def received_changes_of_a_stopped_site(sites):
    write(sites)
    sites.settle()
    path = newest(spool(sites, "node2", "_1"))
    before = path.stat().st_size
    write(sites)
    sites.settle()
    with stopped(sites, "node2"):
        write(sites)
        yield path, before + 1000


def file_beside_segments(pattern, content=None):
    """One in each kind of spool. With `content` it is made first."""
    @contextlib.contextmanager
    def place(sites):
        with unsent_changes_of_a_stopped_site(sites), stopped(sites, "node2"):
            paths = []
            for directory in (spool(sites, "node1"), spool(sites, "node2", "_1")):
                if content:
                    (directory / (newest(directory).name + pattern[1:])).write_bytes(content)
                paths.append(max(directory.glob(pattern)))
            yield paths, None
    return place


def slot(name):
    @contextlib.contextmanager
    def place(sites):
        with unsent_changes_of_a_stopped_site(sites):
            directory = sites.nodes["node1"].data / "pg_replslot" / name.format(sites.database)
            yield directory / "state", 100
            since = sites.log_size("node1")
            with contextlib.suppress(Exception):
                sites.start("node1")
            sites.await_log("node1", "database system is shut down", since)
            assert re.search(f'PANIC: .*"pg_replslot/{directory.name}/state"', sites.log_since("node1", since))
            shutil.rmtree(directory)
    return place


# ---- the table -------------------------------------------------------------------------------------------------------

@dataclasses.dataclass
class Row:
    files: str  # a pattern of paths in the data directory
    place: typing.Callable
    flipped_bit: str | None  # None: the file is empty
    cut_tail: str | None
    missing_file: str


OWN, RECEIVED, SEGMENT = r"pgquorum_spool/\d+/", r"pgquorum_spool/\d+_\d+/", "spool-[0-9a-f]{8}-[0-9a-f]{16}"
ANY_SPOOL = f"({OWN}|{RECEIVED})"
TABLE = {
    "unsent changes": Row(OWN + SEGMENT, unsent_changes, RESUME, RESUME, RESUME),
    "unsent changes, stopped": Row(OWN + SEGMENT, unsent_changes_of_a_stopped_site, RESUME, RESUME_OR_WAL, RESUME_OR_WAL),
    "changes that all have": Row(OWN + SEGMENT, changes_that_all_have, REPAIRED, REPAIRED, REPAIRED),
    "received changes": Row(RECEIVED + SEGMENT, received_changes, REPAIRED, REPAIRED, REPAIRED),
    "received changes, stopped": Row(RECEIVED + SEGMENT, received_changes_of_a_stopped_site, REPAIRED, REPAIRED, REPAIRED),
    "range": Row(ANY_SPOOL + "range-[-0-9a-f]{42}", file_beside_segments("range-*"), None, None, HARMLESS),
    "lock": Row(ANY_SPOOL + "lock", file_beside_segments("lock"), None, None, HARMLESS),
    "unfinished": Row(ANY_SPOOL + SEGMENT + r"\.partial", file_beside_segments("*.partial", b"GPQSPOL1"), *3 * [HARMLESS]),
    "set aside": Row(ANY_SPOOL + SEGMENT + r"\.damaged", file_beside_segments("*.damaged", b"GPQSPOL1"), *3 * [HARMLESS]),
    "decoder's slot": Row(r"pg_replslot/pgquorum_decoder_\d+/state(\.tmp)?", slot("pgquorum_decoder_{}"), *3 * [REMOVE_SLOT]),
    "peer's slot": Row(r"pg_replslot/pgquorum_\d+_\d+/state(\.tmp)?", slot("pgquorum_{}_2"), *3 * [REMOVE_SLOT]),
}
FAULTS = {"flipped_bit": damage.flip_bit, "cut_tail": damage.cut_tail, "missing_file": lambda path, _: damage.remove(path)}
# The fourth column is the same for all files of a directory.
DIRECTORIES = sorted({re.search(r"pg\w+", row.files)[0] for row in TABLE.values()})


def check_every_file_has_a_row(sites):
    for node in sites.nodes.values():
        found = [os.path.relpath(os.path.join(directory, name), node.data)
                 for directory, _, names in os.walk(node.data, followlinks=True) for name in names]
        ours = [path for path in found if "pgquorum" in path]
        assert ours
        assert not [path for path in ours if not any(re.fullmatch(row.files, path) for row in TABLE.values())], ours


def start_cell(sites):
    sites.database = sites.value("SELECT oid FROM pg_database WHERE datname = current_database()", node="node1")
    for node in sites.names():
        sites.at(node, "DELETE FROM pgquorum_internal.spool_repair")


def end_cell(sites):
    write(sites)
    sites.settle("t")
    for node in sites.names():
        sites.await_value(node, "SELECT array_agg(message) FROM system.replication_alerts", None)
    check_every_file_has_a_row(sites)


def repairs(sites):
    return [repair for node in sites.names()
            for repair in sites.at(node, "SELECT file || ' ' || problem, lost_lsn FROM system.replication_spool_repairs")]


def await_outcome(sites):
    """Whether node2 has missed changes. Nothing is written meanwhile: an idle site must notice too."""
    count = "SELECT count(*) FROM t"
    return "slot lost" == wait_for(
        lambda: "slot lost" if sites.value(STATE, node="node2") == "slot lost"
        else sites.streaming("node2") and sites.value(count, node="node1") == sites.value(count, node="node2"),
        "node2 has all rows, or says that it has not", errors=NOT_YET)


def run_cell(test, sites, name, fault):
    row = TABLE[name]
    expected = getattr(row, fault)
    test.note(f"{name}, {fault}: {expected or 'the file is empty'}")
    start_cell(sites)
    with row.place(sites) as (paths, offset):
        for path in [paths] if isinstance(paths, pathlib.Path) else paths:
            assert re.search(f"/data/{row.files}$", str(path)), path
            if expected is None:
                assert path.stat().st_size == 0
            else:
                FAULTS[fault](path, offset)
    missed = await_outcome(sites)
    assert expected == RESUME_OR_WAL or missed == (expected in (RESUME, REMOVE_SLOT)), repairs(sites)
    if expected in (HARMLESS, None):
        assert repairs(sites) == []
    elif expected != REMOVE_SLOT:
        # Nothing says where a missing segment in the middle began, so the one before it is named.
        named = path.name + ("|the segment after it is missing" if fault == "missing_file" else "")
        found = {text: lost is not None for text, lost in repairs(sites) if re.search(named, text)}
        assert set(found.values()) == {missed}, (path, repairs(sites))
        assert any(re.search(f"WARNING: .*({named})", sites.log_since(node)) for node in sites.names())
        alert = "SELECT string_agg(message, ' ') FROM system.replication_alerts WHERE alert = 'spool damaged'"
        assert not missed or re.search(named, sites.value(alert, node="node1"))
    if missed:
        sites.at("node2", f"SELECT system.resume_replication_site('{GROUP}', 1)")
    end_cell(sites)


def run_column(test, fault):
    sites = two_sites(test)
    for name in TABLE:
        run_cell(test, sites, name, fault)


def fill_the_disk_of(test, name):
    """Only that directory of node2 is on the full disk, so that its server goes on. Both sites write."""
    sites = two_sites(test, on_disks(Sites))
    start_cell(sites)
    sites.settle()
    with stopped(sites, "node2"):
        directory, moved = sites.nodes["node2"].data / name, sites.add_disk("small") / name
        sites._run("mv", directory, moved)
        directory.symlink_to(moved)
    sites.settle()
    server, since = sites.postmaster("node2"), sites.log_size("node2")
    with damage.full(sites.disks["small"]):
        for node in sites.names():
            write(sites, node, 10000)
        if name == "pgquorum_spool":
            full = "SELECT state <> 'streaming' AND last_error ~ 'pgquorum_spool/.*No space left' FROM system.replication_peers"
            for node in sites.names():  # node1 is told of node2's decoder
                sites.await_value(node, full, True)
        else:
            def saving_fails():
                write(sites, "node2")
                sites.at("node2", "CHECKPOINT")
                return re.search("pg_replslot/pgquorum.*No space left", sites.log_since("node2", since))
            wait_for(saving_fails, "a slot cannot be saved")
    end_cell(sites)
    assert sites.postmaster("node2") == server and "reinitializing" not in sites.log_since("node2", since)
    assert not [repair for repair in repairs(sites) if repair[1]]


def common_damage(test):
    sites = two_sites(test)
    run_cell(test, sites, "unsent changes", "flipped_bit")
    run_cell(test, sites, "received changes", "cut_tail")


def damage_in_front_of_a_peer_costs_no_copy(test):
    """A sender reads its segment from the beginning."""
    sites = two_sites(test)
    start_cell(sites)
    write(sites)
    with unsent_changes(sites) as (path, _):
        damage.flip_bit(path, 1000)
    assert not await_outcome(sites)
    assert [(path.name in text, lost) for text, lost in repairs(sites)] == [(True, None)]
    end_cell(sites)


def flipped_bits(test):
    run_column(test, "flipped_bit")


def cut_tails(test):
    run_column(test, "cut_tail")


def missing_files(test):
    run_column(test, "missing_file")


def the_disk_of_the_spools_is_full(test):
    fill_the_disk_of(test, "pgquorum_spool")


def other_disks_are_full(test):
    for name in set(DIRECTORIES) - {"pgquorum_spool"}:
        fill_the_disk_of(test, name)


main(common_damage, the_disk_of_the_spools_is_full, damage_in_front_of_a_peer_costs_no_copy, flipped_bits, cut_tails,
     missing_files, other_disks_are_full)
