"""Expands the rules of grammar.txt into statements about the objects of a catalog."""
import functools
import pathlib
import random
import re
from collections.abc import Sequence
from typing import TypeVar

from .catalog import Catalog, Column
from .names import Names
from .values import SETTINGS, TYPES, copy_cell, literal

T = TypeVar("T")
CHOICE = re.compile(r"\[([^\[\]]*)\]")
SYMBOL = re.compile(r"\{([a-z_]+)(2?)('?)\}")
OF_A_TABLE = ("index", "constraint", "foreign_key", "trigger", "policy", "rule", "child")
RELATIONS = ("table", "relation", "partitioned", "view", "matview")
OBJECTS = ("sequence", "statistics", "own_type", "enum", "domain", "composite", "function", "trigger_function", "procedure",
           "aggregate", "schema")
KEYS = 40  # few enough for statements to meet the same rows


class Missing(Exception):
    """The rule needs an object of which there is none."""


@functools.cache
def _rules() -> dict[str, list[tuple[str, int]]]:
    """The alternatives of each rule, with their weights."""
    text = pathlib.Path(__file__).with_name("grammar.txt").read_text(encoding="utf-8")
    found: dict[str, list[tuple[str, int]]] = {}
    for line in re.sub(r"\n {4,}", " ", text).splitlines():
        if heading := re.fullmatch(r"(\w+):", line):
            alternatives = found[heading[1]] = []
        elif entry := re.fullmatch(r"  (?:(\d+)\* )?(.+)", line):
            alternatives.append((entry[2], int(entry[1] or 1)))
        elif line and line[0] != "#":
            raise ValueError(f"grammar.txt: {line}")
    return found


class Grammar:
    """Each seed multiplies the weights anew. Its script then dwells on a few forms, which makes it likely that they meet."""

    def __init__(self, chance: random.Random, names: Names, rows: int) -> None:
        self.chance, self.names, self.rows = chance, names, rows
        self.rules = {rule: [text for text, weight in alternatives for _ in range(weight * chance.choice((1, 1, 1, 2, 8)))]
                      for rule, alternatives in _rules().items()}

    def form(self, rule: str) -> str:
        """A text of the rule, in which only symbols are left."""
        text = self.chance.choice(self.rules[rule])
        while choice := CHOICE.search(text):
            text = text[:choice.start()] + self.chance.choice(choice[1].split("|")) + text[choice.end():]
        return SYMBOL.sub(lambda symbol: self.form(symbol[1]) if symbol[1] in self.rules else symbol[0], text)


class Expansion:
    """Of one form. A symbol that names an object means the same one throughout."""

    def __init__(self, grammar: Grammar, catalog: Catalog, table: str = "") -> None:
        self._grammar, self._catalog, self._chance, self._names = grammar, catalog, grammar.chance, grammar.names
        self._bound: dict[str, str] = {}
        self._tables = {"": table} if table else {}  # by scope
        self._columns: dict[str, Column] = {}
        self.data = ""  # for the rule's COPY

    def expand(self, text: str) -> str:
        return SYMBOL.sub(lambda symbol: self._symbol(*symbol.groups()), text)

    def _pick(self, choices: Sequence[T]) -> T:
        if not choices:
            raise Missing
        return choices[int(self._chance.random() * len(choices))]

    def _table(self, scope: str, kind: str = "table") -> str:
        if scope not in self._tables:
            self._tables[scope] = self._pick(self._catalog.objects[kind, ""])
        return self._tables[scope]

    def _column(self, scope: str, mark: str) -> Column:
        if scope + mark not in self._columns:
            columns = self._catalog.columns[self._table(scope)]
            self._columns[scope + mark] = self._pick([column for column in columns[1:] if column not in self._columns.values()])
        return self._columns[scope + mark]

    def _value(self, column: Column) -> str | None:
        values: list[str | None] = list(column.values)
        return self._pick(values if column.required else values + [None])

    def _symbol(self, name: str, scope: str, mark: str) -> str:
        if name in RELATIONS:
            if name not in ("table", "relation") and self._table(scope, name) not in self._catalog.objects[name, ""]:
                raise Missing
            return self._table(scope, name)
        if name in ("column", "value", "column_type"):
            column = self._column(scope, mark)
            return literal(self._value(column)) if name == "value" else column.name if name == "column" else column.type
        if name in ("key", "columns", "row", "series", "data"):
            return self._of_all_columns(name, [one for one in self._catalog.columns[self._table(scope)] if not one.generated])
        if name in ("fresh", "n", "rows", "builtin_type", "setting", "many_columns"):
            return self._unbound(name)
        if (key := name + scope + mark) not in self._bound:
            assert name in ("new", *OF_A_TABLE, *OBJECTS), f"grammar.txt has no symbol {name}"
            owner = self._table(scope) if name in OF_A_TABLE else ""
            self._bound[key] = self._names.new() if name == "new" else self._pick(self._catalog.objects[name, owner])
        return self._bound[key]

    def _unbound(self, name: str) -> str:
        if name == "setting":
            setting = self._pick(list(SETTINGS))
            return f"{setting} = {self._pick(SETTINGS[setting])}"
        if name == "many_columns":
            return ", ".join(f"{self._names.new(True)} {self._pick(('integer', 'numeric', 'text'))}" for _ in range(KEYS))
        if name == "n":
            return str(self._chance.randint(1, KEYS))
        return self._names.new() if name == "fresh" else str(self._grammar.rows) if name == "rows" else self._pick(TYPES)

    def _of_all_columns(self, name: str, columns: list[Column]) -> str:
        """The first column is the key."""
        key, others = self._pick(columns[:1]), columns[1:]
        if name == "key":
            return key.name
        if name == "columns":
            return ", ".join(column.name for column in columns)
        if name == "row":
            return ", ".join([literal(self._unbound("n")), *(literal(self._value(column)) for column in others)])
        if name == "series":
            cases = (" ".join(f"WHEN {n} THEN {literal(self._value(one))}::{one.type}" for n in range(3)) for one in others)
            return ", ".join(["i", *(f"CASE i % 3 {case} END" for case in cases)])
        first = self._chance.randint(KEYS, 20 * KEYS)
        self.data = "".join("\t".join([str(first + n), *(copy_cell(self._value(column)) for column in others)]) + "\n"
                            for n in range(3))
        return ""
