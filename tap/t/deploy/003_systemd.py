#!/usr/bin/python3
"""The unit of deploy/systemd under a running service manager.

The manager is a user instance, in a mount namespace and a control group of this test. It knows only the unit under test."""
import contextlib
import os
import pathlib
import shutil
import signal
import subprocess
import sys

from pgquorum_tap import main, wait_for
from pgquorum_tap.by_hand import ByHand
from pgquorum_tap.cluster import NOT_YET, bindir, children, run
from pgquorum_tap.ports import free_ports
from pgquorum_tap.routing import Routed

DEPLOY = pathlib.Path(__file__).resolve().parents[3] / "deploy"
INSIDE = "PGQUORUM_TAP_SYSTEMD"
CGROUPS = pathlib.Path("/sys/fs/cgroup")
UNITS = pathlib.Path("/run/config/systemd/user")
# The manager's group becomes the root of all that it can see.
MANAGER = f"""echo $$ >"$1/cgroup.procs" && exec unshare --cgroup --mount sh -c '
  umount {CGROUPS} && mount -t cgroup2 none {CGROUPS} && umask 0 && exec /lib/systemd/systemd --user --log-target=console'"""


def enter():
    """Starts this program again, in the namespace, where the temporary installation is at Debian's place."""
    if os.geteuid() != 0:
        return
    if INSIDE not in os.environ:
        os.environ[INSIDE] = "yes"
        os.execvp("unshare", ["unshare", "--mount", "--propagation", "private", sys.executable, *sys.argv])
    run("mount", "--bind", bindir().parent, "/usr/lib/postgresql/15")
    run("mount", "--bind", os.environ["PGQUORUM_SHAREDIR"], "/usr/share/postgresql/15")
    run("mount", "-t", "tmpfs", "-o", "mode=0755", "tmpfs", "/run")
    run("mount", "-t", "cgroup2", "none", CGROUPS)
    for directory in ("/run/systemd/system", "/run/manager", "/run/postgresql", UNITS):
        os.makedirs(directory)
    shutil.chown("/run/postgresql", "postgres")
    os.environ.update(PGQUORUM_BINDIR="/usr/lib/postgresql/15/bin", XDG_RUNTIME_DIR="/run/manager",
                      XDG_CONFIG_HOME="/run/config", SYSTEMD_UNIT_PATH=str(UNITS))


def systemctl(*words, check=True):
    return run("systemctl", "--user", *words, check=check).stdout.strip()


@contextlib.contextmanager
def service_manager():
    for target in ("default", "basic", "multi-user"):
        (UNITS / f"{target}.target").write_text("[Unit]\n")
    unit = (DEPLOY / "systemd" / "pgquorum-node@.service").read_text()
    (UNITS / "pgquorum-node@.service").write_text(unit.replace("/etc/pgquorum/", "/run/config/"))
    group = CGROUPS / f"pgquorum-tap-{os.getpid()}"
    group.mkdir()
    manager = subprocess.Popen(["sh", "-c", MANAGER, "sh", group], stdout=sys.stderr)
    try:
        wait_for(lambda: systemctl("is-system-running", check=False) == "running", "the manager runs", 30)
        yield
    finally:
        (group / "cgroup.kill").write_text("1")
        manager.wait()
        wait_for(lambda: "populated 0" in (group / "cgroup.events").read_text(), "its processes are gone")
        for directory, _, _ in os.walk(group, topdown=False):
            os.rmdir(directory)


class Services(ByHand):
    def unit(self, node):
        return "pgquorum-node@" + run("systemd-escape", "--path", self.nodes[node].data).stdout.strip()

    def shows(self, node, *names):
        return [systemctl("show", "--value", "--property", name, self.unit(node)) for name in names]

    def start(self, node):
        systemctl("enable", "--now", self.unit(node))

    def down(self):
        systemctl("stop", *map(self.unit, self.members()))  # a killed server would start again
        super().down()


@contextlib.contextmanager
def three_services():
    with service_manager(), Services() as cluster:
        cluster.up()
        for node in ("node2", "node3"):
            cluster.join(node)
        cluster.await_healthy()
        yield cluster


