"""What programs can rely on in an installation, as lines of text: compat/RELEASE/*.txt holds those of a release.

Additions change no line: a function has one line for each number of arguments that it can be called with.

    python3 -m pgquorum_tap.interface FOLDER     writes the lists of the installation in PGQUORUM_BINDIR
"""
import json
import pathlib
import re
import sys

from .cluster import Cluster, pgquorum

RELEASE_LISTS = pathlib.Path(__file__).resolve().parents[3] / "compat" / "0.1.0"

FUNCTIONS = """
WITH function AS (SELECT *, pronamespace::regnamespace || '.' || proname AS name FROM pg_proc
                  WHERE pronamespace IN ('system'::regnamespace, 'crdt'::regnamespace)),
argument AS (
  SELECT f.oid, position, coalesce(mode, 'i') IN ('o', 't') AS is_output,
         concat_ws(' ', nullif(a.name, ''), format_type(type, NULL)) AS declaration
  FROM function f, unnest(coalesce(proallargtypes, proargtypes::oid[]), proargmodes, proargnames)
       WITH ORDINALITY a(type, mode, name, position))
SELECT format('%s(%s) returns %s%s', name,
              array_to_string(ARRAY(SELECT declaration FROM argument a WHERE a.oid = f.oid AND NOT is_output
                                    ORDER BY position LIMIT given), ', '),
              CASE WHEN proretset THEN 'setof ' END, format_type(prorettype, NULL))
FROM function f, generate_series(pronargs - pronargdefaults, pronargs::integer) given
UNION SELECT format('%s returns column %s', name, declaration) FROM function JOIN argument USING (oid) WHERE is_output
"""
COLUMNS = """
SELECT format('%s.%s %s', attrelid::regclass, attname, format_type(atttypid, NULL))
FROM pg_attribute JOIN pg_class c ON c.oid = attrelid
WHERE relnamespace = 'system'::regnamespace AND relkind IN ('r', 'v', 'c') AND attnum > 0 AND NOT attisdropped
"""
SETTINGS = """
SELECT concat_ws(' ', 'node', name, unit) FROM pg_settings WHERE name LIKE 'pgquorum.%'
UNION SELECT format('node %s = %s', name, unnest(enumvals)) FROM pg_settings WHERE name LIKE 'pgquorum.%'
UNION SELECT 'cluster ' || name FROM system.cluster_settings
"""
CRDT_VALUES = {"g_counter": "1", "pn_counter": "1", "g_set": "ARRAY['a']", "two_p_set": "ARRAY['a']", "or_set": "ARRAY['a']",
               "lww_register": "'a'::text", "mv_register": "'a'::text"}


def _section(help_text, title):
    """The first word of each entry below a heading of --help."""
    return re.findall(r"^  (\S+)", help_text.partition(f"\n{title}:\n")[2].partition("\n\n")[0], re.MULTILINE)


def _commands(*words):
    help_text = pgquorum(*words, "--help").stdout
    command = " ".join(("pgquorum", *words))
    yield command
    for spellings in _section(help_text, "Options"):
        yield from (f"{command} {option}" for option in spellings.split(","))
    for position, _ in enumerate(_section(help_text, "Positionals"), 1):
        yield f"{command} ARGUMENT{position}"
    for subcommand in _section(help_text, "Subcommands"):
        yield from _commands(*words, subcommand.rstrip(","))  # aliases follow the comma


def _key_paths(value, path):
    if isinstance(value, dict):
        for key, member in value.items():
            yield f"{path}.{key}"
            yield from _key_paths(member, f"{path}.{key}")
    elif isinstance(value, list):
        for element in value:
            yield from _key_paths(element, f"{path}[]")


def _json_keys(cluster):
    """Runs every command that has --json. The cluster is of no use afterwards."""
    def keys(group, command, *words):
        return _key_paths(json.loads(pgquorum(group, command, "--json", *words).stdout), f"pgquorum {group} {command} ")

    for name, value in CRDT_VALUES.items():
        yield from _key_paths(cluster.value(f"SELECT crdt.state({value}::crdt.{name})"), f"crdt.{name} ")
    standby = cluster.standbys()[0]
    data = cluster.nodes[standby].data
    yield from keys("sandbox", "status", "--dir", cluster.directory)
    yield from keys("cluster", "status", "--data", data)
    yield from keys("cluster", "restart", standby, "--data", data)
    yield from keys("cluster", "failover", "--data", data)
    for node in cluster.nodes:
        cluster.kill(node)
    yield from keys("node", "move-state", "--data", data, "--to", data.parent / "moved")
    yield from keys("cluster", "force-quorum", "--data", data, "--nodes", standby, "--confirm-data-loss")


def describe(cluster):
    """{name of the list: its lines}. Uses up the healthy three-node `cluster`."""
    cluster.await_healthy()
    queries = {"functions": FUNCTIONS, "columns": COLUMNS, "settings": SETTINGS}
    lists = {name: {line for (line,) in cluster.sql(query)} for name, query in queries.items()}
    return lists | {"commands": set(_commands()), "json_keys": set(_json_keys(cluster))}


def released():
    """The committed lists, in the form of describe()."""
    return {path.stem: set(path.read_text().splitlines()) for path in RELEASE_LISTS.glob("*.txt")}


def _write(folder):
    with Cluster() as cluster:
        for name, lines in describe(cluster.up()).items():
            (folder / f"{name}.txt").write_text("".join(f"{line}\n" for line in sorted(lines)))


if __name__ == "__main__":
    _write(pathlib.Path(sys.argv[1]))
