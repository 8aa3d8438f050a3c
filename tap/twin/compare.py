"""What differs between plain PostgreSQL and a set-up, and of which kind the difference is. Needs no server."""
import collections
import dataclasses
import difflib
import re
from collections.abc import Iterable

from . import psql
from .script import Step
from .session import Outcome, Result, Row

KINDS = {
    "crash": "a process died, or the connection ended",
    "hang": "no answer in time",
    "internal": "an error of class XX",
    "error": "an error that plain PostgreSQL does not raise",
    "success": "no error where plain PostgreSQL raises one",
    "wait": "only one of the two waits for a lock",
    "result": "other rows, columns or command tags",
    "rows": "a table has other rows",
    "schema": "the schema dumps differ",
    "event": "an event, or the catching up of a copy, failed",
    "order": "the same rows in another order, without ORDER BY",
    "plan": "EXPLAIN prints something else",
    "gaps": "a table differs only in the numbers that sequences gave",
}
SHOWN_ROWS = 3
# Classes of errors that depend on which rows a statement meets: too many of them, a bad value, a constraint, a view's check.
OF_THE_ROWS = ("21", "22", "23", "44")


@dataclasses.dataclass(frozen=True)
class Difference:
    kind: str
    subject: str  # the statement, event, table or object
    plain: str
    ours: str
    detail: str = ""  # of the set-up's error

    def signature(self) -> tuple[str, ...]:
        """What stays the same while a script shrinks."""
        return self.kind, self.subject, self.ours[:5] if self.kind in ("error", "internal") else ""


@dataclasses.dataclass
class Table:
    rows: list[Row]
    numbered: frozenset[int] = frozenset()  # positions of the columns that sequences fill
    logged: bool = True

    def without_numbers(self) -> tuple[collections.Counter[Row], list[int]]:
        """Gaps leave the other columns, and the count of distinct numbers, as they are."""
        others = (tuple(cell if at not in self.numbered else cell and "#" for at, cell in enumerate(row)) for row in self.rows)
        return collections.Counter(others), [len({row[at] for row in self.rows}) for at in sorted(self.numbered)]


@dataclasses.dataclass
class State:
    tables: dict[str, Table]
    schema: dict[str, str]  # the entries of a dump, by their headings


def _only_in(these: Iterable[Row], those: Iterable[Row]) -> str:
    rows = list((collections.Counter(these) - collections.Counter(those)).elements())
    return f"{len(rows)} rows of its own {str(sorted(rows, key=repr)[:SHOWN_ROWS])[:400]}"


def _text(outcome: Outcome) -> str:
    return outcome.error() or "; ".join(result.tag for result in outcome.results)


def _results(sql: str, query: str, plain: Result, ours: Result) -> Difference | None:
    if plain == ours:
        return None
    if (plain.tag, plain.columns) != (ours.tag, ours.columns):
        return Difference("result", sql, f"{plain.tag} {plain.columns}", f"{ours.tag} {ours.columns}")
    if plain.tag == "EXPLAIN":
        return Difference("plan", sql, str(plain.rows[:1]), str(ours.rows[:1]))
    if collections.Counter(plain.rows) != collections.Counter(ours.rows):
        return Difference("result", sql, _only_in(plain.rows, ours.rows), _only_in(ours.rows, plain.rows))
    first = next(pair for pair in zip(plain.rows, ours.rows) if pair[0] != pair[1])
    return Difference("result" if psql.is_ordered(query) else "order", sql, *(f"next comes {row}" for row in first))


def failure(step: Step, ours: Outcome, plain: str = "") -> Difference:
    """The difference that a set-up's error is, if plain PostgreSQL does not raise it too."""
    kind = "crash" if ours.lost else "internal" if ours.sqlstate[:2] == "XX" else "error"
    return Difference(kind, step.sql, plain, _text(ours), ours.detail)


def outcomes(step: Step, plain: Outcome, ours: Outcome, query: str = "") -> list[Difference]:
    """`query` defines the step's rows, if another statement does."""
    if ours.lost > plain.lost or (ours.sqlstate[:2] == "XX" and ours.error() != plain.error()):
        return [failure(step, ours, _text(plain))]
    if step.unchecked and ours.sqlstate[:2] in ("", plain.sqlstate[:2], *OF_THE_ROWS):
        return []
    if ours.sqlstate != plain.sqlstate:
        wanted = _text(plain)
        return [failure(step, ours, wanted) if ours.sqlstate else Difference("success", step.sql, wanted, _text(ours))]
    if len(plain.results) != len(ours.results) and not plain.sqlstate:
        return [Difference("result", step.sql, _text(plain), _text(ours))]
    return [found for pair in zip(plain.results, ours.results) if (found := _results(step.sql, query or step.sql, *pair))]


def states(plain: State, ours: State, place: str) -> list[Difference]:
    found = []
    for heading in sorted(plain.schema.keys() | ours.schema.keys()):
        lines = list(difflib.ndiff(plain.schema.get(heading, "").splitlines(), ours.schema.get(heading, "").splitlines()))
        if any(line[0] != " " for line in lines):
            sides = (re.sub(r"\s+", " ", " ".join(line[2:] for line in lines if line[0] == sign)).strip() for sign in "-+")
            found.append(Difference("schema", f"{heading} at {place}", *sides))
    return found + tables(plain.tables, ours.tables, place)


def tables(plain: dict[str, Table], ours: dict[str, Table], place: str) -> list[Difference]:
    found = []
    for name in sorted(plain.keys() & ours.keys()):
        wanted, got = plain[name], ours[name]
        if collections.Counter(wanted.rows) != collections.Counter(got.rows):
            kind = "gaps" if wanted.without_numbers() == got.without_numbers() else "rows"
            found.append(Difference(kind, f"{name} at {place}", _only_in(wanted.rows, got.rows), _only_in(got.rows, wanted.rows)))
    return found


def renumbered(original: dict[str, Table], copy: dict[str, Table], place: str) -> list[Difference]:
    """Within a set-up, the numbers that sequences have given are values like any other."""
    return [dataclasses.replace(found, kind="rows") for found in tables(original, copy, place) if found.kind == "gaps"]
