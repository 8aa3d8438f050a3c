"""Runs clang-tidy on a list of files: in batches, and only on batches that have changed."""

import functools
import hashlib
import os
import pathlib
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor

import lintlib

SCRIPTS = pathlib.Path(__file__).resolve().parent
CONFIG = SCRIPTS.parent / ".clang-tidy"
PROGRAM = "clang-tidy-14"
BATCH_SIZE = 40
OWN_MODULES = ("bgworkers/", "extension/backup/", "extension/crdt/", "extension/fusion/", "extension/replication/",
               "extension/router/", "extension/sharding/", "router/program/")
FUZZER = "LLVMFuzzerTestOneInput"
WORK = lintlib.ROOT / os.environ.get("BUILD", "build") / "clang-tidy"
# Beside the compiler's cache, so that it serves every checkout.
PASSED = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache") / "pgquorum" / "clang-tidy"


def output_of(*command: object) -> str:
    return subprocess.run([str(word) for word in command], cwd=lintlib.ROOT, check=True, capture_output=True, text=True,
                          env=os.environ | {"BATCH_SIZE": str(BATCH_SIZE)}).stdout


def compiler_flags() -> list[str]:
    """Also writes the generated headers."""
    pg_config = "/usr/lib/postgresql/15/bin/pg_config"  # whichever server is tested, so that the findings are the same
    if lintlib.files(under="registry/"):
        output_of(SCRIPTS / "generate", "code", WORK)
        # One module's functions are enough to check the forwarders.
        types = (f"pgquorum_crdt_types={name}" for name in lintlib.files(".cpp", under="extension/crdt/"))
        output_of(SCRIPTS / "forwarders", WORK / "forwarders.inc", *types)
    plugin = "--plugin=protoc-gen-grpc=/usr/bin/grpc_cpp_plugin"
    for proto in map(pathlib.Path, lintlib.files(".proto")):
        output_of("protoc", f"-I{proto.parent}", f"--cpp_out={WORK}", f"--grpc_out={WORK}", plugin, proto)
    system = [*output_of(pg_config, "--includedir-server", "--includedir").split(), WORK]
    return ["-std=c++20", "-w", "-D_GNU_SOURCE", '-DPGQUORUM_SOURCE_DIR="."', "-I.", *(f"-isystem{path}" for path in system)]


def group_of(name: str) -> str:
    """Files of one group may share a batch. Most of the time goes into the standard headers, once for each batch."""
    parts = name.split("/")
    module = "/".join(parts[:2]) if name.startswith(OWN_MODULES) else parts[0]
    return f"{module} tests" if {"test", "sim", "fuzz"} & set(parts) else module


def batches(names: list[str]) -> list[list[str]]:
    found: dict[tuple[str, str], list[str]] = {}
    for group in sorted({group_of(name) for name in names}):
        files = [name for name in names if group_of(name) == group]
        for name, number in zip(files, output_of(SCRIPTS / "unity-batches", lintlib.ROOT, *files).split(";")):
            found.setdefault((group, number), []).append(name)
    return list(found.values())


@functools.cache
def included(path: pathlib.Path) -> list[pathlib.Path]:
    headers = re.findall(r'^#include "([^"]+)"', path.read_text(), re.M)
    return [folder / header for header in headers for folder in (lintlib.ROOT, WORK) if (folder / header).exists()]


def with_includes(names: list[str]) -> list[pathlib.Path]:
    paths = [lintlib.ROOT / name for name in names]
    for path in paths:
        paths += [header for header in included(path) if header not in paths]
    return paths


def roots(names: list[str]) -> list[str]:
    """A header is checked with the source files that include it, and by itself only if there is none."""
    sources = [name for name in names if name.endswith(".cpp")]
    covered = set(with_includes(sources))
    return sources + [name for name in names if lintlib.ROOT / name not in covered]


def unit_text(batch: list[str]) -> str:
    # The guard comes first, since the files of a batch are in no order that it would accept.
    names = [*lintlib.files(under="base/pure.h"), *batch]
    # All fuzzers define the same function.
    return "".join(f'#undef {FUZZER}\n#define {FUZZER} Fuzzer{number}\n#include "{name}"\n' for number, name in enumerate(names))


@functools.cache
def tool_versions() -> str:
    """The headers of these packages are not read for a fingerprint."""
    return output_of("dpkg-query", "--show", PROGRAM, "postgresql-server-dev-15", "libstdc++-*-dev")


def check_batch(batch: list[str], names: list[str], flags: list[str]) -> subprocess.CompletedProcess[str] | None:
    inputs = with_includes(batch)
    checked = [name for name in names if lintlib.ROOT / name in inputs]
    invocation = repr((tool_versions(), batch, checked, flags)).replace(str(WORK), "")
    verdict_depends_on = [invocation.encode(), *(path.read_bytes() for path in (CONFIG, *inputs))]
    fingerprint = hashlib.sha256(b"\0".join(verdict_depends_on)).hexdigest()
    unit = WORK / f"{fingerprint}.cpp"
    passed = PASSED / fingerprint
    if passed.exists():
        return None
    unit.write_text(unit_text(batch))
    ours = "|".join(map(re.escape, checked))
    command = [PROGRAM, "--quiet", f"--config-file={CONFIG}", f"--header-filter=(^|/)({ours})$", str(unit), "--", *flags]
    result = subprocess.run(command, cwd=lintlib.ROOT, capture_output=True, text=True)
    if result.returncode == 0:
        passed.touch()
    return result


def run(names: list[str]) -> list[subprocess.CompletedProcess[str]]:
    """The runs that were needed."""
    for folder in (WORK, PASSED):
        folder.mkdir(parents=True, exist_ok=True)
    flags = compiler_flags()
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        return [result for result in pool.map(lambda batch: check_batch(batch, names, flags), batches(roots(names))) if result]
