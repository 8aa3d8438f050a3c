"""A set-up beside the plain server: starts both, gives each script an empty database, and shrinks what fails."""
import contextlib
import dataclasses
import os
from collections.abc import Iterator
from typing import TypeVar

from .compare import Difference
from .lists import Lists, OpenFault
from .player import Player, Report, Side
from .script import Script, parse
from .setups import Plain, Setup
from .shrink import shrink

AnySetup = TypeVar("AnySetup", bound=Setup)


@contextlib.contextmanager
def running(setup: AnySetup) -> Iterator[AnySetup]:
    os.environ["LC_ALL"] = "C.UTF-8"  # initdb takes the collation from it
    try:
        setup.start()
        yield setup
    finally:
        setup.stop()


@dataclasses.dataclass
class Rig:
    plain: Plain
    setup: Setup
    lists: Lists

    def play(self, script: Script, keep_going: bool = False, final_state: bool = True) -> Report:
        self.plain.reset()
        return Player(Side(self.plain), Side(self.setup), self.lists, keep_going).play(script, final_state)

    def shrink(self, script: Script, fault: Difference, seconds: float) -> Script:
        def fails(candidate: Script) -> bool:
            report = self.play(candidate, final_state=not any(step.sql == fault.subject for step in script))
            return any(found.signature() == fault.signature() for found in report.faults)
        return shrink(script, fails, seconds)

    def reproduces(self, fault: OpenFault) -> bool:
        unlisted = dataclasses.replace(self, lists=Lists(self.lists.accepted, []))
        return any(map(fault.shows_as, unlisted.play(parse(fault.script)).faults))
