"""Test Anything Protocol. A test file is a list of functions run by main(); each is one test:

    def accepts_writes(test):
        with test.cluster() as cluster: ...
    main(accepts_writes, ...)

An exception fails the test and the next one runs. Everything made by test.cluster() or test.network() is taken
down whatever happens; a failed test keeps its servers' logs below BUILD/tap-logs.

Tests that leave a healthy cluster behind can share one, which saves most of their time:

    def three_nodes(test):
        return test.cluster()
    main(one, another, shared=three_nodes)      # each is called with (test, what three_nodes returned)

A test that fails takes the shared cluster down with it; the next one gets a new one.
"""
import atexit
import contextlib
import os
import pathlib
import re
import shutil
import signal
import sys
import time
import traceback

from . import scratch
from .cluster import Cluster, is_debians_server
from .isolation import enter_own_network, missing_for_bridges
from .network import Network


class Skip(Exception):
    """The test cannot run here; its text says why."""


class Unfit(Skip):
    """The tools of this machine do not fit the server that is tested. That is never so with Debian's own server."""

    MARK = "not with this server"

    def __init__(self, reason):
        assert not is_debians_server(), reason
        super().__init__(f"{self.MARK}: {reason}")


class Test:
    """One test function: its name, its notes and what it has to take down."""

    def __init__(self, name):
        self.name = name
        self._stack = contextlib.ExitStack()
        self._clusters = []

    def cluster(self, kind=Cluster, fresh=False, own_roles=False, **arguments):
        """Of established servers (established.py), unless what is tested needs `fresh` ones. A test with `own_roles` names the
        role of each statement that is not the superuser's."""
        cluster = kind(**arguments)
        cluster.fresh = fresh
        self._clusters.append(cluster)
        self._stack.callback(cluster.down)
        cluster.up()
        if own_roles:
            cluster.owner_role = None
        return cluster

    def network(self, nodes=3):
        if reason := missing_for_bridges():
            raise Skip(reason)
        network = Network(nodes)
        self._stack.callback(network.down)
        network.up()
        return network

    def directory(self):
        """A private directory, removed at the end, that servers may use."""
        path = scratch.path(self.name)
        path.mkdir(mode=0o755)
        self._stack.callback(shutil.rmtree, path, ignore_errors=True)
        return path

    def on_end(self, function, *arguments):
        self._stack.callback(function, *arguments)

    def skip(self, reason):
        raise Skip(reason)

    def note(self, text):
        for line in str(text).splitlines():
            print(f"# {line}", flush=True)

    def keep_logs(self):
        build = pathlib.Path(os.environ.get("PGQUORUM_BUILD", "/tmp"))
        target = build / "tap-logs" / f"{pathlib.Path(sys.argv[0]).stem}-{self.name}-{os.getpid()}"
        for cluster in self._clusters:
            cluster.save_logs(target / cluster.name)
            for node, tail in cluster.log_tails().items():
                self.note(f"--- {cluster.name} {node}, last lines of the log")
                self.note(tail)
        if self._clusters:
            self.note(f"logs kept in {target}")

    def close(self):
        self._stack.close()


class _Shared:
    """What the tests of a file have in common: made when the first one needs it, and anew after a failure."""

    def __init__(self, make):
        self._make = make
        self._owner = None
        self._value = None

    def get(self):
        if self._owner is None:
            self._owner = Test("shared")
            atexit.register(self.close)
            try:
                self._value = self._make(self._owner)
            except Skip:
                self.close()
                raise
        return self._value

    def keep_logs(self):
        if self._owner is not None:
            self._owner.keep_logs()

    def close(self):
        owner, self._owner = self._owner, None
        if owner is not None:
            atexit.unregister(self.close)
            owner.close()


def _check_server_assertions():
    """A server with --enable-cassert restarts after a failed assertion, and a test of faults may not notice."""
    for pattern in ("*.log", "*/*.log"):
        for log in scratch.ROOT.glob(f"{scratch.path('*').name}/{pattern}"):
            with contextlib.suppress(OSError):
                traps = re.findall(r"^TRAP: .*", log.read_text(errors="replace"), re.M)
                assert not traps, f"{log}: {traps[0]}"


def _digest(error):
    """Where in the test file it was raised, and how it begins. CI reports show only the 20 lines before "not ok"."""
    script = pathlib.Path(sys.argv[0]).name
    places = [f"{script}:{frame.lineno}: {frame.line}" for frame in traceback.extract_tb(error.__traceback__)
              if pathlib.Path(frame.filename).name == script]
    message = "".join(traceback.format_exception_only(error)).splitlines()
    return "\n".join(["--- what failed", *places[-5:], *message[:12]])


def _run_one(number, function, shared):
    name = function.__name__
    test = Test(name)
    # The process may be told to end (prove's timeout, Ctrl-C): no server must outlive it.
    atexit.register(test.close)
    began = time.monotonic()
    try:
        if shared is None:
            function(test)
        else:
            function(test, shared.get())
        _check_server_assertions()
        result = f"ok {number} - {name}"
        test.note(f"{name}: {time.monotonic() - began:.0f} s")
    except Skip as reason:
        result = f"ok {number} - {name} # SKIP {reason}"
    except Exception as error:  # pylint: disable=broad-except
        test.note(traceback.format_exc())
        test.keep_logs()
        result = f"not ok {number} - {name}"
        if shared is not None:
            shared.keep_logs()
        test.note(_digest(error))
    finally:
        try:
            test.close()
        finally:
            atexit.unregister(test.close)
    if shared is not None and result.startswith("not"):
        shared.close()
    print(result, flush=True)
    return result


def _label():
    path = pathlib.Path(sys.argv[0]).resolve()
    return f"{path.parent.name}/{path.stem}"


def _record(results, names):
    """For scripts/run-tap: this file, passed, failed, names of the skipped tests."""
    counts = os.environ.get("PGQUORUM_TAP_COUNTS")
    if not counts:
        return
    label = _label()
    skipped = ["unfit" if Unfit.MARK in result else f"{label}:{name}"
               for name, result in zip(names, results) if "# SKIP" in result]
    failed = sum(result.startswith("not") for result in results)
    with open(counts, "a", encoding="utf-8") as out:
        print(label, len(results) - failed - len(skipped), failed, *skipped, file=out)


def main(*functions, shared=None):
    enter_own_network()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    wanted = sys.argv[1:]
    left_out = os.environ.get("PGQUORUM_TAP_LEFT_OUT", "").split()
    chosen = [f for f in functions if (not wanted or f.__name__ in wanted) and f"{_label()}:{f.__name__}" not in left_out]
    print(f"1..{len(chosen)}", flush=True)
    common = _Shared(shared) if shared else None
    results = [_run_one(number, function, common) for number, function in enumerate(chosen, 1)]
    if common:
        common.close()
    _record(results, [f.__name__ for f in chosen])
    sys.exit(1 if not chosen or any(result.startswith("not") for result in results) else 0)
