#!/usr/bin/python3
"""A disk that is full for a while: a server writes each file afterwards, and a command says why it failed and works again."""
import concurrent.futures
import contextlib
import datetime
import shutil
import signal

import psycopg2

from pgquorum_tap import damage, main, pki, wait_for
from pgquorum_tap.backup import BackedUp, error_of
from pgquorum_tap.by_hand import ByHand
from pgquorum_tap.cluster import NOT_YET, CommandFailed, pgquorum, run
from pgquorum_tap.damage_table import PATTERNS, STATE, VICTIM, assert_serves, switch_over_and_back, three_nodes
from pgquorum_tap.operating import await_promotable, await_rows, configure
from pgquorum_tap.pair import paired
from pgquorum_tap.power import on_disks

NO_SPACE = "No space left on device"


class SeparateState(ByHand):
    def join(self, node, **options):
        if node == VICTIM:
            self.add_disk(f"{VICTIM}/data.pgquorum")
        super().join(node, **options)

    @property
    def state_disk(self):
        return self.disks[f"{VICTIM}/data.pgquorum"]


def nodes_on_disks(test):
    return three_nodes(test, on_disks(SeparateState))


def while_full(cluster, work, disk=None):
    since = cluster.log_size(VICTIM)
    with damage.full(disk or cluster.state_disk):
        work()
        cluster.await_log(VICTIM, NO_SPACE, since)


@contextlib.contextmanager
def unwritable(cluster, name, node=VICTIM, suffix=".tmp"):
    """Fails the writes of one file, until the node has said so after the block.

    On a full disk an earlier write would fail instead, or the test's own. The consensus worker treats all errors alike."""
    path, since = cluster.nodes[node].state / name, cluster.log_size(node)
    temporary = path.with_name(path.name + suffix)
    wait_for(lambda: temporary.mkdir() or True, "no write is under way", errors=(FileExistsError,))
    (temporary / "in the way").touch()
    try:
        yield path
        cluster.await_log(node, str(temporary), since)
    finally:
        shutil.rmtree(temporary)


def await_file(path):
    wait_for(path.exists, f"{path.name} is written")


def works_once_there_is_room(disk, *words):
    with damage.full(disk):
        failed = pgquorum(*words, check=False, timeout=400)
    assert failed.returncode != 0 and NO_SPACE in failed.stderr and str(disk.directory) in failed.stderr, failed
    pgquorum(*words, timeout=400)


def the_mark(_, cluster):
    mark = cluster.nodes[VICTIM].state / "mark"

    def write_until_it_fails():
        since = cluster.log_size(VICTIM)
        wait_for(lambda: cluster.sql("INSERT INTO ledger DEFAULT VALUES") or NO_SPACE in cluster.log_since(VICTIM, since),
                 "the mark cannot be written")
    while_full(cluster, write_until_it_fails)
    before = mark.read_text()
    wait_for(lambda: cluster.sql("INSERT INTO ledger DEFAULT VALUES") or mark.read_text() != before, "the mark moves")
    assert_serves(cluster)


def the_raft_log_and_its_snapshots(_, cluster):
    def change_much():
        for priority in range(50, 100):
            cluster.sql("SELECT system.set_priority('node2', %s)", (priority,))
    while_full(cluster, change_much)
    assert_serves(cluster)
    switch_over_and_back(cluster)


def the_node_is_not_healthy_meanwhile(_, cluster):
    with damage.full(cluster.state_disk):
        await_rows(cluster, "SELECT node_id, status FROM system.cluster_health WHERE reason ~ 'state directory is full'",
                   [(VICTIM, "degraded")])
    assert_serves(cluster)


def the_pledge(_, cluster):
    await_promotable(cluster)
    since = cluster.log_size(VICTIM)
    with damage.full(cluster.state_disk):
        cluster.kill("node1")
        cluster.await_log(VICTIM, "pledge.tmp", since)
    cluster.await_primary(other_than="node1")
    cluster.start("node1")
    await_promotable(cluster)
    cluster.sql("SELECT system.failover('node1')", node="node1")
    assert_serves(cluster)


def the_lists_of_members(_, cluster):
    state = cluster.nodes[VICTIM].state

    def replace_a_member():
        cluster.remove("node2")
        cluster.join("node2", name="node4")
        cluster.nodes["node4"] = cluster.nodes.pop("node2")._replace(id="node4")
        cluster.now_members(cluster.nodes)
    while_full(cluster, replace_a_member)
    for name in ("peers", "member_keys"):
        wait_for(lambda file=state / name: "node4" in file.read_text(), f"{name} has the new member")
    assert_serves(cluster)


