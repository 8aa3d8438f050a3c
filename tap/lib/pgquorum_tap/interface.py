"""What programs can rely on in an installation, as lines of text: tap/compat/RELEASE/*.txt holds those of a release.

Additions change no line: a function has one line for each number of arguments that it can be called with.

Each describe_*() returns {name of a list: its lines}.
"""
import contextlib
import json
import pathlib
import re
import tomllib

import psycopg2

from . import headers, web
from .backup import BackedUp
from .cluster import pgquorum
from .metrics import await_metrics
from .operating import await_promotable
from .ports import free_ports
from .waiting import wait_for

ROOT = pathlib.Path(__file__).resolve().parents[3]
RELEASES = sorted(path.name for path in (ROOT / "tap/compat").iterdir() if path.is_dir())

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
CLUSTER_SETTINGS = """
SELECT concat_ws(' ', 'unit', name, unit) FROM system.settings WHERE scope = 'cluster' AND unit IS NOT NULL
UNION SELECT format('value %s = %s', name, regexp_split_to_table(allowed, ', ')) FROM system.settings
      WHERE scope = 'cluster' AND allowed ~ '^[a-z_]+(, [a-z_]+)+$'
UNION SELECT format('alias %s of %s', unnest(aliases), name) FROM system.settings
"""
# They run in this order: the first ones make the rows that the reports show.
MEMBER_COMMANDS = (
    "config set rewind_attempts 7", "node tag {standby} zone a", "node priority {standby} 90",
    "alert create kept cluster.missing_copies>=0", "alert silence kept", "cluster failover {standby} --at {later}",
    "alert rules", "cluster audit", "cluster schedule", "cluster status", "cluster tags", "cluster topology", "cluster-status",
    "config save", "config show", "doctor", "dr objectives", "list", "replication-status", "sql -c SELECT", "stats memory",
    "stats network", "stats nodes", "stats replication", "stats wal",
    "alert unsilence kept", "alert drop kept", "cluster cancel-switchover", "config reset rewind_attempts",
    "node untag {standby} zone", "cluster pause", "cluster resume", "cluster reset-attempts", "cluster token",
    "node start {standby}", "cluster add node4 127.0.0.1:{port} --dry-run", "cluster drain {standby} --dry-run",
    "cluster prepare-failover --dry-run", "cluster remove {standby} --dry-run", "node drain {standby} --dry-run",
    "node fence {standby} --dry-run", "node reinit {standby} --dry-run", "node role {standby} observer --dry-run",
    "node stop {standby} --dry-run", "node upgrade {standby} --dry-run")
BACKUP_COMMANDS = (
    "backup incremental --url {url}", "backup full --output {home}/file --data {data}", "backup jobs --url {url}",
    "backup status --url {url}", "backup list --url {url}", "backup windows --url {url}",
    "backup list --repository {repository}", "backup windows --repository {repository}", "backup mine --repository {repository}",
    "restore --repository {repository} --data {home}/copy --dry-run", "restore --input {home}/file --data {home}/copy --dry-run",
    "backup verify --no-wait --url {url}")
MEMBER_COMMANDS_SINCE_0_3_0 = ("config set-hba {hba} --dry-run",)
BACKUP_COMMANDS_SINCE_0_3_0 = ("backup pins --url {url}",)
UNLISTED_PARAMETERS = ("all", "default_with_oids", "is_superuser", "role", "seed", "session_authorization")  # PostgreSQL's
DOCUMENTS = ("/api/v1/health", "/cluster", "/config", "/metrics/observability", "/patroni")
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
    for subcommand in _section(help_text, "Subcommands") + _section(help_text, "Spellings of other products"):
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
    # The command of 0.2.0 can fail when it asks the very node that restarts.
    yield from keys("cluster", "restart", standby, "--data", cluster.nodes[cluster.await_primary()].data)
    yield from keys("cluster", "failover", "--data", data)
    for node in cluster.nodes:
        cluster.kill(node)
    yield from keys("node", "move-state", "--data", data, "--to", data.parent / "moved")
    yield from keys("cluster", "force-quorum", "--data", data, "--nodes", standby, "--confirm-data-loss")


def _command_keys(command, *more, **places):
    """A line names the command with its options, but for --url and --data."""
    def answered():
        done = pgquorum(*command.format(**places).split(), *more, "--json", check=False)
        assert done.returncode in (0, 3), done.stderr  # 3: doctor has advice
        return done
    done = wait_for(answered, f"{command} works", errors=AssertionError)  # some refuse while a standby lags
    name = re.match(r"[a-z-]+( [a-z][a-z-]*)?", command)[0]
    options = re.findall(r" --(?!url|data)[a-z-]+", command)
    return _key_paths(json.loads(done.stdout), f"pgquorum {name}{''.join(options)} ")


def _literals(source, pattern):
    """No query lists the routes or the keys of settings, so every string in the source that may be one is tried."""
    files = (path for folder in ("backup", "cluster", "extension", "monitoring") for path in (source / folder).rglob("*.[ch]*")
             if not {"test", "sim", "fuzz"} & set(path.relative_to(source).parts))
    return {found for path in files for found in re.findall(f'"({pattern})"', path.read_text())}


