"""What schema changes cost: a generated migration history beside plain PostgreSQL, and statements among few and many tables."""
import contextlib
import random
import typing

import comparison
import cost
import rivals
from effort import effort
from pgquorum_tap.sites import GROUP, Sites

MIGRATIONS = effort(200, 12)
PROBES = effort(4, 1)
SETTINGS = {"autovacuum": "off", "checkpoint_timeout": "30min"}

Migration = list[str]


class Plain(Sites):  # type: ignore[misc]
    """One server without pgquorum."""

    extension = "plpgsql"

    def __init__(self) -> None:
        super().__init__(nodes=1, settings={**SETTINGS, "shared_preload_libraries": "", "wal_level": "replica",
                                            "track_commit_timestamp": "off"})

    def settle(self, *tables: str, timeout: int = 60) -> None:
        pass


class TwoSites(Sites):  # type: ignore[misc]
    """The schema public is replicated."""

    def __init__(self) -> None:
        super().__init__(settings={**SETTINGS, "max_prepared_transactions": "10"})

    def up(self) -> "TwoSites":
        super().up()
        self.group(doors=False)
        self.at("node1", f"SELECT system.add_replicated_schema('{GROUP}', 'public')")
        return self


class FewTables(TwoSites):
    """Each table refers to the one before, and every fourth has a sequence."""

    tables = effort(100, 5)

    def up(self) -> "FewTables":
        super().up()
        fillers = [f"CREATE TABLE filler{n} (id {'bigint' if n % 4 else 'bigserial'} PRIMARY KEY,"
                   f" parent bigint REFERENCES filler{n - 1})" for n in range(1, self.tables)]
        _milliseconds(self, [_new_table("filler0", None)] + [fillers[n:n + 10] for n in range(0, len(fillers), 10)])
        return self


class ManyTables(FewTables):
    tables = effort(1000, 10)


def _new_table(name: str, parent: typing.Optional[str]) -> Migration:
    reference = f" REFERENCES {parent}" if parent else ""
    return [f"CREATE TABLE {name} (id bigserial PRIMARY KEY, parent bigint{reference}, name varchar(100) NOT NULL,"
            " body text, created timestamptz NOT NULL DEFAULT now())",
            f"CREATE INDEX ON {name} (parent)"]


def _seed(name: str) -> Migration:
    return [f"INSERT INTO {name} (name) SELECT 'row ' || i FROM generate_series(1, 5) i"]


def _changes(table: str, other: str, new: str) -> list[Migration]:
    """`new`: a name that nothing has yet."""
    alter = f"ALTER TABLE {table}"
    return [[f"{alter} ADD {new} text"],
            [f"{alter} ADD {new} boolean NOT NULL DEFAULT false", f"COMMENT ON COLUMN {table}.{new} IS 'a flag'"],
            [f"{alter} ADD {new} integer", f"UPDATE {table} SET {new} = length(name)", f"{alter} ALTER {new} SET NOT NULL"],
            [f"{alter} ADD {new} bigint REFERENCES {other}", f"CREATE INDEX ON {table} ({new})"],
            [f"CREATE UNIQUE INDEX {new} ON {table} (name, created)"],
            [f"{alter} ADD {new}_old integer", f"{alter} RENAME {new}_old TO {new}", f"{alter} ALTER {new} TYPE bigint"],
            [f"{alter} ADD {new} jsonb", f"{alter} DROP {new}"],
            [f"CREATE TYPE {new} AS ENUM ('on', 'off')", f"{alter} ADD {new} {new} DEFAULT 'on'"],
            [f"CREATE VIEW {new} AS SELECT a.id, b.name FROM {table} a JOIN {other} b ON b.id = a.parent"],
            [f"CREATE FUNCTION {new}() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END'",
             f"CREATE TRIGGER {new} BEFORE UPDATE ON {table} FOR EACH ROW EXECUTE FUNCTION {new}()"]]


def _history(prefix: str) -> typing.Iterator[Migration]:
    """The same in each round but for its names. Each migration records itself, as those of frameworks do."""
    chance = random.Random(1)
    tables: list[str] = []
    yield [f"CREATE TABLE {prefix}_versions (version bigint PRIMARY KEY)"]
    for version in range(MIGRATIONS):
        name = f"{prefix}_{version}"
        if not tables or chance.random() < 0.3:
            migration = _new_table(name, chance.choice(tables) if tables else None)
            migration += _seed(name) if chance.random() < 0.3 else []
            tables.append(name)
        else:
            migration = chance.choice(_changes(chance.choice(tables), chance.choice(tables), name))
        yield migration + [f"INSERT INTO {prefix}_versions VALUES ({version})"]


def _milliseconds(servers: Sites, migrations: typing.Iterable[Migration], warm_up: typing.Iterable[Migration] = ()) -> float:
    """CPU time of all processes of the servers. The migrations run in one new session, each in a transaction."""
    def run(some: typing.Iterable[Migration]) -> float:
        for migration in some:
            for statement in ("BEGIN", *migration, "COMMIT"):
                session.cursor().execute(statement)
        servers.settle()
        return 1000 * sum(cost.processor_seconds(servers).values())
    before = 1000 * sum(cost.processor_seconds(servers).values())
    with contextlib.closing(servers.connect("node1")) as session:
        session.autocommit = True
        before = run(warm_up) if warm_up else before
        return run(migrations) - before


def history(servers: rivals.Rivals, table: comparison.Comparison, rounds: int) -> None:
    ours, plain = zip(*([_milliseconds(servers[kind], _history(f"round{n}")) for kind in (TwoSites, Plain)]
                        for n in range(rounds)))
    table.row(f"a history of {MIGRATIONS} migrations: ms of CPU time", ("two sites", ours), ("plain PostgreSQL", plain), "≤10")


def _probes(count: int) -> list[Migration]:
    """Every kind of migration on a table of its own. They leave nothing behind."""
    changes = [step for n in range(len(_changes("", "", ""))) for step in _changes("probe", "filler0", f"probe{n}")[n]]
    drops = ["DROP TABLE probe CASCADE", "DROP TYPE probe7", "DROP FUNCTION probe9"]
    return count * [_new_table("probe", "filler0") + _seed("probe"), changes[:9], changes[9:], drops]


def many_tables(servers: rivals.Rivals, table: comparison.Comparison, rounds: int) -> None:
    statements = sum(map(len, _probes(PROBES)))
    groups = (servers[ManyTables], servers[FewTables])
    many, few = zip(*([_milliseconds(group, _probes(PROBES), _probes(2)) / statements for group in groups]
                      for _ in range(rounds)))
    table.row("a statement of a migration: ms of CPU time", (f"among {ManyTables.tables} tables", many),
              (f"among {FewTables.tables}", few), "≤1.2")
