"""Machines that can lose power: each node has a disk of its own, which then keeps only what was synced. Needs root.

    cluster = test.cluster(kind=on_disks(Sites), nodes=2)    # any kind of Cluster
    cluster.power_off("node1")                               # without names: all nodes, and the disks that they share
    cluster.power_on("node1")
    with damage.full(cluster.disks["node1"]): ...

The nodes of a shard group are called "shard1/node1". Fusion instances get the shared disk "fusion-storage", and
add_disk() makes others. The servers' logs are kept off the disks.
"""
import concurrent.futures
import contextlib
import ctypes
import functools
import os
import pathlib
import pwd
import re
import shutil
import signal
import threading
import time
import uuid
from collections.abc import Iterable
from typing import Any

from .cluster import Cluster, children, run
from .disks import Disk
from .stock import StockCluster
from .tap import Skip
from .waiting import wait_for

ACCOUNT = "postgres"
BOOT_ID = "/proc/sys/kernel/random/boot_id"
CLONE_NEWNS, CLONE_NEWTIME = 0x20000, 0x80
IPC_RMID = 0
_libc = ctypes.CDLL(None, use_errno=True)


def _unshare(flags: int) -> None:
    if _libc.unshare(flags) != 0:
        raise OSError(ctypes.get_errno(), "unshare")


@functools.cache
def _enter_private_mounts() -> None:
    """Nobody but this test and its children sees the disks and the boot id, and they go with the last of them."""
    _unshare(CLONE_NEWNS)
    run("mount", "--make-rslave", "/")


def _works_in(process: pathlib.Path, directories: list[pathlib.Path]) -> bool:
    """A server has its working directory there, and a sandbox's keeper its lock file."""
    for link in (process / "cwd", *(process / "fd").iterdir()):
        with contextlib.suppress(OSError):
            target = link.readlink()
            if any(target.is_relative_to(directory) for directory in directories):
                return True
    return False


def _processes(disks: list[Disk]) -> set[int]:
    """Those of the servers' account that work on these disks, and their descendants."""
    directories, uid = [disk.directory for disk in disks], pwd.getpwnam(ACCOUNT).pw_uid
    waiting, found = [], set()
    for pid in filter(str.isdigit, os.listdir("/proc")):
        process = pathlib.Path("/proc", pid)
        with contextlib.suppress(OSError):  # it has ended
            if process.stat().st_uid == uid and _works_in(process, directories):
                waiting.append(int(pid))
    while waiting:
        if (member := waiting.pop()) not in found:
            found.add(member)
            with contextlib.suppress(OSError):
                waiting += children(member)
    return found


def _signal(pids: Iterable[int], number: int) -> None:
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def _free_shared_memory(pid: int) -> None:
    """A killed server would leave its segments behind."""
    with contextlib.suppress(OSError):
        maps = pathlib.Path(f"/proc/{pid}/maps").read_text(errors="replace")
        for path in re.findall(r" (/dev/shm/PostgreSQL\.\d+)$", maps, re.M):
            pathlib.Path(path).unlink(missing_ok=True)
        for segment in re.findall(r" (\d+) +/SYSV", maps):
            _libc.shmctl(int(segment), IPC_RMID, None)


def _is_gone(pid: int) -> bool:
    with contextlib.suppress(ChildProcessError):  # its parent is another process
        os.waitpid(pid, os.WNOHANG)
    return not os.path.exists(f"/proc/{pid}")


def _stop_all(disks: list[Disk]) -> set[int]:
    """Stopped first, no process can react to the death of another or to an error of its disk."""
    stopped: set[int] = set()
    while more := _processes(disks) - stopped:
        _signal(more, signal.SIGSTOP)
        stopped |= more
    return stopped


def _kill_all(pids: set[int]) -> None:
    for pid in pids:
        _free_shared_memory(pid)
    _signal(pids, signal.SIGKILL)
    wait_for(lambda: all([_is_gone(pid) for pid in pids]), "the killed processes are gone")


def _cut(machines: list[tuple["OnDisks", str]], journal: bool) -> None:
    disks = [cluster.disks[name] for cluster, name in machines]
    stopped = _stop_all(disks)
    try:
        for disk in disks:
            disk.shut_down(journal)
    finally:
        _kill_all(stopped)
    for cluster, name in machines:
        cluster.boot(name)


def blackout(*clusters: "OnDisks", journal: bool = False) -> None:
    """All machines of the test lose power at once. The kernel has another boot id afterwards."""
    _cut([(cluster, name) for cluster in clusters for name in cluster.disks], journal)
    boot_id = clusters[0].directory / f"boot-id-{uuid.uuid4()}"
    boot_id.write_text(f"{uuid.uuid4()}\n")
    unmount = functools.partial(run, "umount", "--lazy", BOOT_ID, check=False)
    unmount()  # that of the last blackout
    run("mount", "--bind", boot_id, BOOT_ID)
    clusters[0].on_down(unmount)  # nothing can be mounted over a file that is gone


