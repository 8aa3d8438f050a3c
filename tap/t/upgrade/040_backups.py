#!/usr/bin/python3
"""The new version restores the repository and the backup files that a release wrote, and continues the repository."""
from pgquorum_tap import main, wait_for
from pgquorum_tap.backup import error_of, query_copy, write_secrets
from pgquorum_tap.cluster import pgquorum
from pgquorum_tap.operating import await_promotable
from pgquorum_tap.upgrade import RELEASE, UpgradableBackedUp, release_installation, using

STEPS = "SELECT array_agg(step ORDER BY step) FROM steps"


def step(cluster, number):
    cluster.sql("INSERT INTO steps VALUES (%s)", (number,))


def a_repository_is_restored_and_continued(test):
    cluster = test.cluster(UpgradableBackedUp, nodes=3)
    cluster.sql("CREATE TABLE steps AS SELECT 1 step; CREATE ROLE dba IN ROLE pgquorum_admin")
    cluster.configure()
    step(cluster, 2)
    label = cluster.backup()
    step(cluster, 3)
    time = cluster.value("SELECT clock_timestamp()::text")
    step(cluster, 4)
    cluster.sql("SELECT system.create_restore_point('before the upgrade')")
    step(cluster, 5)
    cluster.archive_all()
    for target, last in ((f"backup:{label}", 2), (f"time:{time}", 3)):
        assert cluster.restored(target, STEPS) == [(list(range(1, last + 1)),)], target

    # A standby of the new version verifies a backup of the release, and then takes over the archive.
    cluster.upgrade_in_service(*cluster.standbys())
    cluster.sql("SELECT system.wait_job(system.verify_backup(%s))", (label,))
    cluster.upgrade_the_rest()
    step(cluster, 6)
    continued = cluster.value("SET SESSION AUTHORIZATION dba; SELECT system.wait_job(system.backup())")
    cluster.update_extension()
    step(cluster, 7)
    cluster.archive_all()
    wait_for(lambda: cluster.sql("SELECT is_open FROM system.recovery_windows") == [(True,)], "one window spans the upgrade")
    assert cluster.value("SELECT parent FROM system.backups WHERE label = %s", (continued,)) == label
    assert cluster.restored("name:before the upgrade", STEPS) == [([1, 2, 3, 4],)]
    for words in ((), ("--backup", label)):
        assert cluster.restored("latest", STEPS, *words) == [(list(range(1, 8)),)], words


def a_sealed_file_is_restored(test):
    cluster = test.cluster(UpgradableBackedUp, nodes=1)
    cluster.sql("CREATE TABLE steps AS SELECT generate_series(1, 3) step")
    file, data = cluster.home / "sealed", cluster.new_path()
    secrets = write_secrets(cluster.home / "secrets", cluster.account, passphrase="of the release")
    with using(release_installation()):
        pgquorum("backup", "full", "--output", file, "--secrets", secrets, "--data", cluster.nodes["node1"].data)
    assert "is encrypted" in pgquorum("restore", "--input", file, "--data", data, check=False).stderr
    pgquorum("restore", "--input", file, "--secrets", secrets, "--data", data)
    assert query_copy(data, cluster.account, STEPS) == [([1, 2, 3],)]


def new_repositories_wait_for_the_last_node(test):
    cluster = test.cluster(UpgradableBackedUp, nodes=2).configure()
    new, = cluster.standbys()
    cluster.upgrade_in_service(new)
    await_promotable(cluster)
    cluster.sql("SELECT system.failover(%s)", (new,), node=new)
    cluster.await_healthy()
    cluster.update_extension()
    second, location = "SELECT system.configure_second_repository(%s)", (str(cluster.home / "second"),)
    for call in (second, "SELECT system.adopt_repository(%s, 'main')"):
        assert "runs an older release" in error_of(cluster.sql, call, location).pgerror
    assert cluster.sql("SELECT repository FROM system.backup_repositories") == [(str(cluster.repository),)]
    cluster.upgrade_the_rest()
    cluster.sql(second, location)
    cluster.await_status("ok")


main(a_repository_is_restored_and_continued, a_sealed_file_is_restored,
     *([new_repositories_wait_for_the_last_node] if RELEASE == "0.2.0" else []))
