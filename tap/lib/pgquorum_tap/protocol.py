"""A client of PostgreSQL's protocol that sends exactly the messages that a test names."""
import socket
import struct


def message(kind, body=b""):
    return kind.encode() + struct.pack("!I", len(body) + 4) + body


def _text(value):
    return value.encode() + b"\0"


def packet(body):
    return struct.pack("!I", len(body) + 4) + body


def startup(version=3 << 16, **parameters):
    return packet(struct.pack("!I", version) + b"".join(_text(name) + _text(value) for name, value in parameters.items()) + b"\0")


def query(sql):
    return message("Q", _text(sql))


def parse(name, sql):
    return message("P", _text(name) + _text(sql) + b"\0\0")


def bind(name, *values, portal=""):
    cells = b"".join(struct.pack("!I", len(value)) + value.encode() for value in values)
    return message("B", _text(portal) + _text(name) + struct.pack("!HH", 0, len(values)) + cells + b"\0\0")


def describe(name, kind="S"):
    return message("D", kind.encode() + _text(name))


def execute(portal="", rows=0):
    return message("E", _text(portal) + struct.pack("!I", rows))


def close(name):
    return message("C", b"S" + _text(name))


SYNC, FLUSH = message("S"), message("H")


class Client:
    """Answers are lists of (type, content): the SQLSTATE of an error or notice, the cells of a row, else the body."""

    def __init__(self, host, port, source=None, **parameters):
        self.address = (host, port)
        self.socket = socket.create_connection(self.address, timeout=60, source_address=source and (source, 0))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._input = self.socket.makefile("rb")
        if parameters:
            self.greeting = self.ask(startup(**parameters))
            assert self.greeting[-1] == ("Z", b"I"), self.greeting

    @property
    def pid(self):
        return int.from_bytes(dict(self.greeting)["K"][:4], "big")

    def send(self, *messages):
        self.socket.sendall(b"".join(messages))

    def read(self, until="Z"):
        """Up to a message of one of these types, or to the end of the connection, which shows as ("", b"")."""
        answers = []
        while not answers or answers[-1][0] not in until:
            answers.append(self._next())
        return answers

    def _next(self):
        try:
            header = self._input.read(5)
        except ConnectionResetError:
            header = b""
        if len(header) < 5:
            return "", b""
        kind, body = chr(header[0]), self._input.read(struct.unpack("!I", header[1:])[0] - 4)
        if kind in "EN":
            self.last_report = body
            return kind, next(field[1:].decode() for field in body.split(b"\0") if field.startswith(b"C"))
        if kind == "D":
            cells, rest = [], body[2:]
            while rest:
                size = struct.unpack("!i", rest[:4])[0]
                cells.append(None if size < 0 else rest[4:4 + size].decode())
                rest = rest[4 + max(size, 0):]
            return kind, tuple(cells)
        return kind, body

    def ask(self, *messages, until="Z"):
        self.send(*messages)
        return self.read(until)

    def value(self, sql):
        """The first cell of the last row, or the SQLSTATE of the error."""
        results = [content for kind, content in self.ask(query(sql)) if kind in ("D", "E")]
        return None if not results else results[-1] if isinstance(results[-1], str) else results[-1][0]

    def cancel(self, address=None, secret=None):
        key = dict(self.greeting)["K"]
        with socket.create_connection(address or self.address, timeout=60) as connection:
            connection.sendall(packet(struct.pack("!I", 80877102) + key[:4] + (secret or key[4:])))
            connection.recv(1)

    def close(self):
        self._input.close()
        self.socket.close()
