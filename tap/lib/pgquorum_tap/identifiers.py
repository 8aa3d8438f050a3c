"""Names for users' columns, tables, schemas, types and roles that could collide with the SQL that pgquorum generates.

    for names in batches(column_names("sql/sharding", "extension/sharding"), 200):
        session("CREATE TABLE t (" + ", ".join(f"{quote(name)} int" for name in names) + ")")

Some names contain "%": give psycopg2 no parameters with a statement that has them in its text.
"""
import pathlib
import re

ROOT = pathlib.Path(__file__).resolve().parents[3]
NAME_BYTES = 63
SYSTEM_COLUMNS = frozenset(("tableoid", "ctid", "xmin", "cmin", "xmax", "cmax"))

# Names that break quoting, format strings, dollar quotes, lists, patterns and buffers. The long ones differ in their last byte.
AWKWARD = (
    "Mixed Case", "select", "null", "NULL", "1", " ", "*", "?column?", "a.b", "a,b", "a;b", "a b", "a=b", ":a", "(a)", "{a}",
    "[1]", 'a"b', '"', '"a"', "a'b", "'", "a\\b", "\\", "a\nb", "a\tb", "--", "/*", "%", "%s", "%I", "%1$s", "$1", "$$",
    "$query$", "$body$", "größe", "列",
    "n" * NAME_BYTES, "n" * (NAME_BYTES - 1) + "m", "é" * (NAME_BYTES // 2) + "a", "é" * (NAME_BYTES // 2) + "b")

_WORD = re.compile(r"(?<!\w)[a-z_][a-z0-9_]*")
_SQL_PROSE = re.compile(r"--[^\n]*|^COMMENT ON .*?';$|\b(?:MESSAGE|DETAIL|HINT) = (?:format\()?'(?:[^']|'')*'", re.M | re.S)
_CPP_TOKEN = re.compile(r'''//[^\n]*|'(?:[^'\\\n]|\\.)'|R"(\w*)\((?P<raw>.*?)\)\1"|"(?P<plain>(?:[^"\\\n]|\\.)*)"''', re.S)


def _sql_text(path):
    """An SQL file without its prose, or the string literals of a C++ file."""
    if path.suffix == ".sql":
        return _SQL_PROSE.sub(" ", path.read_text())
    if path.suffix in (".cpp", ".h"):
        tokens = _CPP_TOKEN.finditer(path.read_text())
        return " ".join(token["raw"] or re.sub(r"\\.", " ", token["plain"] or "") for token in tokens)
    return ""


def harvest(*sources):
    """Every word that may be an identifier in our SQL, sorted. `sources` are files and folders, relative to the repository."""
    words = set()
    for source in sources:
        top = ROOT / source
        paths = top.rglob("*") if top.is_dir() else [top]
        found = {word for path in paths for word in _WORD.findall(_sql_text(path).lower())}
        assert found, f"{source} has no SQL"
        words |= found
    return sorted(word for word in words if len(word) <= NAME_BYTES)


def names(*sources):
    """The harvest and the awkward names, each once: for tables and types."""
    return list(dict.fromkeys((*AWKWARD, *harvest(*sources))))


def column_names(*sources):
    """Those of names() that PostgreSQL allows for a column of a table."""
    return [name for name in names(*sources) if name not in SYSTEM_COLUMNS]


def schema_names(*sources):
    """Those of names() that are free for a new schema."""
    taken = ("public", "information_schema", "system", "crdt")
    return [name for name in names(*sources) if name not in taken and not name.startswith(("pg_", "pgquorum"))]


def batches(items, size):
    """A table has at most 1600 columns, an index 32, and a function call 100 arguments."""
    return [items[start:start + size] for start in range(0, len(items), size)]


def quote(*parts):
    """An identifier, or a qualified name of several."""
    return ".".join('"' + part.replace('"', '""') + '"' for part in parts)


def literal(text):
    """A string constant, whatever standard_conforming_strings is."""
    return "E'" + text.replace("\\", "\\\\").replace("'", "''") + "'"


_DECOYS = """
CREATE SCHEMA decoys; GRANT USAGE ON SCHEMA decoys TO PUBLIC;
DO $do$
DECLARE
  words CONSTANT name[] := {words};
  body CONSTANT text := 'RETURNS boolean LANGUAGE plpgsql AS $$BEGIN RAISE $m$a decoy was called$m$; END$$';
  statement text;
BEGIN
  FOR statement IN
    SELECT format('CREATE TABLE decoys.%I ()', word) FROM unnest(words) word
    WHERE to_regtype('pg_catalog.' || quote_ident(word)) IS NOT NULL
    UNION ALL
    SELECT format('CREATE FUNCTION decoys.%I(%s) %s', proname, oidvectortypes(proargtypes), body) FROM pg_proc
    WHERE pronamespace = 'pg_catalog'::regnamespace AND proname = ANY (words)
      AND NOT proargtypes::oid[] && '{{internal,cstring,\\"any\\"}}'::regtype[]::oid[]
    UNION ALL
    SELECT format('CREATE FUNCTION decoys.format(text%s) %s', repeat(', ' || type, count), body)
    FROM unnest('{{text,name}}'::text[]) type, generate_series(1, 3) count
    UNION ALL
    SELECT format('CREATE FUNCTION decoys.%I(%s, %s) %s; CREATE OPERATOR decoys.%s (FUNCTION = decoys.%1$I, LEFTARG = %2$s, '
                  'RIGHTARG = %3$s)', 'operator ' || oprname, oprleft::regtype, oprright::regtype, body, oprname)
    FROM pg_operator WHERE oprnamespace = 'pg_catalog'::regnamespace AND oprname IN ('=', '<>', '>', '>=', '||')
      AND ARRAY[oprleft, oprright] <@ '{{int2,int4,oid,name,text,pg_catalog.char}}'::regtype[]::oid[]
  LOOP
    EXECUTE statement;
  END LOOP;
END $do$"""


def decoys(*sources):
    """SQL that makes the schema "decoys": useless namesakes of the built-in objects that `sources` name, and of common operators.

    A statement that is not qualified fails with search_path = decoys, pg_catalog.
    """
    return _DECOYS.format(words=literal("{" + ",".join(map(quote, harvest(*sources))) + "}"))
