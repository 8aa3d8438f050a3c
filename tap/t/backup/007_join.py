#!/usr/bin/python3
"""A new node takes its data from the backup repository."""
from pgquorum_tap import main
from pgquorum_tap.backup import BackedUp, own, write_secrets
from pgquorum_tap.by_hand import ByHand
from pgquorum_tap.cluster import pgquorum
from pgquorum_tap.operating import await_promotable


class Growing(BackedUp, ByHand):
    def token(self):
        return pgquorum("cluster", "token", "--data", self.nodes["node1"].data).stdout.strip()

    def clone(self, node, token, *words, check=True):
        place = self.nodes[node]
        return pgquorum("cluster", "join", "--token", token, "--node-id", node, "--data", place.data, *self._addresses(place),
                        "--cluster-address", self.raft_address(self.nodes["node1"]), *words, check=check)

    def start_clone(self, node):
        self.now_members([*self.members(), node])
        self.start(node)
        self.await_healthy()
        self.await_caught_up()
        assert self.sql("TABLE t ORDER BY 1", node=node) == self.sql("TABLE t ORDER BY 1")
        assert not any("BASE_BACKUP" in self.log_since(member) for member in self.members())


def one_node_with_backups(test):
    cluster = test.cluster(Growing, settings={"log_replication_commands": "on", "wal_keep_size": 0})
    cluster.sql("CREATE TABLE t AS SELECT 'in the backup' AS what")
    secrets = write_secrets(cluster.nodes["node1"].state / "backup", cluster.account, passphrase="open sesame")
    cluster.reading += ["--secrets", secrets]
    return cluster.configure(encrypt=True)


def a_node_joins_without_a_base_backup(_, cluster):
    cluster.sql("ALTER SYSTEM SET work_mem = '7MB'")
    cluster.sql("INSERT INTO t VALUES ('in the archive')")
    cluster.archive_all()
    token, wal = cluster.token(), cluster.home / "wal"
    for words in (("--repository", cluster.home), ("--repository", cluster.repository), (*cluster.reading, "--stanza", "other"),
                  (*cluster.reading, "--witness")):
        assert cluster.clone("node2", token, *words, check=False).returncode != 0, words
        assert not cluster.nodes["node2"].data.exists()
    cluster.clone("node2", token, *cluster.reading, "--waldir", wal)
    for _ in range(2):  # only the new member's slot keeps this WAL
        cluster.sql("INSERT INTO t VALUES ('after the join')")
        cluster.archive_all()
        cluster.sql("CHECKPOINT")
    cluster.start_clone("node2")
    assert cluster.value("SHOW work_mem", node="node2") == "7MB"
    assert (cluster.nodes["node2"].data / "pg_wal").readlink() == wal


def the_archive_is_replayed_across_timelines(_, cluster):
    await_promotable(cluster)
    cluster.sql("SELECT system.failover('node2')", node="node2")
    cluster.await_healthy()
    cluster.sql("INSERT INTO t VALUES ('archived by the clone')")
    cluster.archive_all()
    volume = cluster.nodes["node3"].data / "pg_wal"
    volume.mkdir(parents=True)
    own(volume.parent, cluster.account)
    own(volume, cluster.account)
    cluster.clone("node3", cluster.token(), *cluster.reading)
    cluster.start_clone("node3")
    cluster.await_status("ok")


def the_backups_of_another_cluster_are_refused(test, cluster):
    other = test.cluster(Growing)
    assert "of another cluster" in other.clone("node2", other.token(), *cluster.reading, check=False).stderr
    assert not other.nodes["node2"].data.exists()


main(a_node_joins_without_a_base_backup, the_archive_is_replayed_across_timelines, the_backups_of_another_cluster_are_refused,
     shared=one_node_with_backups)
