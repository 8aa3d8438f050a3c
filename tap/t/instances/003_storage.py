#!/usr/bin/python3
"""How a cluster comes by its fusion storage, keeps it across failovers and outages, and refuses another."""
import concurrent.futures
import contextlib
import io
import os
import shutil
import signal
import socket
import uuid

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.backup import own
from pgquorum_tap.cluster import NOT_YET, pgquorum, run
from pgquorum_tap.fusion import FusionServer, await_truncation
from pgquorum_tap.instances import Instances
from pgquorum_tap.ports import free_ports

TABLE = "CREATE TABLE t (id serial PRIMARY KEY, body text) USING fusion"
MORE = "INSERT INTO t (body) SELECT repeat(md5(i::text), i) FROM generate_series(1, 300) i"
CONTENT = "SELECT count(*), md5(string_agg(id || body, '' ORDER BY id)) FROM t"


def make_storage(cluster):
    cluster.storage.mkdir()
    shutil.chown(cluster.storage, cluster.account)
    return cluster.storage


def await_refusal(cluster, node, words):
    wait_for(lambda: words in (cluster.value("SELECT reason FROM system.fusion_storage", node=node) or ""),
             f"{node} says: {words}", 60, NOT_YET)


def rac_init_makes_instances_of_a_running_cluster(test):
    cluster = test.cluster(Instances, fusion=False, nodes=3, witness=True, supervise=True)
    init = ("rac", "init", "--url", cluster.url(), "--storage")
    assert pgquorum(*init, "relative", check=False).returncode == 2
    assert "restart node1 node2" in pgquorum(*init, make_storage(cluster), "--dry-run").stdout
    pgquorum(*init, cluster.storage)
    cluster.sql(TABLE)
    for node in cluster.data_nodes():
        cluster.sql(MORE, node=node)
    assert cluster.sql(CONTENT)[0][0] == 600
    lives = [cluster.incarnation(node) for node in cluster.data_nodes()]
    pgquorum("--init-rac", "--url", cluster.url(), "--shared-storage", cluster.storage)
    assert [cluster.incarnation(node) for node in cluster.data_nodes()] == lives
    assert "another fusion storage" in pgquorum(*init, "/elsewhere", check=False).stderr
    assert cluster.error("ALTER SYSTEM SET replication_mode = async").pgcode == "22023"


def an_owner_converts_a_table_and_works_through_a_failover(test):
    cluster = test.cluster(Instances, fusion=False, supervise=True, settings={"datestyle": "German", "work_mem": "1MB"})
    cluster.sql("CREATE ROLE app; CREATE ROLE watcher IN ROLE pgquorum_monitor; CREATE SCHEMA app AUTHORIZATION app;"
                "SET ROLE app; CREATE TABLE seats (id serial PRIMARY KEY, n int);"
                "INSERT INTO seats (n) SELECT generate_series(1, 100)")
    pgquorum("rac", "init", "--url", cluster.url(), "--storage", make_storage(cluster))
    cluster.sql("SET ROLE app; ALTER TABLE seats SET ACCESS METHOD fusion")
    for turn in (1, 2):
        with contextlib.closing(cluster.admin(cluster.standbys()[0])) as link, link.cursor() as session:
            session.execute("SET ROLE app")
            session.copy_expert("COPY seats (n) FROM STDIN", io.StringIO("0\n0\n"))
        first, second = (cluster.admin().cursor() for _ in range(2))
        for session in (first, second):
            session.execute(f"SET ROLE app; COMMIT; BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT FROM seats WHERE n = -{turn}")
        first.execute(f"INSERT INTO seats (n) VALUES (-{turn}); COMMIT")
        with contextlib.suppress(psycopg2.errors.SerializationFailure), contextlib.closing(second.connection):
            second.execute(f"INSERT INTO seats (n) VALUES (-{turn}); COMMIT")
        assert cluster.value("SET ROLE app; SELECT count(*) FROM app.seats") == 100 + 3 * turn
        if turn == 1:
            primary = cluster.await_primary()
            cluster.kill_postmaster(primary)
            cluster.await_primary(other_than=primary)
            cluster.await_healthy()
            cluster.await_instances()
    assert cluster.sql("SET ROLE watcher; TABLE system.fusion_lock_waits") == []
    assert cluster.error("SET ROLE app; TABLE system.fusion_lock_waits").pgcode == "42501"
    cluster.assert_intact()


