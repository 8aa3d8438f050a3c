#!/usr/bin/python3
"""The rows of the table of damaged files that a plain cluster does not have (docs/runbooks/damaged-file.md)."""
import contextlib
import shutil

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.backup import BackedUp, error_of, write_secrets
from pgquorum_tap.by_hand import ByHand
from pgquorum_tap.cluster import NOT_YET, pgquorum
from pgquorum_tap.damage_table import ALL, CONTENT, OTHER_ROWS
from pgquorum_tap.lone_member import crc32c
from pgquorum_tap.machine import append
from pgquorum_tap.operating import await_rows
from pgquorum_tap.pair import paired


class Unborn(ByHand):
    def up(self):
        self.prepare()
        return self


def put_back(cluster, path, content):
    path.write_bytes(content)
    shutil.chown(path, cluster.account)


def the_keys_of_a_pair(test):
    """They are written anew from the Raft log."""
    pair, first, second = paired(test, nodes=(1, 1))
    first.sql("CREATE TABLE ledger (id serial)")
    for name in ("partner_keys", "pki/partner-ca.crt"):
        path = first.nodes["node1"].state / name
        whole = path.read_bytes()
        for harm in ALL:
            first.stop("node1")
            harm(path)
            first.start("node1")
            wait_for(lambda path=path, whole=whole: path.read_bytes() == whole, f"{name} is whole", errors=(OSError,))
            pair.await_roles("sandbox")
            newest = first.value("INSERT INTO ledger DEFAULT VALUES RETURNING id")
            await_rows(second, "SELECT max(id) FROM ledger", [(newest,)], "node1")


def the_first_file_of_a_standby_cluster(test):
    """Without it, the copy must not found a cluster that writes."""
    west, east = test.cluster(ByHand, nodes=1), test.cluster(Unborn, nodes=1)
    node = east.nodes["node1"]
    token = pgquorum("dr", "token", "--url", west.url()).stdout.strip()

    def create():
        pgquorum("dr", "init", "--cluster", "east", "--token", token, "--node-id", node.id, "--data", node.data,
                 "--cluster-address", west.raft_address(west.nodes["node1"]), *east._addresses(node))
    create()
    east.now_members([node.id])
    path = node.state / "pairing"
    whole = path.read_bytes()
    for harm in ALL:
        put_back(east, path, whole)
        harm(path)
        since = east.log_size(node.id) if node.log.exists() else 0
        pgquorum("node", "start", "--data", node.data, "--log", node.log, check=False)
        east.await_log(node.id, f'could not read "{path}"', since)
        east.stop(node.id, "immediate")
        assert "ready to accept connections" not in east.log_since(node.id)
    for directory in (node.data, node.state):
        shutil.rmtree(directory)
    west.sql("SELECT system.dr_detach()")
    token = pgquorum("dr", "token", "--url", west.url()).stdout.strip()
    create()
    east.start(node.id)
    await_rows(west, "SELECT partner, problem FROM system.dr_status", [("east", None)])


def what_a_new_cluster_inherits(test):
    cluster = test.cluster(ByHand, nodes=1, fresh=True)
    old = cluster.nodes["node1"]
    new = old._replace(data=old.data.with_name("new"), state=old.data.with_name("new.pgquorum"))
    cluster.sql("SELECT pgquorum_internal.export_state()", user=cluster.account)
    snapshot = (old.state / "exported").read_bytes()
    pgquorum("cluster", "upgrade", "--data", old.data, "--new-data", new.data, timeout=400)
    cluster.nodes["node1"] = new._replace(log=new.data / "server.log")
    cluster.stop("node1")
    path = new.state / "inherited"
    for harm in CONTENT:
        put_back(cluster, path, b"crc32c %08x\n" % crc32c(snapshot) + snapshot)
        harm(path)
        cluster.start("node1")
        wait_for(lambda: f'configuration from "{path}"' in cluster.log_since("node1"), "the log names the file")
        cluster.stop("node1")
        cluster.nodes["node1"].log.unlink()
    path.unlink()
    cluster.start("node1")
    cluster.await_healthy()
    cluster.sql("SELECT system.set_parameter('work_mem', '5MB')")
    the_record_of_a_major_upgrade(cluster, old, new)


def the_record_of_a_major_upgrade(cluster, old, new):
    path = old.state / "upgraded"
    whole = path.read_bytes()
    for harm in ALL:
        put_back(cluster, path, whole)
        harm(path)
        said = pgquorum("cluster", "upgrade", "--data", old.data, "--rollback", "--confirm-data-loss", check=False).stderr
        assert '"upgraded"' in said and "damaged-file.md" in said, said
    cluster.stop("node1")
    (new.data / "global/pg_control").rename(new.data / "global/pg_control.old")
    (old.data / "global/pg_control.old").rename(old.data / "global/pg_control")
    cluster.nodes["node1"] = old
    cluster.start("node1")
    wait_for(lambda: cluster.sql("SELECT system.resume_failover()", node="node1"), "the old node answers", errors=NOT_YET)
    cluster.await_healthy()


def the_list_of_discarded_commits(test):
    cluster = test.cluster(nodes=1)
    directory = cluster.nodes["node1"].state / "abandoned" / "7"
    lines = "".join(f"{740 + n} 0/30000{n}0 2020-01-01 00:00:0{n}+00\n" for n in range(5))
    count = "SELECT count(*) FROM system.lost_transactions"
    for harm in ALL:
        append(directory / "commits", f"crc32c {crc32c(lines.encode()):08x}\n{lines}")
        append(directory / "000000010000000000000003", "")
        assert cluster.value(count) == 5
        harm(directory / "commits")
        refusal = error_of(cluster.value, count).diag
        assert str(directory / "commits") in refusal.message_primary and "pg_waldump" in refusal.message_hint
        shutil.rmtree(directory)
        assert cluster.value(count) == 0


def the_files_of_backups(test):
    """A passphrase is copied from another member. The rest is written anew."""
    cluster = test.cluster(BackedUp, nodes=1)
    folder = write_secrets(cluster.nodes["node1"].state / "backup", cluster.account, passphrase="open sesame")
    cluster.sql("CREATE TABLE ledger (id serial)")
    cluster.configure(encrypt=True)
    for harm in ALL:
        harm(folder / "passphrase")
        cluster.await_status("failing", "passphrase")
        with contextlib.suppress(psycopg2.Error):  # it may still have the right key
            cluster.backup()
        write_secrets(folder, cluster.account, passphrase="open sesame")
        wait_for(cluster.backup, "a backup succeeds", errors=(psycopg2.Error,))
        cluster.await_status("ok")
    for harm in ALL:
        cluster.stop("node1")
        for path in folder.rglob("*"):
            if path.is_file() and path.name != "passphrase" and path.read_bytes().strip(b"\0"):
                harm(path)
        cluster.start("node1")
        cluster.await_healthy()
        newest = cluster.value("INSERT INTO ledger DEFAULT VALUES RETURNING id")
        cluster.archive_all()
        cluster.backup()
    assert cluster.restored("latest", "SELECT max(id) FROM ledger", "--secrets", folder) == [(newest,)]


TESTS = (the_keys_of_a_pair, the_first_file_of_a_standby_cluster, what_a_new_cluster_inherits, the_list_of_discarded_commits,
         the_files_of_backups)
assert set(OTHER_ROWS.values()) == {function.__name__ for function in TESTS}
main(*TESTS)
