"""Identifiers for generated objects: awkward ones, and the words of pgquorum's own SQL."""
import functools
import hashlib
import random
import re
from collections.abc import Sequence

from pgquorum_tap import identifiers

from .. import ROOT

KINDS = ("plain", "awkward", "ours")  # each with those before it


@functools.cache
def harvest() -> tuple[list[str], list[str]]:
    """The words of sql/, and those of its statements that build SQL, where a user's names meet ours."""
    folders = [path for path in (ROOT / "sql").iterdir() if path.is_dir() and path.name != "updates"]
    free = set(identifiers.schema_names(*folders)) - identifiers.SYSTEM_COLUMNS - set(identifiers.AWKWARD)
    every = sorted(word for word in free if not word.startswith("zz_"))  # the prefix of capture triggers
    statements = (statement for folder in folders for path in folder.glob("*.sql")
                  for statement in path.read_text(encoding="utf-8").split(";\n"))
    building = {word for statement in statements if re.search(r"EXECUTE format|%I", statement)
                for word in re.findall(r"\w+", statement)}
    return every, [word for word in every if word in building]


class Names:
    """No name is given twice. A word is chosen by its hash, so an edit of the sources changes few names of a seed's script."""

    def __init__(self, chance: random.Random, kind: str) -> None:
        self._chance = chance
        self._awkward = () if kind == "plain" else identifiers.AWKWARD
        self._every, self._building = harvest() if kind == "ours" else ([], [])
        self._used: set[str] = set()

    def new(self, colliding: bool = False) -> str:
        pools: tuple[Sequence[str], ...] = (self._awkward, self._every, self._building, (), ())
        pool = self._building if colliding else pools[self._chance.randrange(len(pools))]
        salt = self._chance.randbytes(8)
        name = min((word for word in pool if word not in self._used), default=f"n{len(self._used)}",
                   key=lambda word: hashlib.md5(salt + word.encode(), usedforsecurity=False).digest())
        self._used.add(name)
        return identifiers.quote(name)
