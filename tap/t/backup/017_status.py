#!/usr/bin/python3
"""Backups are ok only while they can be restored."""
from pgquorum_tap import main
from pgquorum_tap.archive import Archive
from pgquorum_tap.backup import BackedUp, error_of

LABELS = "SELECT array_agg(label ORDER BY label) FROM system.backups"


def keep_only_the_newest(cluster):
    cluster.set(backup_pitr_window=0, backup_keep_daily=1, backup_keep_weekly=0, backup_keep_monthly=0, backup_keep_yearly=0)


def a_damaged_page_fails_the_backup_and_keeps_the_last_good_one(test):
    cluster = test.cluster(BackedUp, nodes=1, settings={"autovacuum": "off"})
    cluster.sql("CREATE TABLE rows AS SELECT generate_series(1, 1000)")
    keep_only_the_newest(cluster.configure())
    file = cluster.value("SELECT pg_relation_filepath('rows')")
    with open(cluster.nodes["node1"].data / file, "r+b") as table:
        table.seek(5000)
        table.write(b"damage")
    for kind in ("full", "incremental"):
        assert file in error_of(cluster.backup, kind).pgerror
    cluster.await_status("failing", "page checksum")
    assert len(cluster.value(LABELS)) == 3 and "pages that were damaged" in cluster.restore("latest")[1].stderr
    cluster.sql("TRUNCATE rows")
    assert [cluster.backup("full")] == cluster.value(LABELS)
    cluster.await_status("ok")


def a_stalled_archive_fails_the_backup_but_lets_old_ones_expire(test):
    archive = Archive(test)
    cluster = test.cluster(BackedUp, nodes=1, settings=archive.settings()).configure()
    second = cluster.backup("full")
    keep_only_the_newest(cluster)
    cluster.set(backup_stall_timeout="2s")
    archive.hang()
    cluster.sql("SELECT pg_logical_emit_message(true, 'test', ''), pg_switch_wal()")
    cluster.await_status("failing", "backup_stall_timeout")
    assert "has not reached the repository" in error_of(cluster.backup).pgerror
    assert cluster.value(LABELS)[0] == second
    archive.mend()


def wal_expires_before_a_backup_although_no_backup_does(test):
    archive = Archive(test)
    cluster = test.cluster(BackedUp, nodes=1, settings=archive.settings()).configure()
    switch = "SELECT pg_walfile_name(pg_switch_wal()) FROM pg_logical_emit_message(true, 'test', '')"
    segment = [cluster.value(switch) for _ in range(3)][1]
    cluster.backup("incremental")
    assert any(cluster.repository.glob(f"archive/*/*/*/{segment}-*"))
    keep_only_the_newest(cluster)
    cluster.set(backup_stall_timeout="2s")
    archive.hang()
    cluster.sql(switch)
    assert "has not reached the repository" in error_of(cluster.backup).pgerror
    assert not any(cluster.repository.glob(f"archive/*/*/*/{segment}-*"))
    archive.mend()


def a_pin_moves_with_its_repository(test):
    cluster = test.cluster(BackedUp, nodes=1).configure()
    cluster.sql("SELECT system.create_restore_point('audit', pinned => true)")
    keep_only_the_newest(cluster)
    cluster.archive_all()
    cluster.reading[1] = cluster.repository.rename(cluster.home / "larger")
    cluster.configure(cluster.home / "larger")
    cluster.restore("name:audit", "--dry-run")
    cluster.sql("SELECT system.configure_backup(%s)", (str(cluster.home / "empty"),))
    cluster.await_status("failing", '"audit"')
    cluster.sql("SELECT system.drop_restore_point('audit')")
    cluster.await_status("ok")


def every_node_proves_that_it_can_write(test):
    cluster = test.cluster(BackedUp, nodes=2).configure()
    probes = list(cluster.repository.glob("archive/*/*/*.write"))
    assert len(probes) == 2
    probes[0].parent.chmod(0o500)
    standby = cluster.standbys()[0]
    (cluster.nodes[standby].state / "backup" / "passphrase").write_text("a change repeats the check")
    cluster.await_log(standby, "could not write to the repository")
    cluster.await_status("failing", "could not write")
    probes[0].parent.chmod(0o700)
    cluster.await_status("ok")


main(a_damaged_page_fails_the_backup_and_keeps_the_last_good_one, a_stalled_archive_fails_the_backup_but_lets_old_ones_expire,
     wal_expires_before_a_backup_although_no_backup_does,
     a_pin_moves_with_its_repository, every_node_proves_that_it_can_write)
