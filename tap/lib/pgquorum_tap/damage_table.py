"""Every kind of file that a node owns, and what must follow when it is damaged (docs/runbooks/damaged-file.md)."""
import collections
import fnmatch
import os
import shutil

from . import damage
from .by_hand import ByHand
from .cluster import NOT_YET, pgquorum, run
from .interface import ROOT
from .lone_member import record
from .operating import await_promotable
from .waiting import wait_for

VICTIM = "node3"
FLIP, CUT, MISSING = damage.flip_bit, damage.cut_tail, damage.remove
CONTENT = (FLIP, CUT)
ALL = (FLIP, CUT, MISSING)

# `pattern` is relative to the directory that holds the data and the state directory. Each of `damages` is tried.
# After those in `refused` the log names the file, and `remedy` brings the node back; after those in `either` that depends on
# the place of the damage. After the others the node serves by itself, and those in `counted` show in system.file_repairs.
# `provoke` runs while the node is up and `plant` is written while it is down, for a file that is not always there.
# `name` is that of the planted file, if the pattern does not say it.
Row = collections.namedtuple("Row", "pattern damages refused remedy either counted provoke plant named name",
                             defaults=(ALL, (), None, (), (), None, None, None, None))


def _stop(cluster):
    pgquorum("node", "stop", "--data", cluster.nodes[VICTIM].data, "--mode", "immediate", check=False)


def _restarting(mend):
    def remedy(cluster, path):
        _stop(cluster)
        mend(cluster, path)
        cluster.start(VICTIM)
    return remedy


def _write(cluster, path, content):
    path.write_bytes(content)
    path.chmod(0o600)
    shutil.chown(path, cluster.account)


def replace_node(cluster, _path):
    _stop(cluster)
    cluster.remove(VICTIM)
    cluster.join(VICTIM)


def reinitialize(cluster, _path):
    cluster.sql("SELECT system.reinitialize_node(%s)", (VICTIM,))


@_restarting
def remove_file(_cluster, path):
    path.unlink()


@_restarting
def empty_file(cluster, path):
    _write(cluster, path, b"")


@_restarting
def copy_from_member(cluster, path):
    _write(cluster, path, (cluster.nodes["node1"].state / path.relative_to(cluster.nodes[VICTIM].state)).read_bytes())


@_restarting
def copy_from_conf(cluster, path):
    _write(cluster, path, (cluster.nodes[VICTIM].state / "conf" / path.name).read_bytes())


def switch_over_and_back(cluster):
    for target in (VICTIM, "node1"):
        await_promotable(cluster)
        cluster.sql("SELECT system.failover(%s)", (target,), node=target)
    cluster.await_healthy()


def _fill_log(cluster):
    for priority in range(50, 80):
        cluster.sql("SELECT system.set_priority('node2', %s)", (priority,))


def _restart(cluster):
    cluster.stop(VICTIM)
    cluster.start(VICTIM)
    cluster.await_healthy()


def _order(kind):
    return record(kind, {"reason": "a file that exists for a moment"}).encode()


