"""Plays a script on a set-up and on the plain server in lockstep, and collects the differences."""
import collections
import dataclasses
import subprocess
import time

import psycopg2

from . import compare, events, psql, state
from .compare import Difference
from .lists import Lists
from .script import Script, Step
from .session import DEADLINE_S, Failed, Outcome, Session
from .setups import Plain, Setup

POLL_S = 0.05
GRACE_S = 10  # for a wait that plain PostgreSQL does not have: a set-up's own processes take locks too
FAILS = "DO $$BEGIN RAISE 'refused by the set-up'; END$$"
BROKEN = (Failed, AssertionError, OSError, psycopg2.Error, subprocess.TimeoutExpired)  # what the rig and the fixtures raise


@dataclasses.dataclass
class Report:
    steps: int = 0  # of the script, up to where it ended
    succeeded: int = 0  # statements, on both sides
    waits: int = 0
    accepted: int = 0
    events: list[str] = dataclasses.field(default_factory=list)
    open_faults: collections.Counter[str] = dataclasses.field(default_factory=collections.Counter)
    faults: list[Difference] = dataclasses.field(default_factory=list)
    ended_early: str = ""


class _End(Exception):
    """The two sides cannot be compared any further."""


class Side:
    """The sessions of a script on one set-up."""

    def __init__(self, setup: Setup) -> None:
        self.setup = setup
        self.sessions: dict[int, Session] = {}

    def session(self, number: int) -> Session:
        if number not in self.sessions:
            self.sessions[number] = Session(self.setup.address_of(number))
        return self.sessions[number]

    def run(self, step: Step, waiters: int | None) -> Outcome | None:
        self.session(step.session).start(step)
        return self.settle(step, waiters)

    def settle(self, step: Step, waiters: int | None) -> Outcome | None:
        """The outcome, or None once more than `waiters` processes wait for locks. Without a number, nothing can block it."""
        deadline = time.monotonic() + DEADLINE_S
        while (outcome := self.sessions[step.session].poll(POLL_S)) is None:
            if waiters is not None and self.setup.waiters() > waiters:
                return None
            if time.monotonic() > deadline:
                raise TimeoutError(f"no answer from {self.setup.name} in {DEADLINE_S} s")
        return outcome

    def close(self, *numbers: int) -> None:
        for number in numbers or list(self.sessions):
            if session := self.sessions.pop(number, None):
                session.close()


