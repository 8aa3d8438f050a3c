"""What happens to a set-up between two steps. No event may change a row or the schema."""
import contextlib
import subprocess
from collections.abc import Callable, Iterator

from pgquorum_tap.backup import running_copy
from pgquorum_tap.cluster import NOT_YET, bindir, run
from pgquorum_tap.waiting import wait_for

from . import compare, state
from .compare import Difference
from .session import Address
from .setups import Plain, Setup, Shards, Sites


def _crash(setup: Setup) -> None:
    """Of a server that no cluster looks after. It empties unlogged tables, as a failover or a restore does."""
    setup.disconnect()
    setup.cluster.stop("node1", "immediate")
    setup.cluster.start("node1")


def switchover(plain: Plain, setup: Setup) -> list[Difference]:
    nodes = list(setup.cluster.nodes)
    target = nodes[(nodes.index(setup.primary) + 1) % len(nodes)]
    setup.cluster.await_healthy()
    setup.admin(target).rows(f"SELECT system.failover('{target}')")
    setup.cluster.await_healthy()
    setup.find_primary()
    _crash(plain)
    return []


def kill(plain: Plain, setup: Setup) -> list[Difference]:
    """The primary of each cluster, or the first site. It comes back."""
    if isinstance(setup, Sites):
        setup.cluster.interrupt("node1", "postmaster", None)
        wait_for(lambda: all(map(setup.cluster.streaming, setup.writers())), "the sites stream", errors=NOT_YET)
    for cluster in [] if isinstance(setup, Sites) else setup.clusters():
        victim = cluster.await_primary()
        cluster.kill(victim)
        if cluster.size > 1:
            cluster.await_primary(other_than=victim)
        cluster.start(victim)
        cluster.await_healthy()
    setup.find_primary()
    if isinstance(setup, Shards):
        setup.cluster.await_available()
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
    source = setup.address(setup.primary)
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
        return found + compare.states(wanted, got, "the restored dump")


def backup(plain: Plain, setup: Setup) -> list[Difference]:
    cluster = setup.cluster
    if not cluster.repository.exists():
        cluster.configure()
    cluster.backup()
    cluster.archive_all()
    _crash(plain)
    with running_copy(cluster.restore("latest")[0]) as port:
        got = state.read(Address("127.0.0.1", port, cluster.account), setup.without_own)
    return compare.states(state.read(plain.address(plain.primary), setup.without_own), got, "the restored backup")


EVENTS: dict[str, Callable[[Plain, Setup], list[Difference]]] = {
    event.__name__: event for event in (switchover, kill, move, dump, backup)}
END_SESSIONS = {"switchover", "kill", "backup"}
