"""Makes a script from a seed. Each statement is tried on the plain server, whose catalog then says what the next can use."""
import contextlib
import dataclasses
import random

from ..script import EVENTS, Script, Step
from ..session import Session
from ..setups import Plain
from .catalog import Catalog
from .grammar import Expansion, Grammar, Missing
from .names import Names

ATTEMPTS = 12
WOULD_WAIT = "55P03"
# What an action is made of, and how often. Each seed multiplies the weights anew, so that some scripts dwell on one thing.
ACTIONS = {"create": 14, "alter": 16, "change": 3, "query": 6, "session_state": 4, "sequences": 2, "again": 3, "transaction": 1.5,
           "migration": 1, "interleaving": 2, "reconnect": 0.7}
SCHEMA_CHANGES = ("first_table", "create", "alter", "migration", "sequences")


@dataclasses.dataclass(frozen=True)
class Options:
    steps: int = 120
    rows: int = 24  # of each first table
    events: int = 0  # how often each event happens
    actions: tuple[str, ...] = tuple(ACTIONS)
    names: str = "ours"  # one of names.KINDS


class _Generator:
    """Session 2 works only while no transaction is open, since it may be at another site."""

    def __init__(self, plain: Plain, seed: int, options: Options) -> None:
        self._plain, self._options = plain, options
        self._chance = random.Random(seed)
        self._grammar = Grammar(self._chance, Names(random.Random(seed), options.names), options.rows)
        self._sessions: dict[int, Session] = {}
        self._catalogs: dict[int, Catalog] = {}
        self._repeatable: Script = []
        self.script: Script = []

    def close(self) -> None:
        for session in self._sessions.values():
            session.close()

    def generate(self) -> None:
        for _ in range(3):
            self._emit("first_table", 1)
        for table in self._catalog(1).objects["table", ""]:
            self._emit("fill", 1, table)
        actions = self._options.actions
        weights = [ACTIONS[action] * self._chance.choice((0.5, 1, 1, 2)) for action in actions]
        events = [event for event in EVENTS if event != "reconnect"] * self._options.events
        due = sorted((self._chance.randrange(self._options.steps // 2, self._options.steps), event) for event in events)
        while len(self.script) < self._options.steps or due:
            if due and len(self.script) >= due[0][0]:
                self.script.append(Step(event=due.pop(0)[1]))
            else:
                self._act(self._chance.choices(actions, weights)[0])

    def _act(self, action: str) -> None:
        number = self._chance.choice((1,) * 9 + (2,) if action in SCHEMA_CHANGES else (1, 1, 2, 3))
        if action == "again":  # meets cached plans, which other sessions, settings and definitions have left
            for step in self._chance.sample(self._repeatable, min(2, len(self._repeatable))):
                self._play(dataclasses.replace(step, session=self._chance.choice((step.session, number))))
        elif action == "reconnect":
            self._session(number).close()
            del self._sessions[number]
            self._catalogs.clear()
            self.script.append(Step(session=number, event="reconnect"))
        elif action in ("transaction", "migration"):
            self._emit("begin", number) if action == "transaction" else self._play(Step("BEGIN", number))
            for _ in range(self._chance.randint(2, 4)):
                self._emit("inside_transaction" if action == "transaction" else action, number)
            self._emit("end", number)
        elif action == "interleaving":
            self._interleave(*self._chance.sample((1, 3), 2))
        else:
            table = self._table(number) if action != "sequences" else ""
            self._emit(action, number, table)
            if action in SCHEMA_CHANGES and self._chance.random() < 0.4:  # what it has changed is used at once
                self._emit(self._chance.choice(("write", "query")), self._chance.randint(1, 3), self._table(1, newest=True))

    def _table(self, number: int, newest: bool = False) -> str:
        """None, for the rule to choose; or one of the newest, which so get several features."""
        tables = self._catalog(number).objects["table", ""][-1 if newest else -2:]
        return self._chance.choice(tables) if tables and self._chance.random() < 0.4 else ""

    def _interleave(self, holder: int, other: int) -> None:
        """One session has a transaction open, and the other works, mostly on the same table, until it has to wait."""
        table = self._chance.choice(self._catalog(holder).objects["table", ""] or [""])
        self._emit("begin", holder)
        for _ in range(3):
            self._emit("inside_transaction", holder, self._chance.choice((table, table, "")))
            if blocked := self._emit("beside_transaction", other, self._chance.choice((table, table, ""))):
                self.script.append(blocked)
                self._emit("end", holder)
                self._session(other).run(blocked)
                return
        self._emit("end", holder)

    def _session(self, number: int) -> Session:
        if number not in self._sessions:
            self._sessions[number] = Session(self._plain.address_of(number), lock_timeout="200ms")
        return self._sessions[number]

    def _catalog(self, number: int) -> Catalog:
        if number not in self._catalogs:
            self._catalogs[number] = Catalog(self._session(number))
        return self._catalogs[number]

    def _play(self, step: Step) -> None:
        self._session(step.session).run(step)
        self.script.append(step)

    def _expand(self, rule: str, form: str, number: int, table: str) -> Script:
        for _ in range(ATTEMPTS):
            expansion = Expansion(self._grammar, self._catalog(number), table)
            with contextlib.suppress(Missing):
                statements = [sql.strip() for sql in expansion.expand(form).split(";; ")]
                prepared = rule in ("query", "write", "change") and self._chance.random() < 0.3
                return [Step(sql, number, expansion.data if "STDIN" in sql else "", prepared and not sql.startswith("COPY"))
                        for sql in statements]
        return []

    def _try(self, step: Step) -> str:
        """Its SQLSTATE. An error leaves the transaction as it was."""
        session = self._session(step.session)
        if session.status == "I":
            return session.run(step).sqlstate
        session.rows("SAVEPOINT attempt")
        sqlstate = session.run(step).sqlstate
        if session.status != "I":
            session.rows("ROLLBACK TO attempt; RELEASE attempt")
        return sqlstate or session.run(step).sqlstate

    def _emit(self, rule: str, number: int, table: str = "") -> Step | None:
        """Adds the steps of a rule. Most of those that fail are tried anew. One that would wait is returned instead."""
        if rule == "end":
            self._play(Step(self._chance.choice(("COMMIT", "COMMIT", "COMMIT", "ROLLBACK")), number))
            self._catalogs.clear()
            return None
        for attempt in range(ATTEMPTS):
            if self._session(number).status == "E":
                break
            if attempt % 3 == 0:  # or the forms that fit few tables would hardly occur
                form = self._grammar.form(rule)
            if not (steps := self._expand(rule, form, number, table)):
                continue
            sqlstate = self._try(steps[0])
            if sqlstate == WOULD_WAIT:
                return steps[0]
            if sqlstate and self._chance.random() > {"23": 0.5, "40": 1, "XX": 0}.get(sqlstate[:2], 0.04):
                continue
            self.script.append(steps[0])
            for step in steps[1:]:
                self._play(step)
            if rule in ("query", "write", "change"):
                self._repeatable += steps
            else:
                self._catalogs.clear()
            break
        return None


def generate(plain: Plain, seed: int, options: Options = Options()) -> Script:
    """The same for each set-up. The plain server is left with what the script has made."""
    plain.reset()
    with contextlib.closing(_Generator(plain, seed, options)) as generator:
        generator.generate()
        return generator.script
