"""Statements of Debian's sqlsmith, on a schema of the generator's."""
import contextlib
import re

from pgquorum_tap.cluster import run

from ..script import Script, Step
from ..session import Session
from ..setups import Plain
from . import generator

# sqlsmith quotes no name.
SCHEMA = generator.Options(steps=16, rows=8, actions=("create", "change"), names="plain")
FUNCTIONS = "SELECT proname, max(provolatile::text) FROM pg_proc GROUP BY 1"  # i, s or v
# Which rows these choose, and in which order they see them, is the server's choice.
UNDEFINED = re.compile(r"\b(limit|tablesample|over|update|insert|merge)\b")
TOO_SLOW = "57014"


def _defined(sql: str) -> str:
    """Nearly every statement has LIMIT without ORDER BY. A subquery of one column gets an order, and the others no limit."""
    return re.sub(r"\blimit \d+\b(?! offset)", "", sql).replace(" limit 1 offset ", " order by 1 fetch first row only offset ")


def generate(plain: Plain, seed: int, statements: int) -> Script:
    """Each statement is rolled back. Those that call volatile functions, which can end sessions or sleep, are left out."""
    script = [step for step in generator.generate(plain, seed, SCHEMA) if step.session == 1]
    address = plain.address_of(1)
    output = run("sqlsmith", f"--target={address.conninfo()}", f"--seed={seed}", f"--max-queries={statements}", "--dry-run",
                 "--exclude-catalog").stdout
    with contextlib.closing(Session(address, statement_timeout="500ms")) as session:
        volatility = {name: kind for name, kind in session.texts(FUNCTIONS)}
        for sql in filter(None, (_defined(text.strip()) for text in output.split(";\n"))):
            called = {volatility.get(name, "v") for name in re.findall(r"\w\.(\w+)\(", sql)}
            if "v" in called:
                continue
            session.rows("BEGIN")
            outcome = session.run(Step(sql))
            session.rows("ROLLBACK")
            # An error in an expression comes or not, depending on the plan. Syntax errors would test nothing.
            if outcome.sqlstate != TOO_SLOW and outcome.sqlstate[:2] not in ("42", "XX"):
                unchecked = bool(outcome.sqlstate or "s" in called or UNDEFINED.search(sql))
                script += [Step("BEGIN"), Step(sql, unchecked=unchecked), Step("ROLLBACK")]
    return script
