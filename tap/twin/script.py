"""A script is a list of steps. Its text is SQL, with comments that say who sends a statement and what happens between two."""
import dataclasses
import re

from . import psql

EVENTS = ("reconnect", "switchover", "kill", "dump", "backup", "move")
DIRECTIVE = re.compile(r"^-- @(\w+) ?(\w*)\n", re.M)


@dataclasses.dataclass(frozen=True)
class Step:
    """A statement or an event."""
    sql: str = ""
    session: int = 1
    data: str = ""  # for COPY FROM STDIN
    prepared: bool = False  # by the extended protocol, parsed once for each connection
    unchecked: bool = False  # its rows are not defined, nor the errors that depend on them
    event: str = ""

    def __str__(self) -> str:
        return f"@event {self.event}" if self.event else self.sql


Script = list[Step]


def render(script: Script) -> str:
    lines, session = [], 1
    for step in script:
        if step.session != session:
            session = step.session
            lines.append(f"-- @session {session}")
        lines += ["-- @prepared"] * step.prepared + ["-- @unchecked"] * step.unchecked
        lines.append(f"-- {step}" if step.event else f"{step.sql};")
        if psql.INLINE_DATA.search(psql.summary(step.sql)):
            lines.append(f"{step.data}\\.")
    return "".join(f"{line}\n" for line in lines)


def parse(text: str) -> Script:
    """Of psql's own commands only \\connect counts, as a new connection."""
    script, session = [], 1
    for piece in psql.split(text if text.endswith("\n") else text + "\n"):
        flags = set()
        for word, argument in DIRECTIVE.findall(piece):
            if word == "session" and argument.isdigit() and int(argument) > 0:
                session = int(argument)
            elif word == "event" and argument in EVENTS:
                script.append(Step(session=session, event=argument))
            elif word in ("prepared", "unchecked"):
                flags.add(word)
            else:
                raise ValueError(f"unknown directive: -- @{word} {argument}")
        sql, data, command = psql.parts(piece)
        if sql:
            script.append(Step(sql, session, data, "prepared" in flags, "unchecked" in flags))
        if command in ("\\c", "\\connect"):
            script.append(Step(session=session, event="reconnect"))
    return script
