"""Servers that start on a release and move to the version in development, one node at a time.

`make check-upgrade` names the release in PGQUORUM_RELEASE, and its build in PGQUORUM_RELEASE_BUILD.
"""
import contextlib
import json
import os
import pathlib
import re
import shutil
import subprocess
from unittest import mock

from .backup import BackedUp
from .cluster import Cluster, bindir, pgquorum, run
from .fusion import FusionServer
from .instances import Instances
from .routing import Routed
from .sharding import Sharded
from .sites import Sites
from .waiting import wait_for

RELEASE = os.environ.get("PGQUORUM_RELEASE")
EXTENSION_VERSION = "SELECT extversion FROM pg_extension WHERE extname = 'pgquorum'"
DEFAULT_VERSION = "SELECT default_version FROM pg_available_extensions WHERE name = 'pgquorum'"
DIRECTORIES = ("PGQUORUM_BINDIR", "PGQUORUM_PKGLIBDIR", "PGQUORUM_SHAREDIR")


def current_installation():
    return {name: os.environ[name] for name in DIRECTORIES}


def installation_of(build):
    lines = pathlib.Path(build, "tmp_install", "env").read_text().splitlines()
    variables = dict(line.split("=", 1) for line in lines)
    return {name: variables[name] for name in DIRECTORIES}


def release_build():
    assert RELEASE and "PGQUORUM_RELEASE_BUILD" in os.environ, "run this test with `make check-upgrade`"
    return pathlib.Path(os.environ["PGQUORUM_RELEASE_BUILD"])


def release_installation():
    installation = installation_of(release_build())
    version = run(f"{installation['PGQUORUM_BINDIR']}/pgquorum", "--version").stdout.split()[-1]
    assert version == RELEASE, f"{release_build()} is a build of {version}, not of {RELEASE}"
    return installation


def release_source():
    cache = (release_build() / "CMakeCache.txt").read_text()
    return pathlib.Path(re.search(r"^CMAKE_HOME_DIRECTORY:\w+=(.*)", cache, re.MULTILINE)[1])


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
        self.fresh = True  # the releases have faults on established servers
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

    def up(self):
        super().up()
        if not self._standby_of:
            self.await_healthy()  # the command of 0.1.0 asks the last node only
        return self


class UpgradableCluster(Upgradable, _Sandbox):
    def upgrade_in_service(self, *nodes):
        """The steps of docs/operate/upgrading.md, with a stop and a start because all nodes share the release's files."""
        for node in nodes:
            if self.size > 1:
                pgquorum("node", "drain", node, "--url", self.url("any"))
            self.upgrade(node)
            if self.size > 1:
                wait_for(lambda n=node: pgquorum("node", "start", n, "--url", self.url("any"), check=False).returncode == 0,
                         f"{node} is in service")
            self.await_healthy()
            assert not self.runs_release(node)

    def upgrade_the_rest(self):
        primary = self.primary()
        self.upgrade_in_service(*sorted(self.nodes.keys() - self._upgraded, key=lambda node: (node == primary, node)))


class UpgradableBackedUp(UpgradableCluster, BackedUp):
    pass


class UpgradableInstances(UpgradableCluster, Instances):
    pass


class UpgradableRouted(UpgradableCluster, Routed):
    pass


class UpgradableSharded(UpgradableCluster, Sharded):
    def __init__(self, **arguments):
        super().__init__(**arguments)
        self.groups = {name: UpgradableCluster(nodes=group.size, directory=group.directory)
                       for name, group in self.groups.items()}


class UpgradableSites(Upgradable, Sites):
    pass


class UpgradableFusionServer(Upgradable, FusionServer):
    pass