def without_rac_the_storage_follows_the_primary(test):
    cluster = test.cluster(Instances)
    cluster.sql("ALTER SYSTEM RESET ha_mode")
    cluster.sql(TABLE)
    wait_for(lambda: cluster.value("SHOW ha_mode", node="node2") == "active_active", "node2 knows")
    assert "ha_mode" in cluster.error(CONTENT, "node2").diag.message_hint
    for node in ("node2", "node3"):
        cluster.stop(node)
        cluster.start(node)
        cluster.await_healthy()
    cluster.await_instances(["node1"])
    cluster.sql(MORE)
    content = cluster.sql(CONTENT)
    cluster.kill("node1")
    primary = cluster.await_primary(other_than="node1")
    assert cluster.sql(CONTENT) == content
    cluster.sql(MORE)  # no value of the sequence comes again
    cluster.await_instances([primary])
    cluster.assert_intact()


def all_instances_die_and_all_stop(test):
    cluster = test.cluster(Instances)
    cluster.sql(TABLE)
    for end in (cluster.kill, cluster.stop):
        for node in cluster.data_nodes() * 2:
            cluster.sql(f"{MORE}; UPDATE t SET body = body || '.' WHERE id % 7 = 0", node=node)
        content = cluster.sql(CONTENT)
        for node in cluster.data_nodes():
            end(node)
        for node in cluster.data_nodes():
            cluster.start(node)
        cluster.await_instances()
        assert [cluster.sql(CONTENT, node=node) for node in cluster.data_nodes()] == [content] * 3
    wait_for(lambda: len({path.name.split("-")[1] for path in cluster.storage.glob("redo-*")}) == 3, "old redo is removed")
    cluster.assert_intact()


def a_copy_or_a_missing_mount_is_refused(test):
    cluster = test.cluster(Instances)
    cluster.sql(f"{TABLE}; {MORE}")
    content = cluster.sql(CONTENT)
    cluster.stop("node3")
    cluster.await_instances(["node1", "node2"])
    copy, empty = cluster.directory / "node3" / "copy", cluster.directory / "node3" / "empty"
    run("cp", "-a", cluster.storage, copy)
    empty.mkdir()
    shutil.chown(empty, cluster.account)
    for directory, words in ((copy, "It is a copy"), (empty, "holds no storage")):
        with open(cluster.nodes["node3"].data / "postgresql.auto.conf", "a", encoding="utf-8") as conf:
            conf.write(f"pgquorum.fusion_storage = '{directory}'\n")
        cluster.start("node3")
        await_refusal(cluster, "node3", "is not this cluster's")
        error = cluster.error(CONTENT, "node3", cluster.account)
        assert error.pgcode == "RX300" and words in error.diag.message_detail, error
        assert cluster.roster() == [("node1", "member"), ("node2", "member")] and cluster.sql(CONTENT) == content
        cluster.stop("node3")


def another_host_needs_a_fence_command(test):
    if os.geteuid() != 0:
        test.skip("mount namespaces need root")
    cluster = test.cluster(Instances, settings={"pgquorum.fusion_direct_io": "on", "pgquorum.fusion_heartbeat_timeout": "3s"})
    cluster.sql(f"{TABLE}; {MORE}")
    cluster.stop("node3")
    cluster.start_on_host("node3", uuid.uuid4())
    await_refusal(cluster, "node3", "runs on another host")
    fenced = cluster.directory / "node3" / "fenced"
    cluster.sql("ALTER SYSTEM SET pgquorum.fusion_fence_command = %s", (f"echo $PGQUORUM_NODE >> {fenced}",))
    cluster.await_instances()
    cluster.stop("node3")
    cluster.await_instances(["node1", "node2"])
    assert not fenced.exists(), "an orderly stop was fenced"
    cluster.start_on_host("node3", uuid.uuid4())
    cluster.await_instances()
    cluster.stop("node3", "immediate")
    cluster.await_instances(["node1", "node2"])
    assert not fenced.exists(), "a server that has ended all its processes was fenced"
    cluster.start_on_host("node3", uuid.uuid4())
    cluster.await_instances()
    cluster.sql(MORE, node="node3")
    content = cluster.sql(CONTENT, node="node3")
    cluster.kill("node3")
    cluster.await_instances(["node1", "node2"])
    assert fenced.read_text() == "node3\n" and cluster.sql(CONTENT) == content


def a_switchover_leaves_little_to_recover(test):
    cluster = test.cluster(Instances, supervise=True)
    cluster.sql(f"{TABLE}; INSERT INTO t (body) SELECT repeat('x', 1000) FROM generate_series(1, 7000)")
    content = cluster.sql(CONTENT)
    pgquorum("cluster", "switchover", "node2", "--url", cluster.node_url("node3"))
    cluster.await_instances()
    recovered = [cluster.value("SELECT pages_recovered FROM system.fusion_service", node=node) for node in cluster.nodes]
    assert sum(recovered) < 20, recovered
    assert cluster.sql(CONTENT) == content