def _setting_keys(cluster, source):
    """What SHOW accepts, and pg_settings does not list."""
    short = cluster.value("SELECT array_agg(replace(n, 'pgquorum.', '')) FROM system.settings, unnest(aliases || name) n")
    listed = cluster.value("SELECT array_agg(lower(name)) FROM pg_settings")
    for path in (source / "registry/settings").glob("*.toml"):
        registry = tomllib.loads(path.read_text())
        short += registry.get("names", {})
        short += [alias.removeprefix("pgquorum.") for entry in registry.get("setting", []) for alias in entry.get("aliases", [])]
    names = _literals(source, r"(?!pgquorum)[a-z][a-z0-9_.]*").union(short).difference(listed, UNLISTED_PARAMETERS)
    with contextlib.closing(cluster.admin()) as connection, connection.cursor() as cursor:
        for name in names:
            with contextlib.suppress(psycopg2.errors.UndefinedObject):
                cursor.execute(f'SHOW "{name}"')
                yield f"key {name}"


def _routes(cluster, source):
    primary, standby = cluster.nodes[cluster.await_primary()], cluster.nodes[cluster.standbys()[0]]
    web.await_status(standby, "/sync", 200)
    for path in _literals(source, r"/[\w./-]*"):
        for role, node in (("primary", primary), ("standby", standby)):
            answer = web.request(node, path)
            if answer.status != 404:
                yield f"{path} answers {answer.status} on a {role}"
            if path in DOCUMENTS and answer.status != 404:
                yield from _key_paths(answer.json(), f"{path} on a {role} ")


def _await_figures(cluster):
    """Reports have their rows and keys once every node has measured itself and its peers."""
    await_promotable(cluster)
    for node in cluster.nodes:
        wait_for(lambda n=node: cluster.value("SELECT (SELECT count(cpu_percent) FROM system.node_stats) = 3 "
                                              "AND (SELECT count(*) FROM system.network_latency) = 6", node=n),
                 f"{node} has the figures of all nodes")


def _is_after_0_2_0(cluster):
    return not cluster.value("SELECT system.version()").startswith(("0.1.0", "0.2.0"))


def _lists_since_0_2_0(cluster, source):
    _await_figures(cluster)
    primary, standby = cluster.await_primary(), cluster.standbys()[0]
    places = {"standby": standby, "port": free_ports(1), "later": cluster.value("SELECT (current_date + 7)::text"),
              "hba": cluster.nodes[primary].data / "pg_hba.conf"}
    commands = MEMBER_COMMANDS + (MEMBER_COMMANDS_SINCE_0_3_0 if _is_after_0_2_0(cluster) else ())
    metrics = await_metrics(cluster.nodes[primary], lambda scrape: scrape.samples, "it has metrics")
    return {"metrics": {f"{name} {kind}" for name, kind, _ in metrics.declared},
            "routes": set(_routes(cluster, source)),
            "setting_names": {line for (line,) in cluster.sql(CLUSTER_SETTINGS)} | set(_setting_keys(cluster, source)),
            "member_json_keys": {key for command in commands
                                 for key in _command_keys(command, "--url", cluster.node_url(primary), **places)}}


def describe_cluster(test, source=ROOT):
    cluster = test.cluster()
    cluster.await_healthy()
    queries = {"functions": FUNCTIONS, "columns": COLUMNS, "settings": SETTINGS}
    lists = {name: {line for (line,) in cluster.sql(query)} for name, query in queries.items()}
    if not cluster.value("SELECT system.version()").startswith("0.1.0"):
        lists |= _lists_since_0_2_0(cluster, source)
    return lists | {"commands": set(_commands()), "json_keys": set(_json_keys(cluster))}


def describe_backups(test):
    cluster = test.cluster(BackedUp, fresh=True, nodes=1).configure()  # release 0.2.0 takes none with an own certificate
    cluster.sql("CREATE TABLE mined ()")
    commands = BACKUP_COMMANDS
    if _is_after_0_2_0(cluster):
        cluster.sql("SELECT system.create_restore_point('kept', pinned => true)")
        commands += BACKUP_COMMANDS_SINCE_0_3_0
    cluster.archive_all()
    places = {"url": cluster.url(), "data": cluster.nodes["node1"].data, "home": cluster.home,
              "repository": cluster.repository}
    return {"backup_json_keys": {key for command in commands for key in _command_keys(command, **places)}}


def describe_headers(source=ROOT):
    return {"raftlog": headers.describe(source)}


def released(release):
    """The committed lists of a release."""
    return {path.stem: set(path.read_text().splitlines()) for path in (ROOT / "tap/compat" / release).glob("*.txt")}


def write(release, lists):
    """Only lists that the release has not got yet."""
    for name in lists.keys() - released(release).keys():
        (ROOT / "tap/compat" / release / f"{name}.txt").write_text("".join(f"{line}\n" for line in sorted(lists[name])))
