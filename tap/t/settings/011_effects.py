#!/usr/bin/python3
"""What the documented settings do to a running cluster."""
import concurrent.futures
import contextlib
import io
import re
import signal

import psycopg2

from pgquorum_tap import main
from pgquorum_tap.cluster import run
from pgquorum_tap.waiting import wait_for

TIMINGS = """SELECT election_timeout_ms, election_timeout_max_ms, heartbeat_interval_ms, max_entries_per_append
             FROM system.raft_status"""


def three_nodes(test):
    cluster = test.cluster()
    cluster.sql("CREATE TABLE t (k int); CREATE ROLE app LOGIN; GRANT ALL ON t TO app")
    cluster.await_caught_up()
    return cluster


def alter(cluster, *clauses, node=None):
    """Runs ALTER SYSTEM with each clause; returns the warnings."""
    with contextlib.closing(cluster.admin(node)) as connection:
        for clause in clauses:
            connection.cursor().execute(f"ALTER SYSTEM {clause}")
        return "".join(connection.notices)


def error_of(function, *arguments):
    try:
        function(*arguments)
    except psycopg2.Error as error:
        return error
    return None


def await_acks(cluster, acks):
    wait_for(lambda: cluster.value("SELECT required_acks FROM system.write_gate") == acks, f"commits need {acks} standbys")


def ha_mode_decides_whether_standbys_serve(test, cluster):
    def await_serving(nodes):
        def refusal(node):
            return error_of(lambda: psycopg2.connect(cluster.node_url(node), user="app").close())
        wait_for(lambda: {node for node in cluster.nodes if not refusal(node)} == nodes, f"only {nodes} serve")
        assert all("read_from_followers" in str(refusal(node)) for node in set(cluster.nodes) - nodes)

    await_serving(set(cluster.nodes))
    alter(cluster, "SET ha_mode = 'active_passive'")
    await_serving({cluster.await_primary()})
    assert error_of(alter, cluster, "SET replication_mode = async").pgcode == "22023"
    target = cluster.standbys()[0]
    cluster.sql("SELECT system.failover(%s)", (target,), target)
    cluster.await_healthy()
    await_serving({target})
    alter(cluster, "SET read_from_followers = true")
    await_serving(set(cluster.nodes))
    alter(cluster, "SET ha_mode = 'active_active'", "SET read_from_followers = false")
    await_serving({target})
    alter(cluster, "RESET read_from_followers", "RESET ha_mode")
    await_serving(set(cluster.nodes))


def raft_follows_its_settings_without_a_restart(test, cluster):
    def await_timings(*timings):
        for node in cluster.nodes:
            wait_for(lambda n=node: cluster.sql(TIMINGS, node=n) == [timings], f"Raft on {node} goes by {timings}")

    def metric(node, name):
        return cluster.value("SELECT value FROM system.raft_metrics WHERE metric = %s", (name,), node)

    workers = [cluster.server_processes(node, "pgquorum consensus") for node in cluster.nodes]
    assert "20000 ms" in alter(cluster, "SET election_timeout_ms = 10000", node=cluster.standbys()[0])
    await_timings(10000, 20000, 100, 100)
    alter(cluster, "SET election_timeout_ms = 5000", "SET heartbeat_interval_ms = 1000", "SET max_entries_per_append = 1000")
    await_timings(5000, 10000, 1000, 1000)
    assert error_of(alter, cluster, "SET election_timeout_min = 150").pgcode == "22023"
    alter(cluster, "SET raft_heartbeat_interval = 50", "SET election_timeout_min = 1500", "SET election_timeout_max = 3500")
    await_timings(1500, 3500, 50, 1000)
    alter(cluster, "RESET election_timeout_ms", "RESET election_timeout_max", "RESET heartbeat_interval_ms",
          "RESET max_entries_per_append")
    await_timings(1000, 2000, 100, 100)
    for clause in ("SET max_log_entries = 1", "SET snapshot_threshold = 1", "SET snapshot_interval = 1"):
        before = {node: metric(node, "snapshot_index") or 0 for node in cluster.nodes}
        alter(cluster, "SET retention_logs = 2", clause)
        for node in cluster.nodes:
            wait_for(lambda n=node: (metric(n, "snapshot_index") or 0) > before[n], f"a snapshot on {node} after {clause}")
            wait_for(lambda n=node: metric(n, "first_index") == metric(n, "snapshot_index") - 1, f"{node} keeps two entries")
        alter(cluster, "RESET snapshot_threshold", "RESET snapshot_interval", "RESET retention_logs")
    assert workers == [cluster.server_processes(node, "pgquorum consensus") for node in cluster.nodes]


