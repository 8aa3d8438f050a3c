"""What a failing disk does to files. Stop the server first, unless the test is about a file that is in use."""
import contextlib
import errno
import os
import pathlib
from collections.abc import Iterator

from .disks import Disk

BLOCK_BYTES = 1024  # the smallest that ext4 has


def used_size(path: pathlib.Path) -> int:
    """Without the zeros at the end, with which logs are preallocated."""
    return len(path.read_bytes().rstrip(b"\0"))


def flip_bit(path: pathlib.Path, offset: int | None = None, bit: int = 0) -> None:
    """By default in the middle of the used part, but not in padding or a line end, where it might mean nothing."""
    if offset is None:
        content, middle = path.read_bytes(), used_size(path) // 2
        offset = next((at for at in range(middle, used_size(path)) if content[at] not in b"\0\n"), middle)
    with open(path, "r+b") as file:
        byte = os.pread(file.fileno(), 1, offset)
        assert byte, f"{path} has no byte {offset}"
        os.pwrite(file.fileno(), bytes([byte[0] ^ (1 << bit)]), offset)
        os.fsync(file.fileno())


def cut_tail(path: pathlib.Path, size: int | None = None) -> None:
    """Leaves `size` bytes, by default half of the used part."""
    size = used_size(path) // 2 if size is None else size
    assert size < path.stat().st_size, f"{path} has nothing after byte {size}"
    with open(path, "r+b") as file:
        file.truncate(size)
        os.fsync(file.fileno())


def remove(path: pathlib.Path) -> None:
    path.unlink()


def _fill(descriptor: int) -> None:
    size, step = 0, 1 << 28
    while step >= BLOCK_BYTES:
        try:
            os.posix_fallocate(descriptor, size, step)
            size += step
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise
            step //= 2


@contextlib.contextmanager
def full(disk: Disk) -> Iterator[None]:
    """Inside the block, a write that needs a new block of this disk fails with ENOSPC."""
    disk.sync()  # blocks that were freed lately become available only with the journal's commit
    with open(disk.directory / "filler", "wb") as filler:
        os.unlink(filler.name)
        _fill(filler.fileno())
        yield
    disk.sync()
