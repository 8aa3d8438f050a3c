"""A disk of its own for a directory: a file system on a loop device, which can be lost, hang or lose power. Needs root."""
import fcntl
import os
import pathlib
import shutil
import struct
import subprocess

from .cluster import run
from .waiting import wait_for

FS_IOC_SHUTDOWN = 0x8004587D
FLUSH_JOURNAL, FLUSH_NOTHING = 1, 2
# The journal is committed only for a sync, and a rename does not write the file's data as a favor.
MOUNT_OPTIONS = "commit=600,noauto_da_alloc,noinit_itable"


class Disk:
    """For a cluster with on_down(), which takes it away with its servers."""

    def __init__(self, cluster, name, megabytes=512):
        # In memory, since a sync through two journals is so slow on a busy machine that it causes failovers.
        image = os.memfd_create(f"{name}.disk")
        cluster.on_down(os.close, image)
        self._image = f"/proc/{os.getpid()}/fd/{image}"
        self._cluster = cluster
        self._place = None
        self._frozen = False
        with open(self._image, "wb") as out:
            out.truncate(megabytes << 20)
        run("mkfs.ext4", "-q", "-m", "0", self._image)
        self._device = run("losetup", "--find", "--show", self._image).stdout.strip()
        cluster.on_down(subprocess.run, ["losetup", "--detach", self._device])

    def mount(self, directory):
        """At an empty directory, for the servers' account."""
        run("mount", "-o", MOUNT_OPTIONS, self._device, directory)
        self._cluster.on_down(subprocess.run, ["umount", "--quiet", "--lazy", directory])
        (directory / "lost+found").rmdir()
        directory.chmod(0o700)
        shutil.chown(directory, self._cluster.account)
        self._place = directory

    def take_over(self, directory):
        """Moves what is in a directory to this disk, and mounts it there. Nobody may use it meanwhile."""
        kept = directory.with_name("kept")
        directory.rename(kept)
        directory.mkdir(mode=0o700)
        self.mount(directory)
        run("cp", "-a", f"{kept}/.", directory)
        shutil.rmtree(kept)

    def lose(self):
        """Every access is an error from now on."""
        os.truncate(self._image, 0)
        run("losetup", "--set-capacity", self._device)

    def hang(self):
        """Every write waits from now on, and nothing says why."""
        run("fsfreeze", "--freeze", self._place)
        self._frozen = True

    def answer(self):
        """The end of hang(). Whoever hangs cannot even be killed, so a test does this whatever happens."""
        if self._frozen:
            run("fsfreeze", "--unfreeze", self._place)
            self._frozen = False

    def is_mounted(self) -> bool:
        return bool(self._place) and os.stat(self._place).st_dev == os.stat(self._device).st_rdev

    @property
    def directory(self) -> pathlib.Path:
        """Where it is mounted. Raises if something else is there, so that no other file system is ever harmed."""
        if not self.is_mounted():
            raise AssertionError(f"{self._device} is not mounted at {self._place}")
        return self._place

    def sync(self) -> None:
        run("sync", "--file-system", self.directory)

    def shut_down(self, journal: bool) -> None:
        """Nothing more reaches the disk. With `journal`, new names and truncations last, but not the data in the page cache."""
        descriptor = os.open(self.directory, os.O_RDONLY | os.O_DIRECTORY)
        try:
            if os.fstat(descriptor).st_dev != os.stat(self._device).st_rdev:
                raise AssertionError(f"{self._place} is not on {self._device}")
            fcntl.ioctl(descriptor, FS_IOC_SHUTDOWN, struct.pack("I", FLUSH_JOURNAL if journal else FLUSH_NOTHING))
        finally:
            os.close(descriptor)

    def remount(self) -> None:
        """After shut_down(), when its users have ended."""
        wait_for(lambda: run("umount", self._place, check=False).returncode == 0, f"nobody uses {self._place}")
        # Removing the mount point detaches the copies in other mount namespaces, which would keep the page cache.
        self._place.rmdir()
        self._place.mkdir()
        wait_for(lambda: os.close(os.open(self._device, os.O_RDONLY | os.O_EXCL)) is None, f"{self._device} is free",
                 errors=(OSError,))
        run("mount", "-o", MOUNT_OPTIONS, self._device, self._place)