def min_quorum_size_counts_the_copies_of_a_commit(test, cluster):
    assert "while a data node is down" in alter(cluster, "SET min_quorum_size = 3")
    await_acks(cluster, 2)
    assert alter(cluster, "SET min_quorum_size = 2") == ""
    await_acks(cluster, 1)
    alter(cluster, "RESET min_quorum_size")


def synchronous_standby_names_is_a_preference(test, cluster):
    first, second = cluster.standbys()
    for value, preferred, acks in ((f"ANY 2 ({first}, \"{second}\")", f"{first},{second}", 2), (f"FIRST 1 ({second})", second, 1),
                                   ("*", "", 1), (first, first, 1)):
        assert alter(cluster, f"SET synchronous_standby_names = '{value}'", node=second) == ""
        assert cluster.value("SHOW preferred_standbys", node=second) == preferred
        await_acks(cluster, acks)
    wait_for(lambda: re.findall(r"node\d", cluster.value("SHOW synchronous_standby_names")) == [first], f"only {first} counts")
    assert '"standby1" is not a voting data node' in alter(cluster, "SET synchronous_standby_names = 'standby1'")
    cluster.sql("INSERT INTO t VALUES (0)")
    alter(cluster, "RESET synchronous_standby_names", "RESET synchronous_acks")


def semi_sync_commits_alone_when_no_standby_works(test, cluster):
    standbys = cluster.standbys()
    alter(cluster, "SET dead_voter_timeout = 500")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        for node in standbys:
            cluster.signal_processes(node, "walreceiver", signal.SIGSTOP)
        try:
            commit = pool.submit(cluster.sql, "INSERT INTO t VALUES (1)")
            wait_for(lambda: cluster.value("SELECT count(*) FROM system.cluster_members WHERE synchronous") == 1,
                     "quorum mode gives up one standby")
            assert not commit.done()
            alter(cluster, "SET replication_mode = 'semi_sync'")
            commit.result(timeout=60)
            await_acks(cluster, 0)
        finally:
            for node in standbys:
                cluster.signal_processes(node, "walreceiver", signal.SIGCONT)
    alter(cluster, "RESET dead_voter_timeout")
    await_acks(cluster, 1)
    alter(cluster, "RESET replication_mode")
    wait_for(lambda: cluster.value("SELECT bool_and(data_voter) FROM system.cluster_members"), "all are voters again")


def wal_settings_reach_the_primary_from_a_standby(test, cluster):
    def await_buffers(size):
        wait_for(lambda: cluster.sql("SELECT buffer_bytes FROM system.wal_sender_buffers") == [(size,)] * 2, f"buffers of {size}")

    def page_image_bytes():
        cluster.sql("CHECKPOINT")
        plan = cluster.value("EXPLAIN (ANALYZE, WAL, FORMAT JSON) UPDATE padded SET k = k + 1 WHERE k < 0")
        return plan[0]["Plan"]["WAL Bytes"]

    primary, standby = cluster.await_primary(), cluster.standbys()[0]
    await_buffers(None)
    assert alter(cluster, "SET wal_sender_buffer_size = '256kB'", node=standby) == ""
    await_buffers(256 << 10)
    senders = set(cluster.sql("SELECT pid FROM pg_stat_replication"))
    cluster.sql("SELECT pg_terminate_backend(%s)", (min(senders)[0],))
    wait_for(lambda: set(cluster.sql("SELECT pid FROM pg_stat_replication")) - senders, "a new WAL sender")
    await_buffers(256 << 10)
    sockets = ("ss", "-Htnm", "state", "established", f"sport = :{cluster.nodes[primary].port}")
    wait_for(lambda: re.findall(r"\btb(\d+)", run(*sockets).stdout).count(str(256 << 10)) == 2, "both streams have the buffer")
    assert "net.core.wmem_max" in alter(cluster, "SET wal_sender_buffer_size = '1GB'")
    alter(cluster, "RESET wal_sender_buffer_size")
    await_buffers(None)

    cluster.sql("CREATE TABLE padded AS SELECT k, repeat('x', 1000) AS pad FROM unnest('{-9, 1, 2, 3, 4}'::int[]) k")
    cluster.sql("CREATE INDEX ON padded (k)")
    plain = page_image_bytes()
    alter(cluster, "SET wal_compression = true", node=standby)
    wait_for(lambda: cluster.value("SHOW wal_compression") == "pglz", "the primary compresses")
    assert page_image_bytes() < plain / 2
    alter(cluster, "RESET wal_compression")