class Player:
    """For one script. `keep_going`: a fault ends the script only if the sessions cannot go on."""

    def __init__(self, plain: Side, ours: Side, lists: Lists, keep_going: bool = False) -> None:
        self._plain, self._ours, self._setup = plain, ours, ours.setup
        self._lists, self._keep_going = lists.of(ours.setup.name), keep_going
        self._waiting: Step | None = None
        self._named: dict[int, psql.NamedQueries] = collections.defaultdict(psql.NamedQueries)
        self._report = Report()

    def play(self, script: Script, final_state: bool = True) -> Report:
        """The set-up's database is empty before, and after."""
        subject = ""
        try:
            for step in script:
                subject = str(step)
                self._report.steps += 1
                if fault := self._lists.caused_by(step):
                    self._report.open_faults[fault.name] += 1
                elif step.event:
                    self._event(step)
                else:
                    self._statement(step)
            subject = "the end of the script"
            self._roll_back()
            if final_state:
                self._compare_states()
        except _End as end:
            self._report.ended_early = str(end)
        except BROKEN as error:
            self._note(Difference("hang" if isinstance(error, TimeoutError) else "event", subject, "", str(error)[:600]))
            self._report.ended_early = "a fault"
        finally:
            self._plain.close()
            self._ours.close()
        self._clean_up()
        return self._report

    def _clean_up(self) -> None:
        """Dropping everything is a part of the test. If it fails, the next script gets new servers."""
        failures = []
        try:
            self._setup.reset()
        except BROKEN as error:
            failures.append(Difference("event", "emptying the database", "", str(error)[:600]))
        deaths = [Difference("crash", "the server log", "", line) for line in self._setup.deaths()]
        if not any(fault.kind == "crash" for fault in self._report.faults):
            self._note(*(deaths + failures)[:1])
        if failures:
            self._setup.stop()
            self._setup.start()

    def _note(self, *differences: Difference) -> None:
        for difference in differences:
            if self._lists.accepts(difference):
                self._report.accepted += 1
            elif fault := self._lists.open_fault(difference):
                self._report.open_faults[fault.name] += 1
            else:
                self._report.faults.append(difference)

    def _open_sessions(self) -> set[int]:
        found = {number for number, session in self._plain.sessions.items() if session.status != "I"}
        return found | {self._waiting.session} if self._waiting else found

    def _statement(self, step: Step) -> None:
        if self._waiting and self._waiting.session == step.session:
            raise _End("a session that waits has another step")
        busy = self._open_sessions()
        if not self._setup.can_overlap(busy | {step.session}):
            raise _End("the set-up does not promise these transactions at once")
        self._note(*self._setup.before(step.session, not busy))
        waiters = int(bool(self._waiting)) if len(self._plain.sessions.keys() | {step.session}) > 1 else None
        ours = self._ours.run(step, waiters)
        if ours and self._is_listed(step, ours):
            self._note(compare.failure(step, ours))
            self._fail_alike(step.session)
        elif plain := self._plain.run(step, waiters):
            self._judge(step, plain, ours or self._ours.sessions[step.session].poll(GRACE_S) or self._ours.settle(step, waiters))
        elif self._waiting or not busy - {step.session}:
            self._note_if_grave(step, ours)
            raise _End("waits whose order PostgreSQL does not promise")
        elif ours:
            self._note(Difference("wait", step.sql, "waits", ours.error() or "does not wait"))
            raise _End("a fault")
        else:
            self._waiting = step
            self._report.waits += 1
            return
        if self._waiting and (plain := self._plain.settle(self._waiting, 0)):
            woken, self._waiting = self._waiting, None
            self._judge(woken, plain, self._ours.settle(woken, None))

    def _is_listed(self, step: Step, ours: Outcome) -> bool:
        """An error that the lists know, and after which the session goes on."""
        if not ours.sqlstate or ours.lost:
            return False
        failure = compare.failure(step, ours)
        return self._lists.accepts(failure) or bool(self._lists.open_fault(failure))

    def _fail_alike(self, number: int) -> None:
        """Brings the plain session to where an error has left the set-up's, so that the next steps can be compared."""
        session = self._plain.session(number)
        session.run(Step(f"BEGIN; {FAILS}" if self._ours.sessions[number].status == "E" else "ROLLBACK"))

    def _note_if_grave(self, step: Step, ours: Outcome | None) -> None:
        """A crash or an internal error is a fault also where the right answer is not known."""
        if ours and (failure := compare.failure(step, ours)).kind != "error":
            self._note(failure)

    def _judge(self, step: Step, plain: Outcome, ours: Outcome | None) -> None:
        if plain.sqlstate == "40P01":
            self._note_if_grave(step, ours)
            raise _End("a deadlock, whose victim PostgreSQL does not promise")
        if ours is None:
            self._note(Difference("wait", step.sql, plain.error() or "does not wait", "waits"))
            raise _End("a fault")
        known = len(self._report.faults)
        differences = compare.outcomes(step, plain, ours, self._named[step.session].query_of(step.sql))
        self._note(*differences)
        self._report.succeeded += not plain.error() and not ours.error()
        if ours.lost or plain.lost:
            raise _End("a connection has ended")
        only_read = not plain.sqlstate and not ours.sqlstate and step.sql.startswith("SELECT")
        has_diverged = any(one.kind not in ("order", "plan") for one in differences) and not only_read
        if not self._keep_going and (has_diverged or len(self._report.faults) > known):
            raise _End("the two sides have diverged")

    def _roll_back(self) -> None:
        while busy := self._open_sessions() - {self._waiting.session if self._waiting else 0}:
            self._statement(Step("ROLLBACK", min(busy)))

    def _event(self, step: Step) -> None:
        """An event that the set-up cannot have is left out."""
        if step.event != "reconnect" and step.event not in self._setup.events:
            return
        self._roll_back()
        if step.event == "reconnect":
            self._plain.close(step.session)
            self._ours.close(step.session)
            return
        if step.event in events.END_SESSIONS:
            self._plain.close()
            self._ours.close()
        self._note(*self._setup.before(step.session, True))
        self._setup.catch_up()
        assert isinstance(self._plain.setup, Plain)
        before = state.tables(self._setup.address())
        self._note(*events.EVENTS[step.event](self._plain.setup, self._setup))
        self._report.events.append(step.event)
        self._compare_states(before)
        if self._report.faults and not self._keep_going:
            raise _End("the two sides have diverged")

    def _compare_states(self, before: dict[str, compare.Table] | None = None) -> None:
        """Each copy must have plain PostgreSQL's rows, and the numbers that the first has, or had `before` an event."""
        plain, setup = self._plain.setup, self._setup
        self._note(*setup.before(1, True))
        setup.catch_up()
        wanted = state.read(plain.address(), setup.without_own)
        if not setup.shares_unlogged_rows:
            wanted.tables = {name: table for name, table in wanted.tables.items() if table.logged}
        for node in setup.copies():
            got = state.read(setup.address(node), setup.without_own)
            before = before or got.tables
            self._note(*compare.states(wanted, got, node), *compare.renumbered(before, got.tables, node))
