"""Scripts from SQL files and isolation specs that the caller names."""
import itertools
import pathlib
import re
from collections.abc import Iterator

from ..script import Script, Step, parse

SPEC_TOKEN = re.compile(r'#[^\n]*|\{(?P<sql>.*?)\}(?=[ \t]*(?:#[^\n]*)?$)|\([^)]*\)|"(?P<quoted>[^"]*)"|(?P<word>\w+)',
                        re.S | re.M)
KEYWORDS = ("setup", "teardown", "session", "step", "permutation")
MOST_PERMUTATIONS = 50  # of a spec that lists none


def read(path: pathlib.Path) -> str:
    return path.read_text(encoding="utf-8", errors="surrogateescape")


def _interleavings(sessions: list[Script]) -> Iterator[Script]:
    if not any(sessions):
        yield []
    for at, steps in enumerate(sessions):
        if steps:
            yield from ([steps[0], *rest] for rest in _interleavings([*sessions[:at], steps[1:], *sessions[at + 1:]]))


def permutations(spec: str) -> list[Script]:
    """Sessions get the odd numbers from 3 on. Teardowns are left out: the final rows are to be compared."""
    clauses: list[list[str]] = []
    for token in SPEC_TOKEN.finditer(spec):
        if token["word"] in KEYWORDS:
            clauses.append([token["word"]])
        elif clauses and token.lastgroup:
            clauses[-1].append(token[token.lastgroup].strip())
    setup: Script = []
    steps: dict[str, Step] = {}
    orders: list[Script] = []
    session = 1
    for keyword, *words in clauses:
        if keyword == "session":
            session += 2
        elif keyword == "setup":
            setup.append(Step(words[0], session))
        elif keyword == "step":
            steps[words[0]] = Step(words[1], session)
        elif keyword == "permutation":
            orders.append([steps[name] for name in words])
    sessions = [[step for step in steps.values() if step.session == number] for number in range(3, session + 1, 2)]
    return [setup + order for order in orders or list(itertools.islice(_interleavings(sessions), MOST_PERMUTATIONS))]


def scripts(path: pathlib.Path) -> list[tuple[str, Script]]:
    """The SQL files below a folder make one script, in the order of their names and each on a new connection, as migrations
    do. Each permutation of a spec is a script."""
    def natural(file: pathlib.Path) -> str:
        return re.sub(r"\d+", lambda number: number.group().zfill(20), str(file))
    files = sorted(path.rglob("*"), key=natural) if path.is_dir() else [path]
    steps = [step for file in files if file.suffix == ".sql" for step in (*parse(read(file)), Step(event="reconnect"))]
    found = [(str(path), steps[:-1])] if steps else []
    for file in files:
        if file.suffix == ".spec":
            found += [(f"{file} #{number}", script) for number, script in enumerate(permutations(read(file)), 1)]
    if not found:
        raise ValueError(f"{path} has no statement in a .sql or .spec file")
    return found