def the_files_of_a_start(_, cluster):
    cluster.stop(VICTIM)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        starts = []
        while_full(cluster, lambda: starts.append(pool.submit(cluster.start, VICTIM)))
        starts[0].result()
    assert_serves(cluster)


def the_sign_of_a_drain(_, cluster):
    with unwritable(cluster, "drained") as sign:
        cluster.sql("SELECT system.drain_node(%s)", (VICTIM,))
    await_file(sign)
    cluster.sql("SELECT system.undrain_node(%s)", (VICTIM,))
    assert_serves(cluster)


def the_record_of_callbacks(_, cluster):
    with unwritable(cluster, "callbacks") as record:
        configure(cluster, VICTIM, on_stop="true")
    await_file(record)
    configure(cluster, VICTIM, on_stop=None)


def the_alerts_of_a_node_without_quorum(_, cluster):
    cluster.sql("SELECT system.create_alert('alone', 'cluster.has_quorum = false', '{}')")
    await_rows(cluster, "SELECT name FROM system.alert_rules", [("alone",)], VICTIM)
    with unwritable(cluster, "alerts") as alerts:
        for node in ("node2", "node1"):
            cluster.kill(node)
        await_rows(cluster, "SELECT state FROM system.alerts WHERE name = 'alone'", [("firing",)], VICTIM)
    await_file(alerts)
    for node in ("node1", "node2"):
        cluster.start(node)
    assert_serves(cluster)
    cluster.sql("SELECT system.drop_alert('alone')")


def the_parameters_of_the_last_good_start(_, cluster):
    cluster.sql("SELECT system.set_parameter('temp_buffers', '9MB')")
    cluster.stop(VICTIM)
    with unwritable(cluster, "parameters.good", suffix=".pgquorum-tmp") as good:
        cluster.start(VICTIM)
    wait_for(lambda: not good.with_suffix(".trial").exists(), "the trial has ended")
    assert "temp_buffers" in good.read_text()
    assert_serves(cluster)


def the_limits_of_the_primary(_, cluster):
    cluster.stop(VICTIM)
    with unwritable(cluster, "primary_limits") as limits:
        limits.unlink()
        cluster.start(VICTIM)
    await_file(limits)
    assert_serves(cluster)


def the_keys_and_the_certificate(_, cluster):
    files = cluster.nodes[VICTIM].state / "pki"
    with unwritable(cluster, "pki/ca.key") as authority_key:
        authority_key.unlink()
    await_file(authority_key)
    since = cluster.log_size(VICTIM)
    with unwritable(cluster, "pki/node.crt"):
        pki.renew(files, "20200101000000Z", f"{datetime.date.today() + datetime.timedelta(days=90):%Y%m%d}000000Z")
    cluster.await_log(VICTIM, "certificate was renewed", since)
    assert_serves(cluster)
    with unwritable(cluster, "introduction") as introduction:
        pki.new_key(files)
    await_file(introduction)
    assert_serves(cluster)


def the_orders_of_a_change_of_role(_, cluster):
    """The node is promoted, and steps down, as soon as it can record that."""
    for name, target in (("timelines", VICTIM), ("demote", "node1")):
        await_promotable(cluster)
        with concurrent.futures.ThreadPoolExecutor() as pool, unwritable(cluster, name):
            pool.submit(cluster.sql, "SELECT system.failover(%s)", (target,), target)
        wait_for(lambda node=target: cluster.primary() == node, f"{target} is the primary", errors=NOT_YET)
    assert_serves(cluster)


def the_files_of_functions(_, cluster):
    rules = (cluster.nodes["node1"].data / "pg_hba.conf").read_text()
    for call in (("SELECT system.set_hba(%s, dry_run => true)", (rules,)), ("SELECT pgquorum_internal.export_state()", None)):
        def attempt(call=call):
            return cluster.sql(*call, node=VICTIM, user=cluster.account)
        await_promotable(cluster)
        with damage.full(cluster.state_disk):
            said = error_of(attempt).pgerror
        assert NO_SPACE in said and str(cluster.nodes[VICTIM].state) in said, said
        wait_for(attempt, "the function succeeds", errors=(psycopg2.Error,))
    assert_serves(cluster)


