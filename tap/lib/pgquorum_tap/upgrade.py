"""Servers that start on the last release and move to the version in development, one node at a time.

`make check-upgrade` names the build of the release in PGQUORUM_RELEASE_BUILD.
"""
import contextlib
import json
import os
import pathlib
import shutil
import subprocess
from unittest import mock

from .cluster import Cluster, bindir
from .fusion import FusionServer
from .sites import Sites

RELEASE = "0.1.0"
EXTENSION_VERSION = "SELECT extversion FROM pg_extension WHERE extname = 'pgquorum'"
DEFAULT_VERSION = "SELECT default_version FROM pg_available_extensions WHERE name = 'pgquorum'"
DIRECTORIES = ("PGQUORUM_BINDIR", "PGQUORUM_PKGLIBDIR", "PGQUORUM_SHAREDIR")


def current_installation():
    return {name: os.environ[name] for name in DIRECTORIES}


def installation_of(build):
    lines = pathlib.Path(build, "tmp_install", "env").read_text().splitlines()
    variables = dict(line.split("=", 1) for line in lines)
    return {name: variables[name] for name in DIRECTORIES}


def release_installation():
    assert "PGQUORUM_RELEASE_BUILD" in os.environ, "run this test with `make check-upgrade`"
    return installation_of(os.environ["PGQUORUM_RELEASE_BUILD"])


def newer_installation():
    """For a newer PostgreSQL if `make check-versions` names one, and otherwise the current one."""
    return installation_of(os.environ.get("PGQUORUM_NEWER_BUILD", os.environ["PGQUORUM_BUILD"]))


def using(installation):
    """A context in which the library runs the programs of that installation."""
    return mock.patch.dict(os.environ, installation)


def copy_installation(installation, target):
    """A copy that uses its own files."""
    root = os.path.commonpath(installation.values())
    copy = {name: str(target / os.path.relpath(path, root)) for name, path in installation.items()}
    for name in DIRECTORIES:
        shutil.copytree(installation[name], copy[name], symlinks=True)
    if subprocess.check_output([copy["PGQUORUM_BINDIR"] + "/pg_config", "--pkglibdir"], text=True).startswith(root):
        subprocess.run([pathlib.Path(__file__).parents[3] / "scripts/relocate-server", root, target], check=True)
    return copy


def install_over(installation):
    """Replaces pgquorum's files with the current ones as a package manager does: running programs keep the old inodes."""
    for name, source in current_installation().items():
        for path in pathlib.Path(source).rglob("pgquorum*"):
            target = pathlib.Path(installation[name]) / path.relative_to(source)
            target.unlink(missing_ok=True)
            shutil.copy(path, target)


class Upgradable:
    """Mixed into a kind of cluster: each node starts from the release until install() is called for it."""

    def __init__(self, release=None, **arguments):
        super().__init__(**arguments)
        self._release = release or release_installation()
        self._upgraded = set()

    def up(self):
        with using(self._release):
            return super().up()

    def start(self, node):
        with contextlib.nullcontext() if node in self._upgraded else using(self._release):
            super().start(node)

    def install(self, node):
        """From its next start on, the node runs the version in development."""
        self._upgraded.add(node)

    def upgrade(self, node, mode="fast"):
        self.stop(node, mode)
        self.install(node)
        self.start(node)

    def runs_release(self, node):
        return self.value("SELECT system.version()", node=node).startswith(RELEASE)

    def update_extension(self, node=None):
        assert self.value(EXTENSION_VERSION, node=node) == RELEASE
        self.sql("ALTER EXTENSION pgquorum UPDATE", node=node)
        assert self.value(EXTENSION_VERSION, node=node) == self.value(DEFAULT_VERSION, node=node) != RELEASE


class _Sandbox(Cluster):
    def start(self, node):
        """A sandbox records one program directory for all nodes, and reads it at each start."""
        path = self.directory / "sandbox.json"
        path.write_text(json.dumps(json.loads(path.read_text()) | {"bindir": str(bindir())}))
        super().start(node)


class UpgradableCluster(Upgradable, _Sandbox):
    def up(self):
        super().up()
        self.await_healthy()  # the release's command asks the last node only
        return self


class UpgradableSites(Upgradable, Sites):
    pass


class UpgradableFusionServer(Upgradable, FusionServer):
    pass
