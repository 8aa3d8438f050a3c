#!/usr/bin/python3
"""A member's data directory never starts as a writer, and a copy of it becomes an ordinary server only by `node detach`."""
import shutil
import subprocess

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import pgquorum
from pgquorum_tap.lone_member import ACCOUNT, Server, run
from pgquorum_tap.stock import StockCluster

NODE = "node1"
GUARD = "pgquorum is missing from shared_preload_libraries"


def one_node(test):
    cluster = test.cluster(nodes=1)
    cluster.sql("CREATE TABLE t AS SELECT 42 AS i")
    return cluster


def scratch_server(test):
    server = Server(test.directory())
    shutil.chown(server.root, ACCOUNT.pw_uid)
    test.on_end(server.stop)
    return server


def restart(cluster):
    cluster.start(NODE)
    cluster.await_healthy()


def without_the_library_it_does_not_start(test, cluster):
    stray = scratch_server(test)
    stray.data = cluster.nodes[NODE].data
    conf = stray.data / "postgresql.conf"
    kept = conf.read_text()
    cluster.kill(NODE)
    (stray.data / "standby.signal").unlink()  # as a promotion does
    stray.settings("shared_preload_libraries = ''")
    stray.start(check=False)
    assert GUARD in stray.log.read_text() and not (stray.data / "postmaster.pid").exists()
    # Release 0.1.0 left no guard.
    stray.write(stray.data / "pgquorum.conf", "")
    refused = pgquorum("node", "start", "--data", stray.data, check=False)
    assert refused.returncode == 1 and GUARD in refused.stderr, refused
    conf.write_text(kept)
    stray.data = stray.root / "none"
    restart(cluster)


def with_another_configuration_it_is_a_standby(test, cluster):
    stray = scratch_server(test)
    data = cluster.nodes[NODE].data
    cluster.kill(NODE)
    kept = (data / "postgresql.conf").read_text()
    stray.data = data
    (data / "postgresql.conf").write_text("")
    stray.settings("unix_socket_directories = ''\nhot_standby = off")
    stray.start(check=False)
    wait_for(lambda: "entering standby mode" in stray.log.read_text(), "it is a standby")
    stray.stop()
    (data / "postgresql.conf").write_text(kept)
    stray.data = stray.root / "none"
    restart(cluster)


def a_copy_beside_its_stopped_original_must_be_detached(test, cluster):
    node, copy = cluster.nodes[NODE], scratch_server(test)
    assert "is running" in pgquorum("node", "detach", "--data", node.data, "--force", check=False).stderr
    cluster.stop(NODE)
    subprocess.run(["cp", "-a", node.data, copy.data], check=True)
    copy.settings("unix_socket_directories = ''")
    mark = (node.state / "mark").read_text()
    copy.start(check=False)
    assert f'is a copy of node "{NODE}"' in copy.log.read_text() and "pgquorum node detach" in copy.log.read_text()
    assert (node.state / "mark").read_text() == mark
    refused = pgquorum("node", "detach", "--data", node.data, check=False)
    assert refused.returncode == 1 and "own data directory" in refused.stderr, refused
    pgquorum("node", "detach", "--data", copy.data)
    assert str(node.state) not in (copy.data / "postgresql.conf").read_text()
    copy.start()
    copy.sql("INSERT INTO t VALUES (43)", cluster.account)
    restart(cluster)
    assert cluster.sql("TABLE t") == [(42,)]


def a_base_backup_is_recovered_to_a_point_in_time(test, cluster):
    node, copy = cluster.nodes[NODE], scratch_server(test)
    hba = node.data / "pg_hba.conf"
    hba.write_text(f"host replication {cluster.account} {node.host}/32 trust\n{hba.read_text()}")
    cluster.stop(NODE)
    restart(cluster)
    run("pg_basebackup", "-w", "-h", node.host, "-U", cluster.account, "-p", node.port, "-D", copy.data, "-c", "fast", "-N")
    for statement in ("CREATE TABLE dropped AS SELECT 1", "SELECT pg_create_restore_point('before')", "DROP TABLE dropped"):
        cluster.sql(statement)
    copy.settings(f"unix_socket_directories = ''\nrestore_command = 'cp {node.data}/pg_wal/%f %p'\n"
                  "recovery_target_name = before\nrecovery_target_action = promote")
    copy.write(copy.data / "recovery.signal", "")
    copy.start(check=False)
    assert f"pgquorum node detach --data {copy.data}" in copy.log.read_text()
    pgquorum("node", "detach", "--data", copy.data)
    copy.start()
    wait_for(lambda: copy.sql("SELECT pg_is_in_recovery()", cluster.account) == [(False,)], "the copy is promoted")
    assert copy.sql("TABLE dropped", cluster.account) == [(1,)]


def only_the_last_member_keeps_subscribing_and_archiving(test, _):
    publisher = test.cluster(StockCluster, nodes=1, settings={"wal_level": "logical"})
    cluster = test.cluster(nodes=1, settings={"archive_mode": "on", "archive_command": "true",
                                              "wal_retrieve_retry_interval": "100ms"})
    node, copy, last = cluster.nodes[NODE], scratch_server(test), Server(cluster.nodes[NODE].data.parent)
    test.on_end(last.stop)
    publisher.sql("CREATE TABLE t (i int); CREATE PUBLICATION p FOR TABLE t")
    cluster.sql("CREATE TABLE t (i int)")
    cluster.sql("CREATE SUBSCRIPTION s CONNECTION %s PUBLICATION p WITH (copy_data = false)", (publisher.url(),))
    cluster.stop(NODE)
    publisher.sql("INSERT INTO t VALUES (1)")
    subprocess.run(["cp", "-a", node.data, copy.data], check=True)
    assert "is a copy" in pgquorum("node", "detach", "--data", copy.data, "--last-member", check=False).stderr
    assert "max_logical_replication_workers" in pgquorum("node", "detach", "--data", copy.data).stderr
    assert "go on" in pgquorum("node", "detach", "--data", last.data, "--last-member").stderr
    for server in (copy, last):  # the copy has the first chance to take the slot
        server.settings("unix_socket_directories = ''")
        server.start()
    wait_for(lambda: last.sql("TABLE t", cluster.account) == [(1,)], "the last member gets the row")
    assert last.sql("SHOW archive_mode", cluster.account) == [("on",)]
    assert copy.sql("""SELECT current_setting('archive_mode'), (SELECT count(*) FROM t), count(*) FROM pg_stat_activity
                       WHERE backend_type ~ '^logical replication'""", cluster.account) == [("off", 0, 0)]


def pg_upgrade_leaves_a_stopped_primary_as_it_was(test, cluster):
    """It starts the old server with -b, once for --check and once more to upgrade."""
    data, old = cluster.nodes[NODE].data, scratch_server(test)
    cluster.stop(NODE)
    run("pg_ctl", "-D", data, "-l", old.log, "-w", "-o", "-b", "start")
    run("pg_ctl", "-D", data, "-w", "stop")
    assert "shut down\n" in run("pg_controldata", "-D", data) and (data / "standby.signal").exists()
    restart(cluster)


main(without_the_library_it_does_not_start, with_another_configuration_it_is_a_standby,
     a_copy_beside_its_stopped_original_must_be_detached, a_base_backup_is_recovered_to_a_point_in_time,
     only_the_last_member_keeps_subscribing_and_archiving, pg_upgrade_leaves_a_stopped_primary_as_it_was, shared=one_node)