def the_interconnect_has_its_own_address_and_no_rdma(test):
    cluster = test.cluster(Instances)
    cluster.sql(f"{TABLE}; {MORE}")

    def restart(node, **settings):
        for name, value in settings.items():
            cluster.sql(f"ALTER SYSTEM SET pgquorum.fusion_{name} = '{value}'", node=node)
        cluster.stop(node)
        cluster.start(node)
    port = free_ports(1)
    restart("node2", address="127.0.0.2", port=port)
    cluster.await_instances()
    socket.create_connection(("127.0.0.2", port)).close()
    restart("node3", protocol="rdma")
    await_refusal(cluster, "node3", 'no transport "rdma"')
    assert cluster.error("TABLE t", "node3").pgcode == "0A000"
    restart("node3", protocol="TCP")  # the younger life dials
    cluster.await_instances()
    cluster.sql(MORE, node="node2")
    assert cluster.value("SELECT count(*) FROM t", node="node3") == 600


def instances_come_back_after_their_host_has_restarted(test):
    if os.geteuid() != 0:
        test.skip("mount namespaces need root")
    cluster = test.cluster(Instances)
    cluster.sql(TABLE)
    cluster.sql(MORE, node="node2")
    content, kernel = cluster.sql(CONTENT), uuid.uuid4()
    for node in cluster.data_nodes():
        cluster.pause(node)
    for node in cluster.data_nodes():
        cluster.kill(node)
    for node in cluster.data_nodes():
        cluster.start_on_host(node, kernel)
    cluster.await_instances()
    assert cluster.sql(CONTENT, node="node3") == content


def a_lost_storage_is_an_error_until_it_is_back(test):
    cluster = test.cluster(Instances, supervise=True)
    cluster.sql(TABLE)
    cluster.sql(MORE, node="node2")
    content, aside = cluster.sql(CONTENT), cluster.directory / "node1" / "aside"
    cluster.storage.rename(aside)
    make_storage(cluster)
    wait_for(lambda: cluster.value("SELECT state FROM system.fusion_storage") in ("failed", "broken"),
             "the primary has noticed", 60, NOT_YET)
    # Its server may restart at just this moment.
    wait_for(lambda: cluster.error(CONTENT).pgcode in ("RX300", "RX302"), "fusion tables are refused", 60, NOT_YET)
    wait_for(lambda: cluster.sql("CREATE TABLE IF NOT EXISTS ordinary (n int); SELECT 1"), "ordinary ones work", 60, NOT_YET)
    for node in cluster.data_nodes():
        cluster.stop(node)
    shutil.rmtree(cluster.storage)
    aside.rename(cluster.storage)
    for node in cluster.data_nodes():
        cluster.start(node)
    cluster.await_instances()
    assert cluster.sql(CONTENT, node="node3") == content


def a_full_disk_loses_no_commit(test):
    if os.geteuid() != 0:
        test.skip("mounting needs root")
    cluster = test.cluster(Instances, fusion=False, supervise=True)
    run("mount", "-t", "tmpfs", "-o", f"size=200m,mode=700,uid={cluster.account}", "tmpfs", make_storage(cluster))
    test.on_end(run, "umount", "--lazy", cluster.storage)
    pgquorum("rac", "init", "--url", cluster.url(), "--storage", cluster.storage)
    cluster.sql("CREATE TABLE big (n int, body text) USING fusion; ALTER TABLE big ALTER body SET STORAGE EXTERNAL")
    committed = 0
    with contextlib.suppress(psycopg2.Error):
        while True:
            cluster.sql(f"INSERT INTO big VALUES ({committed}, repeat('x', 5000000))", node=cluster.data_nodes()[committed % 3])
            committed += 1
    run("mount", "-o", "remount,size=900m", cluster.storage)
    for node in cluster.data_nodes():
        cluster.stop(node, "immediate")  # a fast shutdown can hang in a crash restart (docs/monitor/troubleshooting.md)
    for node in cluster.data_nodes():
        cluster.start(node)
    cluster.await_instances()
    assert cluster.value(f"SELECT count(*) FROM big WHERE n < {committed} AND length(body) = 5000000") == committed > 5
    cluster.assert_intact()


