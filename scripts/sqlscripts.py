"""Builds the extension's install and update scripts. sql/updates/README.md has the rules."""

import hashlib
import pathlib
import re
from collections.abc import Iterator

import sqlobjects

GUARD = '\\echo Use "{}" to load this file. \\quit\n'
REPLACEABLE = re.compile(r"CREATE (?=(?:FUNCTION|PROCEDURE|VIEW)\b)")
NAMED_OBJECT = re.compile(r"CREATE (?:UNLOGGED )?(?:TABLE|TYPE|DOMAIN|SEQUENCE|SCHEMA|ACCESS METHOD|EVENT TRIGGER) [\w.]+")


def install_script(root: pathlib.Path) -> str:
    parts = [f"-- {name}\n{(root / name).read_text()}" for name in sqlobjects.sources(root)]
    return "\n".join([GUARD.format("CREATE EXTENSION pgquorum"), *parts])


def statements(script: str) -> list[str]:
    return list(sqlobjects.statements(re.sub(r"\A\\echo .*\n", "", script)))


def changed_statements(released: str, current: str) -> Iterator[str]:
    """The statements that turn an installation of `released` into one of `current`, as far as they can be derived."""
    old = set(statements(released))
    old_objects = {match.group() for match in map(NAMED_OBJECT.match, old) if match}
    for statement in statements(current):
        named = NAMED_OBJECT.match(statement)
        if statement in old or (named and named.group() in old_objects):
            continue
        yield statement.replace("CREATE", "CREATE OR REPLACE", 1) if REPLACEABLE.match(statement) else statement


def released_scripts(folder: pathlib.Path) -> dict[str, str]:
    """Raises ValueError for a script that is not the released one."""
    pinned = {name: digest for digest, name in map(str.split, (folder / "SHA256SUMS").read_text().splitlines())}
    for path in folder.glob("pgquorum--*.sql"):
        if hashlib.sha256(path.read_bytes()).hexdigest() != pinned.get(path.name):
            raise ValueError(f"sql/updates/{path.name} does not match SHA256SUMS; a released script never changes")
    return {name: (folder / name).read_text() for name in pinned}


def all_scripts(root: pathlib.Path, version: str) -> dict[str, str]:
    """Every script that is installed, by file name."""
    folder = root / "sql/updates"
    scripts = released_scripts(folder)
    current = scripts[f"pgquorum--{version}.sql"] = install_script(root)
    for start in folder.glob(f"[0-9]*--{version}"):
        released = scripts[f"pgquorum--{start.name.split('--')[0]}.sql"]
        derived = [f"{statement};\n" for statement in changed_statements(released, current)]
        guard = GUARD.format("ALTER EXTENSION pgquorum UPDATE")
        by_hand = [path.read_text() for path in sorted(start.glob("*.sql")) if not path.name.startswith("end_")]
        end = [path.read_text() for path in sorted(start.glob("end_*.sql"))]
        scripts[f"pgquorum--{start.name}.sql"] = "\n".join([guard, *by_hand, *derived, *end])
    return scripts
