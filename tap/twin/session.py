"""A connection that keeps answers as the server sent them, and whose statement may wait while others work."""
import dataclasses
import select
import socket
import struct
import time
import zlib
from typing import NamedTuple

from pgquorum_tap import protocol

from .script import Step

DEADLINE_S = 90  # above the product's own timeouts of 30 s and 60 s
FIRST_USER_OID = 16384
Row = tuple[str | None, ...]


class Address(NamedTuple):
    host: str
    port: int
    user: str
    database: str = "postgres"

    def conninfo(self) -> str:
        return f"host={self.host} port={self.port} user={self.user} dbname={self.database}"


class Failed(Exception):
    """A statement of the rig itself has failed."""


@dataclasses.dataclass
class Result:
    tag: str = ""
    columns: tuple[str, ...] = ()
    rows: list[Row] = dataclasses.field(default_factory=list)


@dataclasses.dataclass
class Outcome:
    """Of one step: the results of the statements that completed, and then perhaps an error."""
    results: list[Result] = dataclasses.field(default_factory=list)
    sqlstate: str = ""
    message: str = ""
    lost: bool = False  # the connection has ended
    detail: str = ""

    def error(self) -> str:
        return f"{self.sqlstate} {self.message}".strip() or ("the connection was closed" if self.lost else "")


def _decode(data: bytes) -> str:
    return data.decode(errors="backslashreplace")


def _columns(body: bytes) -> tuple[str, ...]:
    """Names and types. The OIDs of a user's types differ between servers."""
    columns, rest = [], body[2:]
    while rest:
        name, _, rest = rest.partition(b"\0")
        oid, rest = int.from_bytes(rest[6:10], "big"), rest[18:]
        columns.append(f"{_decode(name)}:{oid if oid < FIRST_USER_OID else 'own'}")
    return tuple(columns)


def _cells(body: bytes) -> Row:
    cells, at = [], 2
    while at < len(body):
        size = struct.unpack_from("!i", body, at)[0]
        cells.append(None if size < 0 else _decode(body[at + 4:at + 4 + size]))
        at += 4 + max(size, 0)
    return tuple(cells)


class Session:
    def __init__(self, address: Address, **settings: str) -> None:
        self.status = "I"  # as in ReadyForQuery: idle, in a Transaction, or in one with an Error
        self._socket = socket.create_connection((address.host, address.port), DEADLINE_S)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._input = bytearray()
        self._is_idle = False
        self._parsed: set[str] = set()
        self._step, self._outcome, self._result = Step(), Outcome(), Result()
        self._send(protocol.startup(user=address.user, database=address.database, client_encoding="UTF8", **settings))
        greeting = self.poll(DEADLINE_S)
        if greeting is None or greeting.error():
            self.close()
            raise Failed(f"no login at {address}: {greeting.error() if greeting else 'no answer'}")

    def start(self, step: Step) -> None:
        self._step, self._outcome, self._result = step, Outcome(), Result()
        self._is_idle = False
        if step.prepared:
            name = f"s{zlib.crc32(step.sql.encode())}"
            parse = b"" if step.sql in self._parsed else protocol.parse(name, step.sql)
            self._send(parse + protocol.bind(name) + protocol.describe("", "P") + protocol.execute() + protocol.SYNC)
        else:
            self._send(protocol.message("Q", step.sql.encode(errors="surrogateescape") + b"\0"))

    def poll(self, timeout_s: float) -> Outcome | None:
        """What the step came to, or None while it runs."""
        end = time.monotonic() + timeout_s
        while not self._outcome.lost:
            while len(self._input) >= 5 and len(self._input) > (size := int.from_bytes(self._input[1:5], "big")):
                kind, body = chr(self._input[0]), bytes(self._input[5:size + 1])
                del self._input[:size + 1]
                if kind == "Z":
                    self.status, self._is_idle = body.decode(), True
                    return self._outcome
                self._take(kind, body)
            if not select.select([self._socket], [], [], max(0, end - time.monotonic()))[0]:
                return None
            try:
                received = self._socket.recv(1 << 16)
            except ConnectionError:
                received = b""
            self._input += received
            self._outcome.lost = not received
        return self._outcome

    def run(self, step: Step) -> Outcome:
        self.start(step)
        if (outcome := self.poll(DEADLINE_S)) is None:
            raise Failed(f"no answer to {step}")
        return outcome

    def rows(self, sql: str) -> list[Row]:
        """Of the last statement; all must succeed."""
        outcome = self.run(Step(sql))
        if outcome.error():
            raise Failed(f"{outcome.error()}, in {' '.join(sql.split())[:200]}")
        return outcome.results[-1].rows

    def texts(self, sql: str) -> list[list[str]]:
        return [[cell or "" for cell in row] for row in self.rows(sql)]

    def value(self, sql: str) -> str:
        return self.texts(sql)[0][0]

    def close(self) -> None:
        """An idle session has dropped its temporary objects and locks when this returns."""
        self._send(protocol.message("X"))
        if self._is_idle:
            self.poll(DEADLINE_S)
        self._socket.close()

    def _send(self, data: bytes) -> None:
        try:
            self._socket.sendall(data)
        except OSError:
            pass  # poll() finds the end of the connection, after the server's last words

    def _take(self, kind: str, body: bytes) -> None:
        if kind == "T":
            self._result.columns = _columns(body)
        elif kind in "Dd":
            self._result.rows.append(_cells(body) if kind == "D" else (_decode(body),))
        elif kind == "C":
            self._result.tag = _decode(body[:-1])
            self._outcome.results.append(self._result)
            self._result = Result()
        elif kind == "E":
            fields = {field[:1]: _decode(field[1:]) for field in body.split(b"\0")}
            self._outcome.sqlstate, self._outcome.message = fields[b"C"], fields[b"M"]
            self._outcome.detail = fields.get(b"D", "")
        elif kind == "G":
            self._send(protocol.message("d", self._step.data.encode(errors="surrogateescape")) + protocol.message("c"))
        elif kind == "1":
            self._parsed.add(self._step.sql)
