#!/usr/bin/python3
"""The power goes right after a command has reported success: what the command did is still there."""
import fnmatch
import hashlib
import json

from pgquorum_tap import main
from pgquorum_tap.by_hand import ByHand
from pgquorum_tap.cluster import pgquorum
from pgquorum_tap.machine import append
from pgquorum_tap.operating import await_promotable, await_rows
from pgquorum_tap.power import on_disks

# PostgreSQL does not sync these, and does not need them after a crash.
VOLATILE = ("*/pg_stat/*", "*/pg_subtrans/*", "*/pg_internal.init", "*/postmaster.opts", "*/postmaster.pid", "*.log",
            "*/.s.PGSQL*")


class Unformed(ByHand):
    def up(self):
        self.prepare()
        return self


def contents(directory):
    return {str(path): (path.stat().st_mode, path.stat().st_uid, path.is_file() and hashlib.sha1(path.read_bytes()).digest())
            for path in directory.rglob("*") if not any(fnmatch.fnmatch(path, pattern) for pattern in VOLATILE)}


def assert_on_disk(cluster, node):
    """Every file of a machine whose server does not run is as it was before the power went."""
    before = contents(cluster.disks[node].directory)
    cluster.power_off(node)
    after = contents(cluster.disks[node].directory)
    assert before == after, sorted(path for path in before | after if before.get(path) != after.get(path))


def on_its_disk(cluster, node, *words):
    pgquorum(*words)
    assert_on_disk(cluster, node)


def places(cluster, node):
    return ["--node-id", node, "--data", cluster.nodes[node].data, *cluster._addresses(cluster.nodes[node])]


def through_first(cluster, verb="cluster"):
    first = cluster.nodes["node1"]
    token = pgquorum(verb, "token", "--data", first.data).stdout.strip()
    return ["--token", token, "--cluster-address", cluster.raft_address(first)]


TRUST = ("--hba", "local all all trust", "--hba", "host all all samenet trust")


def first_node(test, nodes):
    cluster = test.cluster(kind=on_disks(Unformed), fresh=True, nodes=nodes)
    on_its_disk(cluster, "node1", "node", "init", "--cluster", "c", *places(cluster, "node1"), *TRUST)
    cluster.now_members(["node1"])
    cluster.power_on()
    cluster.await_healthy()
    cluster.sql("CREATE TABLE ledger AS SELECT generate_series(1, 100) AS id")
    return cluster


def join(cluster, node, *words):
    on_its_disk(cluster, node, "cluster", "join", *through_first(cluster), *places(cluster, node), *words)
    cluster.now_members([*cluster.members(), node])
    cluster.power_on(node)
    cluster.await_healthy()


def all_lose_power(cluster):
    cluster.power_off()
    cluster.power_on()
    cluster.await_healthy()


def commands_that_make_and_change_nodes(test):
    cluster = first_node(test, 4)
    join(cluster, "node2")
    cluster.witnesses.add("node3")
    join(cluster, "node3", "--witness", *TRUST)
    on_its_disk(cluster, "node4", "dr", "init", "--cluster", "standby", *through_first(cluster, "dr"), *places(cluster, "node4"))
    second = cluster.nodes["node2"]
    cluster.stop("node2")
    cluster.sync()
    on_its_disk(cluster, "node2", "node", "move-state", "--data", second.data, "--to", second.data.parent / "moved")
    all_lose_power(cluster)
    assert cluster.value("SELECT count(*) FROM ledger", node="node2") == 100
    cluster.stop("node2")
    cluster.sync()
    on_its_disk(cluster, "node2", "node", "detach", "--data", second.data, "--force")


def statements_that_change_the_cluster(test):
    cluster = test.cluster(kind=on_disks())
    for statement, query, answer in (
            ("ALTER SYSTEM SET pgquorum.max_failover_attempts = 9", "SHOW pgquorum.max_failover_attempts", "9"),
            ("SELECT system.set_parameter('work_mem', '5MB')", "SHOW work_mem", "5MB"),
            ("SELECT system.set_node_tag('node2', 'rack', 'b')", "SELECT count(*) FROM system.node_tags", 1),
            ("SELECT system.failover('node3')", "SELECT count(*) > 0 FROM system.failover_history", True),
            ("SELECT system.reinitialize_node('node2')", "SELECT state FROM system.reinitializations", "succeeded")):
        await_promotable(cluster)
        if "reinitialize" in statement and cluster.primary() == "node2":
            statement = statement.replace("node2", "node1")
        cluster.sql(statement, node="node3" if "failover(" in statement else None)
        all_lose_power(cluster)
        await_rows(cluster, query, [(answer,)])


def a_backup_file_and_its_restore(test):
    cluster = first_node(test, 2)
    home = cluster.disks["node2"].directory
    on_its_disk(cluster, "node2", "backup", "full", "--data", cluster.nodes["node1"].data, "--output", home / "base.backup")
    on_its_disk(cluster, "node2", "restore", "--input", home / "base.backup", "--target", home / "restored" / "data")
    on_its_disk(cluster, "node2", "site", "init", "--data", home / "restored" / "data", "--database", "postgres")


def a_major_upgrade_and_its_rollback(test):
    """The other node is the harder case: no pg_upgrade and no initdb syncs anything there."""
    cluster = first_node(test, 2)
    join(cluster, "node2")
    old, token = dict(cluster.nodes), []
    for node in old.values():
        append(node.state / "backup/passphrase", "correct horse\n")
    cluster.sync()
    await_promotable(cluster)
    for name, node in old.items():
        new = cluster.nodes[name] = node._replace(data=node.data.with_name("new"), state=node.data.with_name("new.pgquorum"))
        answer = json.loads(pgquorum("cluster", "upgrade", "--data", node.data, "--new-data", new.data, "--json", *token,
                                     timeout=400).stdout)
        cluster.power_off(name)
        assert (new.state / "backup/passphrase").read_text() == "correct horse\n"
        cluster.power_on(name)
        cluster.await_primary()
        token = token or ["--cluster-address", answer["cluster_address"], "--token", answer["token"]]
    cluster.await_healthy()
    assert cluster.value("SELECT count(*) FROM ledger", node="node2") == 100
    for name in ("node2", "node1"):
        pgquorum("cluster", "upgrade", "--data", old[name].data, "--rollback", "--confirm-data-loss")
    cluster.nodes = old
    all_lose_power(cluster)
    assert cluster.value("SELECT count(*) FROM ledger") == 100


main(commands_that_make_and_change_nodes, statements_that_change_the_cluster, a_backup_file_and_its_restore,
     a_major_upgrade_and_its_rollback)
