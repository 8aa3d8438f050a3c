#!/usr/bin/python3
"""Commands that fail, hang or change, archive libraries, and the limit on the WAL that is held."""
import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.archive import SEGMENT_BYTES, Archive, as_server, await_progress, await_reason, write_segment
from pgquorum_tap.cluster import pgquorum, run

GAPS = "SELECT pg_walfile_name(start_lsn + 1), pg_walfile_name(end_lsn + 1), reason, acknowledged FROM system.wal_archive_gaps"


def one_node(test):
    archive = Archive(test)
    return test.cluster(nodes=1, settings=archive.settings()), archive


def set_parameter(cluster, name, value):
    cluster.sql("SELECT system.set_parameter(%s, %s)", (name, value))


def a_failing_command_is_retried_and_shows(_test, shared):
    cluster, archive = shared
    archive.await_files(write_segment(cluster))
    archive.fail()
    segment = write_segment(cluster)
    await_progress(cluster, f"status = 'failing' AND problem ~ '{segment}' AND pending_bytes >= {SEGMENT_BYTES}")
    await_reason(cluster, "node1", segment)
    assert cluster.sql("SELECT last_failed_wal, failed_count >= 3 FROM pg_stat_archiver") == [(segment, True)]
    archive.mend()
    archive.await_files(segment)
    await_progress(cluster, "status = 'archiving' AND problem IS NULL")
    cluster.await_healthy()


def a_reload_changes_the_command_of_a_waiting_file(_test, shared):
    cluster, archive = shared
    cluster.sql("ALTER SYSTEM SET archive_command = ''")
    cluster.sql("SELECT pg_reload_conf()")
    wait_for(lambda: cluster.value("SHOW archive_command") == "", "the command is empty")
    segment = write_segment(cluster)
    cluster.await_log("node1", "archive_command or the library is not configured")
    cluster.sql("ALTER SYSTEM SET archive_command = %s", (archive.command("other"),))
    cluster.sql("SELECT pg_reload_conf()")
    archive.await_files(segment, folder="other")
    cluster.sql("ALTER SYSTEM RESET archive_command")
    cluster.sql("SELECT pg_reload_conf()")
    wait_for(lambda: cluster.value("SHOW archive_command") == archive.command(), "the command is the first one")


def archive_timeout_ends_a_segment(_test, shared):
    cluster, archive = shared
    segment = cluster.value("SELECT pg_walfile_name(pg_logical_emit_message(true, 'test', ''))")
    set_parameter(cluster, "archive_timeout", "1s")
    archive.await_files(segment)
    cluster.sql("SELECT system.reset_parameter('archive_timeout')")


def as_role(cluster, role, statement):
    """The SQLSTATE of the statement's failure, if any."""
    try:
        cluster.sql(f"SET ROLE {role}; {statement}")
    except psycopg2.Error as error:
        return error.pgcode
    return None


def a_hanging_command_holds_a_bounded_amount_of_wal(_test, shared):
    cluster, archive = shared
    await_progress(cluster, f"last_archived_wal >= '{write_segment(cluster)}'")
    cluster.sql("ALTER SYSTEM SET pgquorum.backup_max_wal_hold = '32MB'")
    set_parameter(cluster, "wal_keep_size", "0")
    archive.hang()
    segments = [write_segment(cluster) for _ in range(5)]
    wait_for(lambda: cluster.sql(GAPS) == [(segments[0], segments[3], "hold_exceeded", False)], "the gap is recorded")

    def removed():
        cluster.sql("SELECT pg_logical_emit_message(true, 'test', '')")
        cluster.sql("CHECKPOINT")
        return not (cluster.nodes["node1"].data / "pg_wal" / segments[2]).exists()
    wait_for(removed, "checkpoints remove what was given up")
    archive.mend()
    archive.await_files(*segments[3:])
    assert segments[1] not in archive.attempts()
    await_reason(cluster, "node1", "system.acknowledge_archive_gaps()")

    cluster.sql("CREATE ROLE nobody; CREATE ROLE watcher IN ROLE pgquorum_monitor; CREATE ROLE dba IN ROLE pgquorum_admin")
    look, acknowledge = "TABLE system.wal_archive; TABLE system.wal_archive_gaps", "SELECT system.acknowledge_archive_gaps()"
    assert [as_role(cluster, "nobody", look), as_role(cluster, "watcher", look)] == ["42501", None]
    assert [as_role(cluster, "watcher", acknowledge), as_role(cluster, "dba", acknowledge)] == ["42501", None]
    cluster.await_healthy()
    assert cluster.sql(GAPS)[0][3]
    cluster.sql("ALTER SYSTEM RESET pgquorum.backup_max_wal_hold")


def a_shutdown_leaves_the_backlog_to_the_next_start(_test, shared):
    cluster, archive = shared
    archive.fail()
    segment = write_segment(cluster)
    cluster.stop("node1")
    archive.mend()
    cluster.start("node1")
    archive.await_files(segment)
    cluster.await_healthy()


def a_detached_copy_holds_no_wal(test, shared):
    cluster, _ = shared
    copy = test.directory() / "copy"
    copy.parent.chmod(0o777)
    cluster.stop("node1")
    run(*as_server("cp", "-a", cluster.nodes["node1"].data, copy), cwd="/")
    cluster.start("node1")
    assert (copy / "pg_replslot" / "pgquorum__archive").exists()
    pgquorum("node", "detach", "--data", copy)
    assert not list((copy / "pg_replslot").iterdir())
    cluster.await_healthy()


def the_users_archive_library_replaces_the_command(_test, shared):
    cluster, archive = shared
    target = archive.home / "library"
    run(*as_server("mkdir", target), cwd="/")
    with open(cluster.nodes["node1"].data / "postgresql.conf", "a", encoding="ascii") as conf:
        conf.write(f"basic_archive.archive_directory = '{target}'\n")
    set_parameter(cluster, "archive_library", "basic_archive")
    segment = write_segment(cluster)
    wait_for((target / segment).exists, "the library archives")
    assert segment not in archive.attempts()
    assert cluster.value("SHOW archive_library") == "pgquorum_archive"


main(a_shutdown_leaves_the_backlog_to_the_next_start, a_detached_copy_holds_no_wal, a_failing_command_is_retried_and_shows,
     a_reload_changes_the_command_of_a_waiting_file, archive_timeout_ends_a_segment,
     a_hanging_command_holds_a_bounded_amount_of_wal, the_users_archive_library_replaces_the_command, shared=one_node)
