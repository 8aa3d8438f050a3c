"""Everything of pgquorum that can have more rights than a table's owner, and what tap/t/privileges/decisions.toml says of it.

An entry is a text: "function system.backup", "command node start" or "worker sharding_mover".
"""
import functools
import re
import tomllib

from .cluster import pgquorum, run
from .interface import ROOT, _section

DECISIONS = tomllib.loads((ROOT / "tap/t/privileges/decisions.toml").read_text())

# Administrators call the functions of schema system. An internal one has its caller's rights, and so is reached through another
# entry, unless it is a SECURITY DEFINER or belongs to an event trigger. The two symbols only pass a request to the consensus
# worker, which is connected to no database.
FUNCTIONS = """
SELECT DISTINCT 'function ' || pronamespace::regnamespace || '.' || proname
FROM pg_proc p JOIN pg_depend ON (classid, objid, deptype) = (p.tableoid, p.oid, 'e') JOIN pg_extension e ON e.oid = refobjid
WHERE extname = 'pgquorum' AND prosrc NOT IN ('pgquorum_command', 'pgquorum_view')
  AND (pronamespace = 'system'::regnamespace OR prosecdef OR p.oid IN (SELECT evtfoid FROM pg_event_trigger))"""
SCHEMAS = {"functions": "function system.", "internal": "function pgquorum_internal."}


def _leaves(*words):
    text = pgquorum(*words, "--help").stdout
    below = [name.rstrip(",") for name in _section(text, "Subcommands") + _section(text, "Spellings of other products")]
    return [leaf for name in below for leaf in _leaves(*words, name)] if below else [" ".join(("command", *words))]


@functools.cache
def commands():
    return set(_leaves())


def command_of(line):
    return next(command for command in commands() if f"command {line} ".startswith(f"{command} "))


def workers():
    """By their main functions."""
    found = run("grep", "-rhoP", "--include=*.cpp", "--exclude-dir=test", r"void pgquorum_\K\w+(?=_main\()",
                ROOT / "bgworkers", ROOT / "extension")
    return {f"worker {name}" for name in found.stdout.split()}


def entries(cluster):
    return {entry for (entry,) in cluster.sql(FUNCTIONS, user=cluster.account)} | commands() | workers()


def entries_of(decision):
    yield from (prefix + name for key, prefix in SCHEMAS.items() for name in decision.get(key, "").split())
    yield from (f"command {' '.join(words.split())}" for words in decision.get("commands", "").split(",") if words.strip())
    yield from (f"worker {name}" for name in decision.get("workers", ()))


def decided():
    """A list, in which an entry with two decisions is twice."""
    return [entry for decision in (*DECISIONS["run"].values(), *DECISIONS["exempt"]) for entry in entries_of(decision)]


def decided_for(scenario):
    return set(entries_of(DECISIONS["run"][scenario])) if scenario else set()


def workers_named(titles):
    """The entries of the workers that run in a scenario under these names."""
    return {f"worker {name}" for decision in DECISIONS["run"].values() for name, pattern in decision.get("workers", {}).items()
            if any(re.fullmatch(f"pgquorum {pattern}", title) for title in titles)}