def the_list_of_discarded_commits(test, _):
    """Most such commits were never acknowledged, so the rewind goes on, and the log has their number."""
    cluster = test.cluster(ByHand, fresh=True)
    for node in ("node2", VICTIM):
        cluster.join(node)
    await_promotable(cluster)
    for node in ("node2", VICTIM):
        cluster.signal_processes(node, "walreceiver", signal.SIGSTOP)
    cluster.signal_processes("node1", "walsender", signal.SIGSTOP)
    cluster.sql("SET synchronous_commit = off; CREATE TABLE unacknowledged ()", node="node1", user=cluster.account)
    cluster.sql("CHECKPOINT", node="node1", user=cluster.account)
    cluster.kill("node1")
    for node in ("node2", VICTIM):
        cluster.signal_processes(node, "walreceiver", signal.SIGCONT)
    cluster.await_primary(other_than="node1")
    (cluster.nodes["node1"].state / "abandoned").touch()
    cluster.start("node1")
    cluster.await_log("node1", "the rewind discards 1 commits")
    cluster.await_log("node1", "the abandoned WAL is not kept in full")
    cluster.await_healthy()


def the_orders_of_a_forced_quorum(test, _):
    cluster = three_nodes(test, on_disks(SeparateState))
    for node in ("node2", "node1", VICTIM):
        cluster.kill(node)
    works_once_there_is_room(cluster.state_disk, "cluster", "force-quorum", "--data", cluster.nodes[VICTIM].data,
                             "--nodes", VICTIM, "--confirm-data-loss")
    cluster.start(VICTIM)
    cluster.now_members([VICTIM])
    cluster.await_healthy()
    with unwritable(cluster, "shut_out", "node2") as order:
        cluster.start("node2")
    await_file(order)


def the_files_of_commands(test, _):
    cluster = test.cluster(on_disks(ByHand), nodes=2, fresh=True)
    node, other, backup = cluster.nodes["node1"], cluster.nodes["node2"], test.directory() / "backup"
    shutil.chown(backup.parent, cluster.account)
    cluster.sql("CREATE TABLE ledger AS SELECT 7 AS id")
    pgquorum("backup", "full", "--data", node.data, "--output", backup)
    works_once_there_is_room(cluster.disks["node2"], "restore", "--input", backup, "--target", other.data.with_name("restored"))
    token = pgquorum("dr", "token", "--url", cluster.url()).stdout.strip()
    works_once_there_is_room(cluster.disks["node2"], "dr", "init", "--cluster", "east", "--token", token, "--node-id", other.id,
                             "--data", other.data, "--cluster-address", cluster.raft_address(node), *cluster._addresses(other))
    cluster.sql("SELECT system.dr_detach()")
    cluster.stop("node1")
    works_once_there_is_room(cluster.disks["node1"], "node", "move-state", "--data", node.data,
                             "--to", node.data.with_name("moved"))
    cluster.start("node1")
    cluster.await_healthy()
    new_home = cluster.add_disk("new")
    shutil.chown(new_home, cluster.account)
    works_once_there_is_room(cluster.disks["new"], "cluster", "upgrade", "--data", node.data, "--new-data", new_home / "data")
    await_rows(cluster, "TABLE ledger", [(7,)], "node1")


def the_keys_of_a_pair(test, _):
    pair, first, _ = paired(test, nodes=(1, 1))
    for name in ("partner_keys", "pki/partner-ca.crt"):
        first.stop("node1")
        with unwritable(first, name, "node1") as path:
            path.unlink()
            first.start("node1")
        await_file(path)
        pair.await_roles("sandbox")


def the_files_of_backups(test, _):
    cluster = test.cluster(on_disks(BackedUp), nodes=1)
    name = str((cluster.nodes["node1"].state / "backup").relative_to(cluster.directory))
    shutil.chown(cluster.add_disk(name), cluster.account)
    with damage.full(cluster.disks[name]):
        said = error_of(cluster.configure).pgerror
    assert NO_SPACE in said and name in said, said
    cluster.configure()
    with damage.full(cluster.disks[name]):
        cluster.sql("CREATE TABLE ledger AS SELECT 7 AS id")
        assert NO_SPACE in error_of(cluster.backup).pgerror
        cluster.archive_all()
    wait_for(cluster.backup, "a backup succeeds", errors=(psycopg2.Error,))
    cluster.await_status("ok")
    assert cluster.restored("latest", "TABLE ledger") == [(7,)]

    # The worker would wait for ever for a copy that cannot say that it is ready.
    cluster.sql("SELECT pg_create_restore_point('filled')", user=cluster.account)
    cluster.archive_all()
    flashback = "SET statement_timeout = '3min'; SELECT system.flashback_open('name:filled')"
    with unwritable(cluster, "backup/flashback1.report", "node1"):
        assert "flashback1.report" in error_of(cluster.sql, flashback).pgerror
    cluster.sql(flashback)
    cluster.sql("SELECT system.flashback_close()")