def read_from_leader_never_reads_stale_rows(test, cluster):
    fresh = "SET SESSION read_from_leader = true; SELECT count(*) FROM t WHERE k = 7"
    old, standby = cluster.await_primary(), cluster.standbys()[0]
    with contextlib.closing(cluster.connect(standby)) as connection:
        cursor = connection.cursor()
        cursor.execute("SET SESSION read_from_leader = true")
        for error in (error_of(cursor.execute, "TABLE t"), error_of(cursor.copy_expert, "COPY t TO STDOUT", io.StringIO())):
            assert error.pgcode == "55000" and f'"{old}"' in error.diag.message_hint, error
        cursor.execute("RESET read_from_leader")
        cursor.execute("TABLE t")
    with concurrent.futures.ThreadPoolExecutor(40) as pool:
        assert set(pool.map(cluster.value, [fresh] * 80)) == {0}
    # A primary that was replaced without noticing: its lease still runs.
    alter(cluster, "SET lease_duration = '10min'")
    cluster.signal_processes(old, "pgquorum consensus", signal.SIGSTOP)
    try:
        new, = wait_for(lambda: [node for node in set(cluster.nodes) - {old}
                                 if cluster.value("SELECT gate_open FROM system.write_gate", node=node)], "a new primary")
        cluster.sql("INSERT INTO t VALUES (7)", node=new)
        assert cluster.value(fresh, node=new) == 1
        assert cluster.value("SELECT count(*) FROM t WHERE k = 7", node=old) == 0
        assert error_of(cluster.value, f"SET statement_timeout = 500; {fresh}", None, old).pgcode == "57014"
    finally:
        cluster.signal_processes(old, "pgquorum consensus", signal.SIGCONT)


def the_third_failed_health_check_causes_a_failover(test, cluster):
    """The members' logins are refused."""
    cluster.await_healthy()
    old = cluster.await_primary()
    hba = cluster.nodes[old].data / "pg_hba.conf"
    before = hba.read_text()
    hba.write_text("host all,replication pgquorum_replicator all reject\n" + before)
    since = cluster.log_size(old)
    cluster.sql("SELECT pg_reload_conf()", node=old)
    cluster.await_primary(other_than=old)
    assert cluster.log_since(old, since).count("pg_hba.conf rejects connection") >= 2 * 3
    hba.write_text(before)
    wait_for(lambda: cluster.value("SELECT pg_reload_conf()", node=old), "a reload", errors=(psycopg2.OperationalError,))
    cluster.await_healthy()


def streams_are_audited_on_request(test, cluster):
    def await_last(node, *expected):
        last = "SELECT action, old_value, new_value FROM system.audit_log WHERE object = %s ORDER BY id DESC NULLS LAST LIMIT 1"
        wait_for(lambda: cluster.sql(last, (node,)) == [expected], f"the audit log has {expected}")
    cluster.await_healthy()
    primary, standby = cluster.await_primary(), cluster.standbys()[0]
    assert cluster.sql("SELECT * FROM system.audit_log WHERE action LIKE 'replication_st%'") == []
    alter(cluster, "SET log_replication_events = true")
    await_last(standby, "replication_started", None, primary)
    cluster.stop(standby)
    await_last(standby, "replication_stopped", primary, None)
    cluster.start(standby)
    await_last(standby, "replication_started", None, primary)
    alter(cluster, "RESET log_replication_events")


main(ha_mode_decides_whether_standbys_serve, raft_follows_its_settings_without_a_restart,
     min_quorum_size_counts_the_copies_of_a_commit, synchronous_standby_names_is_a_preference,
     semi_sync_commits_alone_when_no_standby_works, wal_settings_reach_the_primary_from_a_standby,
     read_from_leader_never_reads_stale_rows, the_third_failed_health_check_causes_a_failover, streams_are_audited_on_request,
     shared=three_nodes)