STATE = "data.pgquorum/"
ROWS = [
    Row("data/pgquorum.member", refused=ALL, remedy=copy_from_conf),
    Row("data/pgquorum.conf", either=ALL, remedy=remove_file),
    Row("data/pgquorum.defaults.conf"),
    Row("data/pgquorum.parameters.conf", either=CONTENT, remedy=empty_file),
    Row("data/pgquorum.starts"),
    Row("data/standby.signal"),
    Row(STATE + "identity", refused=ALL, remedy=replace_node),
    Row(STATE + "pledge", refused=ALL, remedy=reinitialize, provoke=switch_over_and_back),
    Row(STATE + "pledge.given", (MISSING,), provoke=switch_over_and_back),
    Row(STATE + "mark", counted=CONTENT),
    Row(STATE + "timelines", refused=CONTENT, remedy=reinitialize),
    Row(STATE + "data_directory"),
    Row(STATE + "peers", counted=ALL),
    Row(STATE + "member_keys", refused=CONTENT, remedy=copy_from_member),
    Row(STATE + "lock", (MISSING,)),
    Row(STATE + "conf/*"),
    Row(STATE + "primary_limits"),
    Row(STATE + "parameters.good", provoke=_restart),
    Row(STATE + "parameters.trial", CONTENT, plant=b"work_mem = '5MB'\n"),
    Row(STATE + "alerts", CONTENT, counted=CONTENT, plant=b"what a loss of power has left"),
    Row(STATE + "callbacks", CONTENT, plant=_order("callbacks")),
    Row(STATE + "introduction", CONTENT, plant=_order("signed_keys")),
    Row(STATE + "intent", CONTENT, CONTENT, replace_node, plant=_order("intent")),
    Row(STATE + "repaired", CONTENT, plant=_order("intent")),
    Row(STATE + "demote", CONTENT, plant=_order("demote")),
    Row(STATE + "force_quorum", CONTENT, CONTENT, remove_file, plant=_order("force_quorum")),
    Row(STATE + "shut_out", CONTENT, CONTENT, replace_node, plant=_order("force_quorum")),
    Row(STATE + "moving", CONTENT, CONTENT, replace_node, plant=_order("moving")),
    Row(STATE + "drained", (MISSING,), plant=b""),
    Row(STATE + "lower_limits", (MISSING,), plant=b""),
    Row(STATE + "armed_watchdog", (MISSING,), plant=b""),
    Row(STATE + "hba_verdict", plant=b"what a check has left"),
    Row(STATE + "exported", plant=b"what an upgrade has left"),
    Row("data/pgquorum.fallback.conf", plant=b"include 'pgquorum.conf'\n"),
    Row("data/pgquorum.encrypted", CONTENT, plant=b"Only its presence counts.\n"),
    Row(STATE + "pki/ca.crt", refused=(CUT, MISSING), either=(FLIP,), remedy=copy_from_member),
    Row(STATE + "pki/ca.key", counted=CONTENT),
    Row(STATE + "pki/node.crt", refused=ALL, remedy=replace_node),
    Row(STATE + "pki/node.key", refused=ALL, remedy=replace_node),
    Row(STATE + "pki/member-*.crt"),
    Row(STATE + "raft/identity", refused=ALL, remedy=replace_node, named="raft"),
    Row(STATE + "raft/lock", (MISSING,)),
    Row(STATE + "raft/log-*", ALL, (CUT, MISSING), replace_node, (), (FLIP,), _fill_log, named="raft"),
    Row(STATE + "raft/newest-*", (MISSING,), plant=b"", name="newest-log-0000000000000001"),
    Row(STATE + "raft/snapshot-*", provoke=_fill_log),
    Row(STATE + "raft/spare-*"),
]
# These need another set-up, which the named test of tap/t/durability/009_files_of_other_set_ups.py has.
OTHER_ROWS = {STATE + pattern: test for test, patterns in {
    "the_keys_of_a_pair": ("partner_keys", "pki/partner-ca.crt"),
    "the_first_file_of_a_standby_cluster": ("pairing",),
    "what_a_new_cluster_inherits": ("inherited", "upgraded"),
    "the_list_of_discarded_commits": ("abandoned/*", "abandoned/*/commits", "abandoned/*/routine"),
    "the_files_of_backups": ("backup/*", "backup/passphrase", "backup/s3-key*"),
}.items() for pattern in patterns}
PATTERNS = [row.pattern for row in ROWS] + list(OTHER_ROWS)


def three_nodes(test, kind=ByHand):
    cluster = test.cluster(kind=kind, fresh=True, settings={"pgquorum.snapshot_entries": 20, "pgquorum.log_retention": 0})
    for node in ("node2", VICTIM):
        cluster.join(node)
    cluster.await_healthy()
    cluster.sql("CREATE TABLE ledger (id serial)")
    cluster.sql("SELECT system.set_parameter('work_mem', '5MB')")
    assert_serves(cluster)
    return cluster


