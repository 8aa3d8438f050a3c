"""What applying costs for rows with foreign keys, and how much memory a large value takes."""
import contextlib
import pathlib
import re

import comparison
import cost
import rivals
from pgquorum_tap.sites import GROUP

PARENTS = ("customer", "product", "store")
PARENT_ROWS = 1000
SALE = ("id bigint PRIMARY KEY, customer int REFERENCES {0}customer, product int REFERENCES {0}product,"
        " store int REFERENCES {0}store, amount numeric(8, 2), sold timestamptz")
SALES = (f"INSERT INTO {{0}}sale SELECT i, i % {PARENT_ROWS}, i * 7 % {PARENT_ROWS}, i * 13 % {PARENT_ROWS},"
         " i % 9973 / 100.0, now() FROM generate_series({1}, {2}) i")
SALE_ROWS = 16_000
VALUE_BYTES = 72 << 20
RANDOM = f"pg_read_binary_file('/dev/urandom', 0, {VALUE_BYTES})"
VALUES = {"random bytea": ("data", RANDOM), "text": ("words", f"left(encode({RANDOM}, 'base64'), {VALUE_BYTES})")}


class Shop(rivals.Quorum):
    """Beside each replicated table is one named local_… that is not replicated."""

    def connect_them(self) -> None:
        super().connect_them()
        for node in self.names():
            for prefix in ("", "local_"):
                for parent in PARENTS:
                    self.at(node, f"CREATE TABLE {prefix}{parent} (id int PRIMARY KEY)")
                self.at(node, f"CREATE TABLE {prefix}sale ({SALE.format(prefix)})")
        for table in (*PARENTS, "sale"):
            self.at("node1", f"SELECT system.add_replicated_table('{GROUP}', '{table}')")
        for parent in PARENTS:
            for node, table in (("node1", parent), ("node2", f"local_{parent}")):
                self.at(node, f"INSERT INTO {table} SELECT generate_series(0, {PARENT_ROWS - 1})")


class SmallBuffers(rivals.Quorum):
    """The shared buffers that a process has touched count as its memory."""

    def __init__(self) -> None:
        super().__init__()
        self._settings["shared_buffers"] = "4MB"

    def connect_them(self) -> None:
        super().connect_them()
        self.replicate("CREATE TABLE large (id serial PRIMARY KEY, data bytea, words text)", "large")


def _row_costs(shop: Shop, first: int, rows: int) -> tuple[float, float]:
    """µs of CPU time a row at node2: of applying, and of one INSERT into the local table."""
    before = shop.seconds()[0]
    shop.at("node1", SALES.format("", first, first + rows - 1))
    shop.await_applied()
    applying = shop.seconds()[0] - before
    with contextlib.closing(shop.connect("node2")) as session:
        before = cost.own_seconds(session.get_backend_pid())
        session.cursor().execute(SALES.format("local_", first, first + rows - 1))
        inserting = cost.own_seconds(session.get_backend_pid()) - before
    return 1e6 * applying / rows, 1e6 * inserting / rows


def foreign_keys(servers: rivals.Rivals, table: comparison.Comparison, rounds: int) -> None:
    first, applied = 1, {}
    for rows in (SALE_ROWS, 10 * SALE_ROWS):
        applied[rows], inserted = zip(*(_row_costs(servers[Shop], first + n * rows, rows) for n in range(rounds)))
        first += rounds * rows
        table.row(f"{rows} rows with three foreign keys: µs of CPU time a row", ("applied", applied[rows]),
                  ("inserted locally", inserted), "≤1.5")
    few, many = ((f"of {rows}", costs) for rows, costs in applied.items())
    table.row("µs of CPU time to apply such a row", many, few, "≤1.3")


def _peak_megabytes(pair: SmallBuffers, column: str, value: str) -> float:
    """By how much the resident memory of the apply worker grows."""
    process = pathlib.Path("/proc", str(pair.server_processes("node2", "pgquorum replication from")[0]))

    def megabytes(field: str) -> float:
        return int(re.findall(rf"{field}:\s+(\d+)", (process / "status").read_text())[0]) / 1024
    (process / "clear_refs").write_text("5")  # resets VmHWM
    before = megabytes("VmRSS")
    pair.at("node1", f"INSERT INTO large ({column}) VALUES ({value})")
    pair.await_applied()
    return megabytes("VmHWM") - before


def large_value(servers: rivals.Rivals, table: comparison.Comparison, rounds: int) -> None:
    for name, (column, value) in VALUES.items():
        peaks = [_peak_megabytes(servers[SmallBuffers], column, value) for _ in range(rounds)]
        table.row(f"applying one value, {name}: MB", ("peak memory", peaks), ("the value", [VALUE_BYTES >> 20] * rounds), "≤4")