def a_standalone_server_brings_its_tables(test):
    server = test.cluster(FusionServer)
    server.sql(f"{TABLE}; {MORE}")
    content = server.sql(CONTENT)
    server.connect().cursor().execute("BEGIN; DELETE FROM t")
    server.kill_all()
    assert server.sql(CONTENT) == content
    server.stop("node1")
    node = server.nodes["node1"]
    before = server.directory / "before"
    run("cp", "-a", node.data, before)
    pgquorum("node", "init", "--node-id", "n1", "--cluster", "c", "--data", node.data, "--listen", f"{node.host}:{node.port}",
             "--raft", f"{node.host}:{free_ports(1)}")
    # It starts as a standby. A reader that comes before its promotion waits.
    since = server.log_size("node1")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        started = pool.submit(server.start, "node1")
        server.await_log("node1", "ready to accept read-only connections", since)
        frozen = server.signal_processes("node1", "startup", signal.SIGSTOP)
        try:
            wait_for(lambda: server.sql("TABLE system.cluster_settings", node="node1"), "it knows its cluster", errors=NOT_YET)
            read = pool.submit(server.sql, CONTENT, node="node1", user=server.account)  # others are not admitted yet
            # For longer than replay is given to end: it does not wait for this reader, which must not be cancelled.
            waits = "SELECT 1 FROM pg_stat_activity WHERE query = %s AND wait_event = 'Extension' AND now() - query_start > '.5s'"
            wait_for(lambda: read.done() or server.sql(waits, (CONTENT,), "node1"), "the reader waits", errors=NOT_YET)
        finally:
            for pid in frozen:
                os.kill(pid, signal.SIGCONT)
    started.result()
    assert read.result() == content
    wait_for(lambda: server.sql("SELECT node_name, state FROM system.fusion_members") == [("n1", "member")], "it is an instance",
             60, NOT_YET)
    assert server.sql(CONTENT) == content
    server.sql(MORE)
    assert server.sql("SELECT * FROM system.fusion_check()") == []
    # What the server was before must not open it any more.
    server.stop("node1")
    shutil.rmtree(node.data)
    shutil.rmtree(next(node.data.parent.glob(f"{node.data.name}?*")))
    before.rename(node.data)
    server.start("node1")
    await_refusal(server, "node1", "does not belong to this server")


def the_transaction_tables_of_all_instances_are_truncated(test):
    cluster = test.cluster(Instances, settings={"pgquorum.fusion_freeze_age": 1000, "pgquorum.fusion_checkpoint_timeout": "1s"})
    cluster.await_instances()
    nodes = cluster.data_nodes()
    cluster.sql("CREATE TABLE old (node text) USING fusion; CREATE TABLE burn (n int) USING fusion")
    for node in nodes:
        cluster.sql("INSERT INTO old VALUES (%s)", (node,), node)
    with contextlib.closing(cluster.connect("node3")) as link, link.cursor() as reader:
        reader.execute("BEGIN; DECLARE rows CURSOR FOR TABLE old; FETCH rows")
        cluster.sql("DO $$BEGIN FOR i IN 1..1100 LOOP INSERT INTO burn VALUES (i); COMMIT; END LOOP; END$$")
        wait_for(lambda: cluster.sql("SELECT query FROM pg_stat_activity WHERE backend_type = 'pgquorum fusion freeze'")
                 == [("waiting for older transactions",)], "the freeze waits for the standby")
        cluster.kill("node2")
        cluster.start("node2")
        cluster.await_instances()
        assert not list(cluster.storage.glob("truncated-*"))
        reader.execute("FETCH ALL FROM rows")
        assert len(reader.fetchall()) == 2
    await_truncation(cluster, *nodes)
    cluster.kill("node1")
    cluster.start("node1")
    cluster.await_instances()
    for node in nodes:
        assert cluster.sql("SELECT node FROM old ORDER BY 1", node=node) == [(name,) for name in sorted(nodes)]
    cluster.assert_intact()


def the_registry_and_the_votes_can_be_named(test):
    cluster = test.cluster(Instances, fusion=False)
    storage = own(test.directory(), cluster.account)
    for node in cluster.nodes:
        for key, name in (("ocr_location", "ocr"), ("voting_disk_location", "voting")):
            cluster.sql(f"ALTER SYSTEM SET {key} = '{storage / name}'", node=node)
    pgquorum("rac", "init", "--storage", storage, "--url", cluster.url())
    cluster.await_instances()
    cluster.sql("CREATE TABLE t USING fusion AS SELECT 1")
    cluster.sql("ALTER SYSTEM SET ocr_location = 'other'")
    cluster.kill(old := cluster.await_primary())
    cluster.start(old)
    cluster.await_log(old, "apply only to a new storage")
    cluster.await_instances()
    assert cluster.value("TABLE t", node=old) == 1
    assert set(os.listdir(storage)) & {"ocr", "voting", "registry", "votes", "other"} == {"ocr", "voting"}


main(rac_init_makes_instances_of_a_running_cluster, an_owner_converts_a_table_and_works_through_a_failover,
     without_rac_the_storage_follows_the_primary, all_instances_die_and_all_stop, a_copy_or_a_missing_mount_is_refused,
     another_host_needs_a_fence_command, instances_come_back_after_their_host_has_restarted,
     a_lost_storage_is_an_error_until_it_is_back, a_full_disk_loses_no_commit, a_standalone_server_brings_its_tables,
     a_switchover_leaves_little_to_recover, the_interconnect_has_its_own_address_and_no_rdma,
     the_transaction_tables_of_all_instances_are_truncated, the_registry_and_the_votes_can_be_named)