def files_without_row(cluster):
    found = set()
    for node in cluster.nodes.values():
        for path in (*node.state.rglob("*"), *node.data.glob("pgquorum*"), *node.data.glob("pg_wal/pgquorum*")):
            name = str(path.relative_to(node.data.parent)).removesuffix(".tmp").removesuffix(".pgquorum-tmp")
            if path.is_file() and not any(fnmatch.fnmatch(name, pattern) for pattern in PATTERNS):
                found.add(name)
    return found


def names_without_row():
    """Of the files that the sources name in constants: not every one is there in a plain cluster."""
    found = run("grep", "-rhoP", "--include=*.h", "--include=*.cpp", "--exclude-dir=test",
                r'char k\w*File\[\] = "/?\K[^"/*]+(?=")',
                "backup", "bgworkers/consensus", "cli/upgrade", "cluster", "extension/boot", "pgcommon", "transport",
                cwd=ROOT)
    names = {pattern.rsplit("/", 1)[-1] for pattern in PATTERNS} - {"*"}
    return {name for name in found.stdout.split() if not any(fnmatch.fnmatch(name, known) for known in names)} - {"pg_control"}


def assert_serves(cluster):
    """The node has every row and the cluster's settings, and could take over."""
    await_promotable(cluster)
    newest = cluster.value("INSERT INTO ledger DEFAULT VALUES RETURNING id")
    rows = cluster.value("SELECT count(*) FROM ledger")
    wait_for(lambda: cluster.sql("SELECT max(id), count(*), current_setting('work_mem') FROM ledger", node=VICTIM)
             == [(newest, rows, "5MB")], f"{VICTIM} has all rows", errors=NOT_YET)
    authority_keys = [cluster.nodes[node].state / "pki/ca.key" for node in ("node1", VICTIM)]
    wait_for(lambda: len({key.read_bytes() for key in authority_keys}) == 1, "it has the authority's key", errors=(OSError,))


def _damage(cluster, row, harm):
    """Returns the path of the damaged file."""
    home = cluster.nodes[VICTIM].data.parent
    if row.provoke:
        row.provoke(cluster)
    if row.plant is None:
        wait_for(lambda: list(home.glob(row.pattern)), f"there is a file {row.pattern}")
    cluster.stop(VICTIM)
    if row.plant is not None:
        _write(cluster, (home / row.pattern).with_name(row.name or (home / row.pattern).name), row.plant)
    path = max(home.glob(row.pattern))
    harm(path)
    return path


def _is_healthy(cluster):
    try:
        return cluster.health(VICTIM)[VICTIM] == ("standby", "healthy")
    except (*NOT_YET, KeyError):
        return False


def check_cell(test, cluster, row, harm):
    path = _damage(cluster, row, harm)
    since, node = cluster.log_size(VICTIM), cluster.nodes[VICTIM]
    pgquorum("node", "start", "--data", node.data, "--log", node.log, check=False)

    def names_file():
        log = cluster.log_since(VICTIM, since)
        return any(sign in log for sign in ("FATAL:  ", "closed", "worker stops")) and (row.named or path.name) in log
    if harm in row.refused or harm in row.either:
        wait_for(lambda: names_file() or _is_healthy(cluster), "the node serves, or its log names the file")
        refuses = not _is_healthy(cluster)
        assert refuses or harm in row.either, f"{harm.__name__} of {path} went unnoticed"
        if refuses:
            row.remedy(cluster, path)
    assert_serves(cluster)
    if harm in row.counted:
        repaired = [name for (name,) in cluster.sql("SELECT path FROM system.file_repairs WHERE repairs > 0", node=VICTIM)]
        assert any(path.is_relative_to(name) for name in repaired), repaired
        assert f'repairing "{repaired[0]}"' in cluster.log_since(VICTIM, since)
    if row.plant is not None and os.path.exists(path):
        path.unlink()
    test.note(f"{row.pattern}, {harm.__name__}: passed")


def row_of(name):
    return next(row for row in ROWS if row.pattern in (name, STATE + name))
