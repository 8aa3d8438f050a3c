#!/usr/bin/python3
"""A failover leaves no gap, no abandoned row and no missed job, although archive_mode is off."""
import signal

from pgquorum_tap import main, wait_for
from pgquorum_tap.archive import write_segment
from pgquorum_tap.backup import BackedUp
from pgquorum_tap.cluster import NOT_YET

ROWS = "SELECT array_agg(n ORDER BY n) FROM rows"


def a_backlog_and_a_job_survive_the_primary(test):
    cluster = test.cluster(BackedUp)
    cluster.sql("CREATE TABLE rows (n int)")
    cluster.configure()
    old = cluster.await_primary()
    cluster.set(backup_max_rate="256kB")
    job = cluster.value("SELECT system.backup('full')")
    wait_for(lambda: cluster.sql("SELECT 1 FROM system.backup_jobs WHERE phase = 'copying files'"), "it copies")
    cluster.set(backup_max_rate=0)  # for the next attempt
    assert cluster.signal_processes(old, "pgquorum archiver", signal.SIGSTOP)
    for n in range(3):
        write_segment(cluster, f"INSERT INTO rows VALUES ({n})")
    between = cluster.value("SELECT pg_current_wal_insert_lsn()")
    cluster.sql("INSERT INTO rows VALUES (3)")
    cluster.write_without_standbys(old, "INSERT INTO rows VALUES (-1); SELECT pg_switch_wal()")
    cluster.kill(old)
    cluster.await_primary(other_than=old)
    cluster.start(old)
    cluster.await_healthy()
    cluster.sql("INSERT INTO rows VALUES (4)")
    state = wait_for(lambda: cluster.sql("SELECT state, attempts > 1, error FROM system.backup_jobs WHERE job_id = %s "
                                         "AND finished_at IS NOT NULL", (job,)), "the job ends", 90, NOT_YET)
    assert state == [("succeeded", True, None)], state
    cluster.archive_all()
    first = cluster.value("SELECT first_backup FROM system.recovery_windows")
    assert cluster.sql("TABLE system.wal_archive_gaps") == [] and len(cluster.from_repository("windows")) == 1
    assert cluster.restored(f"lsn:{between}", ROWS) == [([0, 1, 2],)]
    # From the first backup, across the change of timeline.
    second = cluster.value("SELECT label FROM system.backups WHERE label <> %s", (first,))
    cluster.pgbackrest("expire", f"--set={second}")
    assert cluster.restored("latest", ROWS) == [([0, 1, 2, 3, 4],)]


main(a_backlog_and_a_job_survive_the_primary)
