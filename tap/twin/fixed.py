"""The fixed seeds of `make check`, for the files of tap/t/twin."""
from collections.abc import Iterable

from . import lists
from .rig import Rig, running
from .script import render
from .setups import SETUPS, Plain
from .workloads import generator

# No name comes from sql/, so that an edit there changes no script.
QUIET = generator.Options(names="awkward")
EVENTFUL = generator.Options(steps=40, events=1, names="awkward")


def check_seeds(setup_name: str, seeds: Iterable[int], with_events: int) -> None:
    """Each script must run to its end, and most of its statements succeed: one that is refused throughout tests nothing."""
    with running(Plain()) as plain, running(SETUPS[setup_name](small=True)) as setup:
        rig = Rig(plain, setup, lists.load())
        for seed, options in (*((seed, QUIET) for seed in seeds), (with_events, EVENTFUL)):
            script = generator.generate(plain, seed, options)
            report = rig.play(script)
            assert not report.faults, f"seed {seed}: {report.faults}, after\n{render(script[:report.steps])}"
            assert not report.ended_early and report.succeeded > len(script) // 2, (seed, report)
            assert sorted(report.events) == sorted(setup.events * options.events), (seed, report)
