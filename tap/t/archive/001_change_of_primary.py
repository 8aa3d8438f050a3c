#!/usr/bin/python3
"""The archive gets every segment of the surviving history and none of an abandoned one."""
import signal

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.archive import Archive, as_server, await_progress, await_reason, write_segment
from pgquorum_tap.cluster import NOT_YET, bindir, pgquorum, run
from pgquorum_tap.ports import free_ports

TIMELINE = "SELECT timeline FROM system.wal_archive"
HELD = """SELECT restart_lsn = archived_lsn FROM pg_replication_slots, system.wal_archive WHERE slot_name = 'pgquorum__archive'"""


def three_nodes(test):
    archive = Archive(test)
    cluster = test.cluster(settings=archive.settings())
    cluster.sql("CREATE TABLE t (i int)")
    return cluster, archive


def a_switchover_hands_over_the_backlog(_test, shared):
    cluster, archive = shared
    old, target = cluster.await_primary(), cluster.standbys()[0]
    archive.await_files(write_segment(cluster))
    archive.hang()
    backlog = [write_segment(cluster) for _ in range(3)]
    for node in cluster.nodes:
        wait_for(lambda n=node: cluster.sql(HELD, node=n) == [(True,)], f"{node} keeps the backlog")
    cluster.await_caught_up()
    pgquorum("cluster", "failover", "--to", target, "--url", cluster.url("any"))
    assert cluster.await_primary(other_than=old) == target
    cluster.await_healthy()
    archive.mend()
    last = write_segment(cluster)
    archive.await_files(*backlog, last)
    archive.assert_one_history()
    wait_for(lambda: cluster.sql("SELECT last_archived_wal, failed_count FROM pg_stat_archiver") == [(last, 0)], "the statistics")
    await_progress(cluster, f"status = 'archiving' AND node_id = '{target}' AND last_archived_wal = '{last}'", node=old)

    # The former primary's status files still call the backlog ready.
    attempts = len(archive.attempts())
    pgquorum("cluster", "failover", "--to", old, "--url", cluster.url("any"))
    cluster.await_healthy()
    archive.await_files(write_segment(cluster))
    assert not set(backlog) & set(archive.attempts()[attempts:]), archive.attempts()


def skip_timeline_ids(cluster):
    """Makes a standby report an id in use, so that the next primary leaves out those up to it."""
    current, standby = cluster.value(TIMELINE), cluster.standbys()[0]
    run(*as_server("touch", cluster.nodes[standby].data / "pg_wal" / f"{current + 2:08X}.history"), cwd="/")
    (worker,) = cluster.signal_processes(standby, "pgquorum consensus", signal.SIGTERM)
    wait_for(lambda: set(cluster.server_processes(standby, "pgquorum consensus")) - {worker}, "its worker restarts")
    wait_for(lambda: cluster.value(TIMELINE, node=standby), "its worker answers", errors=(*NOT_YET, IndexError))
    cluster.await_healthy()
    return current


def restored_rows(test, cluster, archive, backup):
    """The rows of a point-in-time recovery to the end of the archive, by plain PostgreSQL."""
    port = free_ports(1)
    pgquorum("node", "detach", "--data", backup)
    with open(backup / "postgresql.auto.conf", "a", encoding="ascii") as conf:
        conf.write(f"port = {port}\narchive_mode = off\nrestore_command = 'cp {archive.files}/%f %p'\n")
    run(*as_server("touch", backup / "recovery.signal"), cwd="/")
    control = as_server(bindir() / "pg_ctl", "-s", "-D", backup)
    test.on_end(lambda: run(*control, "stop", "-m", "immediate", cwd="/", check=False))
    run(*control, "start", "-l", archive.home / "restored.log", cwd="/")

    def rows():
        with psycopg2.connect(host="127.0.0.1", port=port, user=cluster.account, dbname="postgres").cursor() as cursor:
            cursor.execute("SELECT array_agg(i ORDER BY i) FROM t WHERE NOT pg_is_in_recovery()")
            return cursor.fetchone()[0]
    return wait_for(rows, "the backup is recovered", errors=NOT_YET)