def shared_services(test):
    if INSIDE not in os.environ:
        test.skip("a control group and a mount namespace need root")
    stack = contextlib.ExitStack()
    test.on_end(stack.close)
    return stack.enter_context(three_services())


def a_switchover_does_not_disturb_the_service(_test, cluster):
    old = cluster.await_primary()
    before = cluster.shows(old, "MainPID", "NRestarts", "ActiveState", "UnitFileState")
    assert before == [str(cluster.postmaster(old)), "0", "active", "enabled"], before
    new = cluster.standbys()[0]
    cluster.sql("SELECT system.failover(%s)", (new,), new)
    cluster.await_healthy()
    assert cluster.shows(old, "MainPID", "NRestarts", "ActiveState", "UnitFileState") == before


def a_killed_primary_comes_back_by_itself(_test, cluster):
    old = cluster.await_primary()
    cluster.sql("CREATE TABLE kept AS SELECT 1 AS i")
    postmaster = cluster.postmaster(old)
    for pid in (postmaster, *children(postmaster)):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    wait_for(lambda: cluster.shows(old, "MainPID")[0] not in ("0", str(postmaster)), "the service is started again")
    cluster.await_healthy()
    assert cluster.sql("TABLE kept") == [(1,)]


def only_the_router_outlives_its_postmaster(_test, cluster):
    node, port = cluster.standbys()[0], free_ports(1)
    cluster.sql(f"ALTER SYSTEM SET pgquorum.router_port = {port}", node=node)
    systemctl("restart", cluster.unit(node))
    cluster.await_healthy()
    cluster.sql("CREATE USER app")
    routed = wait_for(lambda: cluster.connect(node, port=port, user="app"), "the router listens", errors=NOT_YET).cursor()
    direct = cluster.connect(node)
    os.kill(direct.info.backend_pid, signal.SIGSTOP)  # no server starts while it has the shared memory
    postmaster = cluster.postmaster(node)
    os.kill(postmaster, signal.SIGKILL)
    wait_for(lambda: cluster.shows(node, "MainPID")[0] not in ("0", str(postmaster)), "the service is started again")
    cluster.await_healthy()
    routed.execute("SELECT pg_current_xact_id()")
    systemctl("stop", cluster.unit(node))
    wait_for(lambda: Routed.router_pid(cluster, node) is None, "a stop ends the router")

    impatience = UNITS / "pgquorum-node@.service.d" / "impatient.conf"
    impatience.parent.mkdir(exist_ok=True)
    impatience.write_text("[Service]\nTimeoutStopSec=1\n")
    systemctl("daemon-reload")
    systemctl("start", cluster.unit(node))
    routed = wait_for(lambda: cluster.connect(node, port=port, user="app"), "the router listens", errors=NOT_YET)
    os.kill(cluster.postmaster(node), signal.SIGSTOP)
    systemctl("stop", cluster.unit(node))
    wait_for(lambda: Routed.router_pid(cluster, node) is None, "so does a stop that times out")
    impatience.unlink()
    systemctl("daemon-reload")
    systemctl("start", cluster.unit(node))
    cluster.await_healthy()


def stop_start_restart_and_reload(_test, cluster):
    old = cluster.await_primary()
    systemctl("stop", cluster.unit(old))
    assert cluster.shows(old, "ActiveState", "Result") == ["inactive", "success"]
    cluster.await_primary(other_than=old)
    systemctl("start", cluster.unit(old))
    cluster.await_healthy()

    pathlib.Path("/run/config/server.env").write_text("PGDATESTYLE=German\n")
    systemctl("restart", cluster.unit(old))
    cluster.await_healthy()
    assert b"PGDATESTYLE=German" in pathlib.Path(f"/proc/{cluster.postmaster(old)}/environ").read_bytes()

    cluster.sql("ALTER SYSTEM SET work_mem = '9MB'", node=old)
    systemctl("reload", cluster.unit(old))
    wait_for(lambda: cluster.value("SHOW work_mem", node=old) == "9MB", "the reload takes effect", 30, NOT_YET)


enter()
main(a_switchover_does_not_disturb_the_service, a_killed_primary_comes_back_by_itself, stop_start_restart_and_reload,
     only_the_router_outlives_its_postmaster, shared=shared_services)
