"""Finds the statements that cost a set-up many times the CPU time that they cost plain PostgreSQL."""
import contextlib
import dataclasses
import os
import pathlib
import time

from pgquorum_tap.cluster import children

from .player import Player, Side
from .rig import Rig
from .script import Script, Step
from .session import Outcome
from .setups import Router, Setup

FACTOR = 10
ROUNDS = 3  # the cheapest counts: background work only adds
LEAST_MS = 2.0  # below it, a ratio is noise


@dataclasses.dataclass
class Slow:
    statement: str
    plain_ms: float
    setup_ms: float


def _cpu_ms(pid: int) -> float:
    """Of a process with its threads and its children, those that have ended too."""
    total = 0.0
    with contextlib.suppress(OSError):
        process = pathlib.Path(f"/proc/{pid}")
        total += sum(int(path.read_text().split()[0]) for path in process.glob("task/*/schedstat")) / 1e6
        total += sum(map(int, (process / "stat").read_text().rpartition(") ")[2].split()[13:15])) * 1e3 / os.sysconf("SC_CLK_TCK")
        total += sum(map(_cpu_ms, children(pid)))
    return total


class _Metered(Side):
    """Notes the CPU time of all of the set-up's processes during each statement, less what they use while idle."""

    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        self.costs: dict[int, float] = {}  # by the identity of the step
        self._roots = [cluster.postmaster(node) for cluster in setup.clusters() for node in cluster.nodes]
        if isinstance(setup, Router):
            self._roots += [pid for node in setup.cluster.nodes if (pid := setup.cluster.router_pid(node))]
        before, began = self._used_ms(), time.monotonic()
        time.sleep(0.5)
        self._idle_ms_per_s = (self._used_ms() - before) / (time.monotonic() - began)

    def _used_ms(self) -> float:
        return sum(map(_cpu_ms, self._roots))

    def run(self, step: Step, waiters: int | None) -> Outcome | None:
        self.session(step.session)
        before, began = self._used_ms(), time.monotonic()
        outcome = super().run(step, waiters)
        used = self._used_ms() - before
        if outcome and not outcome.error():
            self.costs[id(step)] = used - min(self._idle_ms_per_s * (time.monotonic() - began), used / 2)
        return outcome


def slow_statements(rig: Rig, script: Script) -> list[Slow]:
    """The worst first."""
    rounds = []
    for _ in range(ROUNDS):
        rig.plain.reset()
        plain, ours = _Metered(rig.plain), _Metered(rig.setup)
        Player(plain, ours, rig.lists).play(script, final_state=False)
        rounds.append((plain.costs, ours.costs))
    found = []
    for step in script:
        if all(id(step) in costs for sides in rounds for costs in sides):
            plain_ms, setup_ms = (max(min(sides[side][id(step)] for sides in rounds), 0.01) for side in (0, 1))
            if setup_ms > max(FACTOR * plain_ms, LEAST_MS):
                found.append(Slow(step.sql, round(plain_ms, 2), round(setup_ms, 2)))
    return sorted(found, key=lambda slow: slow.plain_ms / slow.setup_ms)