def the_orders_of_a_repair(_, cluster):
    since = cluster.log_size(VICTIM)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        while_full(cluster, lambda: pool.submit(cluster.sql, "SELECT system.reinitialize_node(%s)", (VICTIM,)))
    cluster.await_log(VICTIM, "was rebuilt from the primary", since)
    assert_serves(cluster)


def the_files_of_a_join(_, cluster):
    cluster.stop(VICTIM)
    cluster.sql("SELECT system.remove_member(%s)", (VICTIM,))
    cluster.now_members(set(cluster.members()) - {VICTIM})
    node = cluster.nodes[VICTIM]
    run("find", node.data, node.state, "-mindepth", "1", "-delete")

    def refusal():
        try:
            ByHand.join(cluster, VICTIM)
        except CommandFailed as failure:
            return str(failure)
        raise AssertionError("the node has joined")
    with damage.full(cluster.state_disk):
        said = refusal()
    assert NO_SPACE in said and str(node.state) in said, said
    assert "pgquorum cluster remove" in refusal()
    cluster.sql("SELECT system.remove_member(%s)", (VICTIM,))
    ByHand.join(cluster, VICTIM)
    assert_serves(cluster)


def the_files_of_the_data_directory(_, cluster):
    def set_parameter():
        with contextlib.suppress(psycopg2.errors.TransactionResolutionUnknown):  # it waits for every node
            cluster.sql("SELECT system.set_parameter('maintenance_work_mem', '33MB')")
    while_full(cluster, set_parameter, cluster.disks[VICTIM])
    wait_for(lambda: cluster.value("SHOW maintenance_work_mem", node=VICTIM) == "33MB", "the parameter is in force")
    assert_serves(cluster)


# Each row of the table of damaged files, with the test of its writer. One step may write several files.
WRITERS = {
    the_mark: "mark",
    the_raft_log_and_its_snapshots: "raft/log-* raft/newest-* raft/snapshot-* raft/spare-*",
    the_node_is_not_healthy_meanwhile: "",
    the_pledge: "pledge pledge.given",
    the_files_of_a_start: "conf/* data_directory parameters.trial data/pgquorum.starts data/standby.signal "
                          "data/pgquorum.defaults.conf",
    the_files_of_the_data_directory: "data/pgquorum.parameters.conf data/pgquorum.conf data/pgquorum.fallback.conf",
    the_sign_of_a_drain: "drained",
    the_record_of_callbacks: "callbacks",
    the_parameters_of_the_last_good_start: "parameters.good",
    the_limits_of_the_primary: "primary_limits",
    the_keys_and_the_certificate: "pki/ca.key pki/node.crt introduction",
    the_orders_of_a_change_of_role: "timelines demote",
    the_files_of_functions: "hba_verdict exported",
    the_orders_of_a_repair: "intent repaired",
    the_alerts_of_a_node_without_quorum: "alerts",
    the_files_of_a_join: "identity raft/identity pki/ca.crt pki/node.key data/pgquorum.member",
    the_lists_of_members: "peers member_keys pki/member-*.crt",
    the_list_of_discarded_commits: "abandoned/* abandoned/*/commits abandoned/*/routine",
    the_orders_of_a_forced_quorum: "force_quorum shut_out",
    the_files_of_commands: "pairing moving inherited upgraded data/pgquorum.encrypted",
    the_keys_of_a_pair: "partner_keys pki/partner-ca.crt",
    the_files_of_backups: "backup/*",
}
# The first four have no content. The administrator writes the others.
NEED_NO_ROOM = "lock raft/lock lower_limits armed_watchdog backup/passphrase backup/s3-key*"
UNDECIDED = {pattern.removeprefix(STATE) for pattern in PATTERNS} ^ set(" ".join([*WRITERS.values(), NEED_NO_ROOM]).split())
assert not UNDECIDED, UNDECIDED
main(*WRITERS, shared=nodes_on_disks)