class OnDisks(Cluster):
    """What on_disks() adds to a kind of cluster. `disks` has the Disk of each node, and the shared ones."""

    megabytes = 1024  # of each disk

    def __init__(self, *words: Any, **arguments: Any) -> None:
        super().__init__(*words, **arguments)
        self.disks: dict[str, Disk] = {}
        self._machines: dict[str, tuple[Cluster, str]] = {}
        self._booted_at: dict[str, float] = {}
        self._clean_ups: list[functools.partial[Any]] = []

    def on_down(self, function: Any, *arguments: Any) -> None:
        self._clean_ups.append(functools.partial(function, *arguments))

    def add_disk(self, name: str) -> pathlib.Path:
        """Mounts a new disk at this name below the cluster's directory, and returns the place."""
        place = self.directory / name
        place.mkdir(parents=True)
        self.disks[name] = Disk(self, name.replace("/", "-"), self.megabytes)
        self.disks[name].mount(place)
        self.disks[name].sync()
        return place

    def _add_machine(self, name: str, cluster: Cluster, node: str) -> None:
        home, log = self.add_disk(name), self.directory / f"{name.replace('/', '-')}.log"
        home.chmod(0o755)
        log.touch()
        shutil.chown(log, ACCOUNT)
        (home / "server.log").symlink_to(log)
        self.disks[name].sync()
        self._machines[name] = cluster, node

    def up(self) -> Any:
        if os.geteuid() != 0:
            raise Skip("a loop device needs root")
        _enter_private_mounts()
        self.account = ACCOUNT
        self.directory.mkdir(mode=0o755)
        groups = {f"{name}/": group for name, group in getattr(self, "groups", {}).items()}
        for prefix, cluster in {"": self, **groups}.items():
            for number in range(1, cluster.size + 1):
                self._add_machine(f"{prefix}node{number}", cluster, f"node{number}")
        if self._fusion:
            self.add_disk("fusion-storage")
        super().up()
        if isinstance(self, StockCluster):  # the test library has made these servers, without syncs
            self.sync()
        for cluster, node in self._machines.values():
            if node in cluster.members():
                assert cluster.value("SHOW fsync", node=node) == "on", f"{node} runs without fsync"
        return self

    def _establish(self, data: pathlib.Path) -> bool:
        """A server that people have had for long is on its disk."""
        established = super()._establish(data)
        self.sync()
        return bool(established)

    def sync(self) -> None:
        """For what the test itself has written."""
        for disk in self.disks.values():
            disk.sync()

    def power_off(self, *names: str, journal: bool = False) -> None:
        """With `journal`, the file systems commit their journals first: new files then exist, without their data."""
        if not names:
            blackout(self, journal=journal)
        else:
            _cut([(self, name) for name in names], journal)

    def boot(self, name: str) -> None:
        """What a machine does between a loss of power and the start of its server."""
        self.disks[name].remount()
        self._booted_at[name] = time.monotonic()
        cluster, node = self._machines.get(name, (self, name))
        if node in cluster.nodes:
            for directory in (self.disks[name].directory, cluster.directory / "sockets"):  # /run is empty after a boot
                for socket in directory.glob(f".s.PGSQL.{cluster.nodes[node].port}*"):
                    socket.unlink()
            with open(cluster.nodes[node].log, "a", encoding="utf-8") as log:
                log.write("---- power lost ----\n")

    def _start_after_boot(self, name: str) -> None:
        """In a thread of its own, whose children get monotonic clocks that began with the boot."""
        cluster, node = self._machines[name]
        if name in self._booted_at:
            _unshare(CLONE_NEWTIME)
            offsets = pathlib.Path(f"/proc/{threading.get_native_id()}/timens_offsets")
            offsets.write_text("".join(f"{clock} {-int(self._booted_at[name])} 0\n" for clock in ("monotonic", "boottime")))
        cluster.start(node)

    def power_on(self, *names: str) -> None:
        """Starts these servers at the same time; without names, all members."""
        names = names or tuple(name for name, (cluster, node) in self._machines.items() if node in cluster.members())
        with contextlib.ExitStack() as threads:
            starts = [threads.enter_context(concurrent.futures.ThreadPoolExecutor(1)).submit(self._start_after_boot, name)
                      for name in names]
        for start in starts:
            start.result()

    def down(self) -> None:
        _kill_all(_stop_all([disk for disk in self.disks.values() if disk.is_mounted()]))
        self.disks.clear()
        while self._clean_ups:
            self._clean_ups.pop()()
        super().down()
        shutil.rmtree(self.directory, ignore_errors=True)


@functools.cache
def on_disks(kind: type[Cluster] = Cluster) -> type[OnDisks]:
    """That kind of cluster, on machines that can lose power."""
    return type(f"{kind.__name__}OnDisks", (OnDisks, kind), {})
