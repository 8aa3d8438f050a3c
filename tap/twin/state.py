"""Reads the rows and the schema dump of a database."""
import contextlib
import re
from collections.abc import Callable

from pgquorum_tap.cluster import bindir, run

from .compare import State, Table
from .session import Address, Row, Session

OWN_SCHEMAS = "system|crdt|pgquorum_.*"
TABLES = f"""
SELECT format('%I.%I', nspname, relname), (
  SELECT string_agg((attidentity <> '' OR coalesce(pg_get_expr(adbin, adrelid), '') LIKE 'nextval(%')::int::text, ''
                    ORDER BY attnum)
  FROM pg_attribute LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
  WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped), relpersistence, relispopulated
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
WHERE relkind IN ('r', 'm') AND nspname !~ '^(pg_.*|information_schema|{OWN_SCHEMAS})$'"""
UNPOPULATED: list[Row] = [("WITH NO DATA",)]  # a schema dump says so of every materialized view
ENTRY = re.compile(r"^--\n-- Name: (.*); Type: (.*); Schema: (.*); Owner: .*\n--\n", re.M)
NOISE = re.compile(r"^(--.*|\\(un)?restrict .*|SET default_table.*|)\n", re.M)


def _schema(address: Address, without_own: Callable[[str], str]) -> dict[str, str]:
    dump = run(bindir() / "pg_dump", "--schema-only", "--no-sync", f"--exclude-schema=({OWN_SCHEMAS.replace('.*', '*')})",
               address.conninfo() + " sslmode=allow").stdout
    pieces = ENTRY.split(dump)
    entries: dict[str, str] = {}
    for name, kind, schema, body in zip(*(pieces[start::4] for start in range(1, 5))):
        is_extension = (kind, name) in (("EXTENSION", "pgquorum"), ("COMMENT", "EXTENSION pgquorum"))
        is_own = is_extension or re.fullmatch(f"pg_catalog|{OWN_SCHEMAS}", schema)  # rights of the cluster's own roles
        if not is_own and (text := without_own(NOISE.sub("", body))):
            heading = f"{kind} {schema}.{name}"
            entries[heading] = entries.get(heading, "") + text
    return entries


def tables(address: Address) -> dict[str, Table]:
    """As a superuser, whom no policy restricts."""
    found = {}
    with contextlib.closing(Session(address)) as session:
        is_standby = session.value("SELECT pg_is_in_recovery()") == "t"
        for name, numbered, persistence, populated in session.texts(TABLES):
            if persistence == "p" or not is_standby:
                found[name] = Table(session.rows(f"TABLE ONLY {name}") if populated == "t" else UNPOPULATED,
                                    frozenset(at for at, flag in enumerate(numbered) if flag == "1"), persistence == "p")
    return found


def read(address: Address, without_own: Callable[[str], str]) -> State:
    """`without_own` takes from a dump's entry what the set-up has put there."""
    return State(tables(address), _schema(address, without_own))