def a_restore_across_a_crash_has_exactly_the_acknowledged_rows(test, shared):
    cluster, archive = shared
    old = cluster.await_primary()
    backup = archive.home / "backup"
    # Without WAL of its own, the backup waits until the archive has it.
    cluster.sql("CREATE ROLE backup LOGIN REPLICATION PASSWORD 'secret'")
    source = f"host={cluster.nodes[old].host} port={cluster.nodes[old].port} user=backup password=secret"
    run(*as_server(bindir() / "pg_basebackup", "-w", "-D", backup, "-d", source, "-X", "none", "-c", "fast", "-N"), cwd="/")
    assert [name for name in archive.order() if name.endswith(".backup")]
    timeline = skip_timeline_ids(cluster)

    # The archive works while the primary writes what no standby gets.
    last = [write_segment(cluster, f"INSERT INTO t VALUES ({i})") for i in (1, 2, 3)][-1]
    wait_for(lambda: cluster.value("SELECT last_archived_wal FROM pg_stat_archiver") == last, "the archiver is idle")
    cluster.sql("INSERT INTO t VALUES (4)")
    cluster.write_without_standbys(old, "INSERT INTO t VALUES (666)")
    abandoned = cluster.value("SELECT pg_walfile_name(pg_switch_wal())", node=old)
    waits = "SELECT true FROM pg_stat_activity, system.wal_archive WHERE backend_type = 'archiver' AND wait_event = 'Extension'"
    for _ in range(5):  # each query of the view is a turn of the worker, in which it could give way
        wait_for(lambda: cluster.sql(waits, node=old), "the archiver waits for the quorum")
    cluster.kill(old)
    cluster.await_primary(other_than=old)
    cluster.start(old)
    cluster.await_healthy()

    # The next crash leaves a backlog.
    archive.await_files(write_segment(cluster, "INSERT INTO t VALUES (5)"))
    histories = [f"{timeline + i:08X}.history" for i in (3, 2, 1)]
    assert [name for name in archive.order() if name in histories] == histories
    assert [(archive.files / name).stat().st_size > 0 for name in histories] == [True, False, False]
    archive.fail()
    backlog = [write_segment(cluster, f"INSERT INTO t VALUES ({i})") for i in (6, 7)]
    cluster.sql("INSERT INTO t VALUES (8)")
    old = cluster.await_primary()
    cluster.kill(old)
    cluster.await_primary(other_than=old)
    archive.mend()
    archive.await_files(*backlog, write_segment(cluster, "INSERT INTO t VALUES (9)"))
    assert abandoned not in archive.attempts()
    archive.assert_one_history()
    assert restored_rows(test, cluster, archive, backup) == list(range(1, 10))
    cluster.start(old)
    cluster.await_healthy()
    assert cluster.sql("SELECT * FROM system.wal_archive_gaps") == []


def a_primary_that_does_not_archive_shows_and_costs_nothing(_test, shared):
    cluster, archive = shared
    old, target = cluster.await_primary(), cluster.standbys()[0]
    cluster.sql("ALTER SYSTEM SET archive_mode = off", node=target)
    cluster.stop(target)
    cluster.start(target)
    cluster.await_healthy()
    pgquorum("cluster", "failover", "--to", target, "--url", cluster.url("any"))
    assert cluster.await_primary(other_than=old) == target
    assert cluster.value("SHOW archive_library") == "" and cluster.sql(HELD) == []
    unarchived = write_segment(cluster)
    await_reason(cluster, old, "archive_mode is enabled here, but not on the primary")
    await_progress(cluster, "status = 'stopped' AND pending_bytes > 0")
    cluster.await_caught_up()
    pgquorum("cluster", "failover", "--to", old, "--url", cluster.url("any"))
    cluster.await_healthy()
    archive.await_files(unarchived, write_segment(cluster))
    archive.assert_one_history()


def a_rolling_restart_turns_a_failing_archive_off(_test, shared):
    cluster, archive = shared
    archive.fail()
    await_reason(cluster, cluster.await_primary(), write_segment(cluster))
    cluster.sql("SELECT system.set_parameter('archive_mode', 'off')")
    pgquorum("cluster", "restart", "--pending", "--url", cluster.url("any"))
    cluster.await_healthy()
    for node in cluster.nodes:
        wait_for(lambda n=node: cluster.sql(HELD, node=n) == [], f"{node} holds no WAL for the archive")


main(a_switchover_hands_over_the_backlog, a_restore_across_a_crash_has_exactly_the_acknowledged_rows,
     a_primary_that_does_not_archive_shows_and_costs_nothing, a_rolling_restart_turns_a_failing_archive_off, shared=three_nodes)
