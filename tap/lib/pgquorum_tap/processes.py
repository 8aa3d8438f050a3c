"""What a server's process has loaded, and what it has changed in PostgreSQL's own tables."""
import contextlib
import functools
import os
import pathlib
import re
import struct
from collections.abc import Callable, Iterator

from .cluster import run
from .tap import Skip

Reader = Callable[[int, int], bytes]
MAPPING = re.compile(r"^(\w+)-(\w+) (\S+) \S+ \S+ \S+ +(/.*?)(?: \(deleted\))?$", re.M)
BUILTIN = struct.Struct("Ih??QQ")


@contextlib.contextmanager
def _allowed() -> Iterator[None]:
    try:
        yield
    except PermissionError as error:
        raise Skip("reading another process needs root") from error


def _mappings(pid: int) -> list[tuple[range, str, str]]:
    with _allowed():
        text = pathlib.Path(f"/proc/{pid}/maps").read_text()
    return [(range(int(low, 16), int(high, 16)), access, path) for low, high, access, path in MAPPING.findall(text)]


def libraries(pid: int) -> set[str]:
    """Without path and version."""
    return {pathlib.Path(path).name.split(".so")[0] for _, _, path in _mappings(pid) if ".so" in path}


def modules(pid: int) -> set[str]:
    """Ours beside pgquorum.so, without the prefix."""
    return {name.removeprefix("pgquorum_") for name in libraries(pid) if name.startswith("pgquorum_")}


@functools.cache
def _symbols(program: str) -> dict[str, int]:
    lines = map(str.split, run("nm", "-D", "--defined-only", program).stdout.splitlines())
    return {name.split("@")[0]: int(address, 16) for address, _, name in lines}


@contextlib.contextmanager
def _program(pid: int) -> Iterator[tuple[str, int, Reader]]:
    """Its file, the address at which it is loaded, and a function that reads the process's memory."""
    with _allowed(), open(f"/proc/{pid}/mem", "rb", buffering=0) as memory:
        program = os.readlink(f"/proc/{pid}/exe")
        base = min(place.start for place, _, path in _mappings(pid) if path == program)
        yield program, base, lambda address, size: os.pread(memory.fileno(), size, address)


def _is_ours(pid: int) -> Callable[[int], bool]:
    places = [place for place, _, path in _mappings(pid) if pathlib.Path(path).name.startswith("pgquorum")]
    return lambda address: any(address in place for place in places)


def replaced_builtins(pid: int) -> set[str]:
    """The C names of those entries of fmgr_builtins that lead to us."""
    is_ours = _is_ours(pid)
    with _program(pid) as (program, base, read):
        count, = struct.unpack("i", read(base + _symbols(program)["fmgr_nbuiltins"], 4))
        assert count > 2000, count
        entries = BUILTIN.iter_unpack(read(base + _symbols(program)["fmgr_builtins"], BUILTIN.size * count))
        return {read(name, 64).split(b"\0")[0].decode() for *_, name, function in entries if is_ours(function)}


def changed_constants(pid: int) -> int:
    """How many of the program's constant pointers lead to us. Those of heap's access method are among them."""
    is_ours = _is_ours(pid)
    with _program(pid) as (program, _, read):
        constants = [place for place, access, path in _mappings(pid) if path == program and access == "r--p"][-1]
        return sum(is_ours(word) for word, in struct.iter_unpack("Q", read(constants.start, len(constants))) if word)


def set_hooks(pid: int) -> set[str]:
    """PostgreSQL's hooks that lead to us."""
    is_ours = _is_ours(pid)
    with _program(pid) as (program, base, read):
        return {name for name, address in _symbols(program).items()
                if name.endswith("_hook") and is_ours(*struct.unpack("Q", read(base + address, 8)))}


def diverts_replay(pid: int) -> bool:
    """Whether the redo function of RM_XLOG_ID, the first row of RmgrTable, leads to us."""
    with _program(pid) as (program, base, read):
        return _is_ours(pid)(*struct.unpack("8xQ", read(base + _symbols(program)["RmgrTable"], 16)))
