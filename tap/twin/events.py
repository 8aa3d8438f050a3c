"""What happens to a set-up between two steps. No event may change a row or the schema."""
import contextlib
import functools
import itertools
import subprocess
from collections.abc import Callable, Iterator
from typing import Any

from pgquorum_tap.backup import BackedUp, Restored, running_copy
from pgquorum_tap.cluster import bindir, run
from pgquorum_tap.sites import Sites
from pgquorum_tap.waiting import wait_for

from . import compare, state
from .compare import Difference
from .session import Address
from .setups import Plain, Setup, Shards, conninfo

_restore_points = (f"twin{number}" for number in itertools.count(1))


def _crash(setup: Setup) -> None:
    """Of a server that no cluster looks after. It empties unlogged tables, as a change of primary does."""
    setup.disconnect()
    setup.cluster.stop("node1", "immediate")
    setup.cluster.start("node1")


def switchover(plain: Plain, setup: Setup) -> list[Difference]:
    for cluster in setup.affected():
        cluster.await_healthy()
        nodes = list(cluster.nodes)
        target = nodes[(nodes.index(cluster.await_primary()) + 1) % len(nodes)]
        cluster.sql("SELECT system.failover(%s)", (target,), target)
        cluster.await_healthy()
    setup.await_service()
    _crash(plain)
    return []


def kill(plain: Plain, setup: Setup) -> list[Difference]:
    """Each primary in turn. It comes back, after a failover if the others are a majority."""
    for cluster in setup.affected():
        victim = cluster.await_primary()
        if isinstance(cluster, Sites):
            cluster.interrupt(victim, "postmaster", None)
            continue
        cluster.kill(victim)
        if cluster.size > 2:
            cluster.await_primary(other_than=victim)
        cluster.start(victim)
        cluster.await_healthy()
    setup.await_service()
    _crash(plain)
    return []


def move(plain: Plain, setup: Setup) -> list[Difference]:
    """The first two chunks go to the other group."""
    for chunk, group in setup.admin().texts("SELECT chunk_id, shard_group FROM system.chunks ORDER BY 1 LIMIT 2"):
        target = next(name for name in setup.cluster.groups if name != group)
        setup.admin().rows(f"SELECT system.move_chunk({chunk}, '{target}', 'aggressive')")
        setup.cluster.await_moves()
    return []


def _dump(address: Address) -> "subprocess.CompletedProcess[str]":
    return run(bindir() / "pg_dump", "--no-sync", address.conninfo(), check=False)


@contextlib.contextmanager
def _restored(setup: Setup, without_own: Callable[[str], str]) -> Iterator[tuple[compare.State, int, str]]:
    """A superuser's dump, in a new database of the same server: its state, and the number and first of psql's errors."""
    source = setup.address()
    copy, dumped = source._replace(database="restored"), _dump(source)
    setup.admin().rows("CREATE DATABASE restored TEMPLATE template0")
    try:
        said = dumped.stderr + run(bindir() / "psql", "-Xq", copy.conninfo(), input=dumped.stdout).stderr
        errors = [line for line in said.splitlines() if "error: " in line.lower()]
        yield state.read(copy, without_own), len(errors), "".join(errors[:1])
    finally:
        setup.admin().rows("DROP DATABASE restored (FORCE)")


def dump(plain: Plain, setup: Setup) -> list[Difference]:
    """Both sides restore their own dump, since a restore can reword definitions, or fail, on plain PostgreSQL too."""
    found = []
    theirs, ours = (_dump(side.address_of(1)) for side in (plain, setup))
    if ours.returncode and not theirs.returncode:
        found.append(Difference("error", "pg_dump by the owner", "", " ".join(ours.stderr.split())[:300]))
    with (_restored(plain, setup.without_own) as (wanted, expected, first_expected),
          _restored(setup, setup.without_own) as (got, errors, first)):
        if errors != expected:
            found.append(Difference("event", "@event dump", f"{expected} errors {first_expected}", f"{errors} errors {first}"))
        found += compare.states(wanted, got, "the restored dump")
    return found + compare.renumbered(state.tables(setup.address()), got.tables, "the restored dump")


@functools.cache
def _backed_up(cluster: Any) -> Any:
    """The same servers, which have a repository from now on."""
    return BackedUp(cluster.size, directory=cluster.directory).attach().make_home().configure()


@contextlib.contextmanager
def _restored_server(setup: Setup, target: str) -> Iterator[Address]:
    source = _backed_up(setup.cluster)
    source.archive_all()
    with running_copy(source.restore(target)[0]) as port:
        yield setup.address()._replace(port=port)


@contextlib.contextmanager
def _restored_shards(setup: Setup, target: str) -> Iterator[Address]:
    """As docs/runbooks/shard-groups.md says."""
    with contextlib.ExitStack() as clusters:
        copy, *groups = (clusters.enter_context(Restored(_backed_up(cluster), target)).up() for cluster in setup.affected())
        for name, group in zip(setup.cluster.groups, groups):
            copy.sql("SELECT system.alter_shard_group(%s, %s)", (name, conninfo(group, group.account)))
        copy.sql("SELECT system.adopt_shard_groups()")
        wait_for(lambda: copy.value("SELECT bool_and(status = 'available') FROM system.shard_groups"), "the groups serve")
        yield setup.address()._replace(port=copy.nodes["node1"].port)


def backup(plain: Plain, setup: Setup) -> list[Difference]:
    """The copy is compared with the original, which is compared with plain PostgreSQL after each event."""
    for cluster in reversed(setup.affected()):  # groups first, so that each cluster has a repository of its own
        _backed_up(cluster).backup()
    point = next(_restore_points)
    setup.admin().rows(f"SELECT system.create_restore_point('{point}')")
    with (_restored_shards if isinstance(setup, Shards) else _restored_server)(setup, f"name:{point}") as copy:
        got = state.read(copy, setup.without_own)
    wanted = state.read(setup.address(), setup.without_own)
    for table in wanted.tables.values():
        table.rows = table.rows if table.logged else []
    place = "the restored backup"
    return compare.states(wanted, got, place) + compare.renumbered(wanted.tables, got.tables, place)


EVENTS: dict[str, Callable[[Plain, Setup], list[Difference]]] = {
    event.__name__: event for event in (switchover, kill, move, dump, backup)}
END_SESSIONS = {"switchover", "kill"}
