"""The accepted differences and the open faults. An entry that would hide too much is refused when its file is read."""
import dataclasses
import pathlib
import re
import tomllib
from typing import Any

from . import ROOT, compare, script
from .compare import Difference
from .script import Step
from .setups import SETUPS

UNPROMISED = ("order", "plan", "gaps")
# Not supported, needs another state or transaction, a read-only server, an option without meaning, a dependency, or a limit.
REFUSALS = ("0A000", "55000", "25000", "25006", "22023", "2BP01", "54000")
# Any other 40001 could hide a needless conflict. This one stands where PostgreSQL may show a rewritten table as empty.
OLD_SNAPSHOT = ("40001", "^the snapshot is too old for a distributed table$")
AREAS = ("failover", "router", "multi-master", "fusion", "sharding", "backup")
LITERAL_WORDS = re.compile(r"[A-Za-z_ ]{8}")


class BadEntry(ValueError):
    pass


def _require(condition: object, entry: object, problem: str) -> None:
    if not condition:
        raise BadEntry(f"{problem}: {entry}")


def _is_narrow(pattern: str) -> bool:
    """It spells some words out, and has no alternative that matches without them."""
    probes = ("", "x", "SELECT 1", "0A000 an unrelated message", '55000 relation "t" of 3 rows')
    return bool(LITERAL_WORDS.search(pattern)) and not any(re.search(pattern, probe) for probe in probes)


def _has_section(page: str) -> bool:
    path, _, anchor = page.partition("#")
    if not path.startswith("docs/") or path.startswith("docs/design/") or not (ROOT / path).is_file():
        return False
    headings = re.findall(r"^#+ (.*)", (ROOT / path).read_text(encoding="utf-8"), re.M)
    return anchor in (re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings)


@dataclasses.dataclass(frozen=True)
class Accepted:
    kind: str
    setups: list[str]
    reason: str
    page: str
    sqlstate: str = ""
    message: str = ""
    detail: str = ""  # for a message that stands for many reasons

    def __post_init__(self) -> None:
        _require(self.kind in ("refusal", *UNPROMISED), self, f"only a refusal or one of {UNPROMISED} can be accepted")
        _require(self.setups and set(self.setups) <= set(SETUPS), self, "unknown set-up")
        _require(self.reason.strip(), self, "no reason")
        _require(_has_section(self.page), self, "no such section of the manual")
        if self.kind == "refusal":
            _require(self.sqlstate in REFUSALS or (self.sqlstate, self.message) == OLD_SNAPSHOT, self,
                     f"a refusal has one of the SQLSTATEs {REFUSALS}")
            _require(_is_narrow(self.message), self, "the message matches too much")
        else:
            _require(not (self.sqlstate or self.message or self.detail), self, "only a refusal has a SQLSTATE and a message")

    def covers(self, difference: Difference) -> bool:
        if self.kind != "refusal":
            return difference.kind == self.kind
        sqlstate, _, message = difference.ours.partition(" ")
        return (difference.kind == "error" and sqlstate == self.sqlstate and bool(re.search(self.message, message))
                and bool(re.search(self.detail, difference.detail)))


@dataclasses.dataclass(frozen=True)
class OpenFault:
    """With `cause`, the fault shows only after the step that causes it, in many ways. Such steps are left out of scripts, and
    the other patterns describe only what `script` shows."""
    name: str
    area: str
    setups: list[str]
    kind: str
    script: str
    subject: str = ""
    ours: str = ""
    cause: str = ""

    def __post_init__(self) -> None:
        _require(self.area in AREAS, self.name, f"the area is none of {AREAS}")
        _require(self.setups and set(self.setups) <= set(SETUPS), self.name, "unknown set-up")
        _require(self.kind in compare.KINDS and self.kind not in UNPROMISED, self.name, "unknown kind")
        patterns = [self.cause] if self.cause else [self.subject, self.ours]
        _require(any(map(_is_narrow, patterns)), self.name, "the signature matches too much")
        steps = script.parse(self.script)
        _require(0 < len(steps) <= 12, self.name, "its script has 1 to 12 steps")
        _require(not self.cause or any(map(self.is_caused_by, steps)), self.name, "its script lacks the cause")

    def shows_as(self, difference: Difference) -> bool:
        return (difference.kind == self.kind and bool(re.search(self.subject, difference.subject, re.S))
                and bool(re.search(self.ours, difference.ours, re.S)))

    def is_caused_by(self, step: Step) -> bool:
        return bool(self.cause and re.search(self.cause, str(step), re.S))


@dataclasses.dataclass(frozen=True)
class Lists:
    accepted: list[Accepted]
    open_faults: list[OpenFault]

    def of(self, setup: str) -> "Lists":
        return Lists([entry for entry in self.accepted if setup in entry.setups],
                     [fault for fault in self.open_faults if setup in fault.setups])

    def accepts(self, difference: Difference) -> bool:
        return any(entry.covers(difference) for entry in self.accepted)

    def open_fault(self, difference: Difference) -> OpenFault | None:
        return next((fault for fault in self.open_faults if not fault.cause and fault.shows_as(difference)), None)

    def caused_by(self, step: Step) -> OpenFault | None:
        return next((fault for fault in self.open_faults if fault.is_caused_by(step)), None)


def _entries(path: pathlib.Path, table: str, kind: Any) -> list[Any]:
    try:
        document = tomllib.loads(path.read_text(encoding="utf-8"))
        _require(set(document) <= {table}, set(document), f"every entry is a [[{table}]]")
        return [kind(**entry) for entry in document.get(table, [])]
    except (TypeError, ValueError, re.error) as error:
        raise BadEntry(f"{path.name}: {error}") from None


def load(folder: pathlib.Path = ROOT / "tap/twin") -> Lists:
    return Lists(_entries(folder / "accepted.toml", "accepted", Accepted), _entries(folder / "open.toml", "fault", OpenFault))
