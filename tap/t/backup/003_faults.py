#!/usr/bin/python3
"""Repositories that are damaged, away or encrypted; retention, limits, tablespaces, and servers with a past."""
import random
import shutil
import time

from pgquorum_tap import main, wait_for
from pgquorum_tap.archive import Archive, write_segment
from pgquorum_tap.backup import BackedUp, error_of, own, pgbackrest_fits, query_copy, write_secrets
from pgquorum_tap.cluster import NOT_YET, pgquorum, run
from pgquorum_tap.tap import Skip

ROWS = "SELECT array_agg(n ORDER BY n) FROM rows"


def with_rows(test, nodes=1, **arguments):
    cluster = test.cluster(BackedUp, nodes=nodes, **arguments)
    cluster.sql("CREATE TABLE rows (n int)")
    return cluster


def job_error(cluster, call):
    return error_of(cluster.sql, f"SELECT system.wait_job({call})").pgerror


def damaged_wal_is_never_the_end(test):
    cluster = with_rows(test).configure()
    names = [write_segment(cluster, f"INSERT INTO rows VALUES ({n})") for n in range(5)]
    cluster.archive_all()
    stored = {path.name[:24]: path for path in cluster.stored_segments()}
    for name in (names[1], names[4]):
        whole = stored[name].read_bytes()
        stored[name].write_bytes(whole[:len(whole) // 2])
        assert name in cluster.refusal("latest")
        assert "found errors" in job_error(cluster, "system.verify_backup(level => 'standard')")
        stored[name].write_bytes(whole)
    stored[names[2]].unlink()
    assert "has a gap" in cluster.refusal("latest") and "has a gap" in cluster.refusal("time:now")
    (window,) = cluster.from_repository("windows")
    assert cluster.restored(f"lsn:{window['end_lsn']}", ROWS) == [([0, 1],)]
    # The verification finds the gap, and a new backup follows by itself.
    job_error(cluster, "system.verify_backup()")
    wait_for(lambda: cluster.sql("SELECT is_open FROM system.recovery_windows") == [(False,), (True,)], "a second window", 90)
    assert cluster.restored("latest", ROWS) == [([0, 1, 2, 3, 4],)]


def verification_finds_a_damaged_page_and_file(test):
    cluster = with_rows(test)
    cluster.sql("INSERT INTO rows SELECT generate_series(1, 1000)")
    file = cluster.nodes["node1"].data / cluster.value("SELECT pg_relation_filepath('rows')")
    cluster.sql("CHECKPOINT")
    with open(file, "r+b") as table:
        table.seek(5000)
        table.write(b"damage")
    cluster.sql("SELECT system.configure_backup(%s)", (str(cluster.repository),))
    cluster.await_status("failing", "page checksum")
    assert "checksum" in job_error(cluster, "system.verify_backup()")
    cluster.sql("TRUNCATE rows")
    cluster.backup()
    cluster.await_status("failing", "verify restore")
    assert pgquorum("backup", "status", "--data", cluster.nodes["node1"].data, check=False).returncode == 3
    bundle = next((cluster.repository / "backup").glob("*/*F/bundle/1"))
    bundle.write_bytes(bundle.read_bytes()[:5000])
    assert "could not restore" in cluster.refusal("latest")


def a_repository_that_is_away_raises_an_alert(test):
    cluster = with_rows(test).configure()
    cluster.sql("SELECT system.create_alert('backups', 'backup.failing')")
    away = cluster.repository.rename(cluster.home / "away")
    write_segment(cluster, "INSERT INTO rows VALUES (1)")
    cluster.await_status("failing")
    wait_for(lambda: cluster.sql("SELECT 1 FROM system.alerts WHERE name = 'backups'"), "the alert")
    assert "could not read" in job_error(cluster, "system.backup()") and not cluster.repository.exists()
    away.rename(cluster.repository)
    cluster.backup()
    cluster.await_status("ok")
    assert cluster.restored("latest", ROWS) == [([1],)]
    shutil.rmtree(cluster.repository)
    write_segment(cluster, "INSERT INTO rows VALUES (2)")
    cluster.await_status("failing")
    assert cluster.configure().restored("latest", ROWS) == [([1, 2],)]


def a_gap_is_followed_by_a_backup(test):
    cluster = with_rows(test).configure()
    cluster.set(backup_max_wal_hold="48MB")
    away = cluster.repository.rename(cluster.home / "away")
    for n in range(6):
        write_segment(cluster, f"INSERT INTO rows VALUES ({n})")
    wait_for(lambda: cluster.sql("TABLE system.wal_archive_gaps"), "a gap")
    cluster.set(backup_max_wal_hold="1GB")
    away.rename(cluster.repository)
    wait_for(lambda: cluster.value("SELECT bool_and(acknowledged) FROM system.wal_archive_gaps"), "a backup after it", 120)
    assert cluster.sql("SELECT is_open FROM system.recovery_windows") == [(False,), (True,)]
    assert cluster.restored("latest", ROWS) == [(list(range(6)),)]


def an_encrypted_repository_keeps_its_secret(test):
    cluster = with_rows(test, nodes=2)
    cluster.sql("INSERT INTO rows VALUES (1); COMMENT ON TABLE rows IS 'plain words'")
    cluster.set(backup_compression_level=0)
    for name, passphrase in (("node1", "open sesame"), ("node2", "closed sesame")):
        write_secrets(cluster.nodes[name].state / "backup", cluster.account, passphrase=passphrase)
    assert "node node2" in error_of(cluster.configure, encrypt=True).pgerror
    write_secrets(cluster.nodes["node2"].state / "backup", cluster.account, passphrase="open sesame\n")
    cluster.configure(encrypt=True)
    assert run("grep", "-rlE", "plain words|sesame", cluster.repository, check=False).stdout == ""
    for node in cluster.nodes.values():
        assert run("grep", "-rl", "sesame", node.data, node.log, node.state / "raft", check=False).stdout == ""
    wrong = write_secrets(cluster.home / "wrong", cluster.account, passphrase="no")
    assert "passphrase" in cluster.refusal("latest") and "passphrase" in cluster.refusal("latest", "--secrets", wrong)
    assert cluster.restored("latest", ROWS, "--secrets", cluster.nodes["node1"].state / "backup") == [([1],)]


def retention_keeps_the_newest_and_what_is_pinned(test):
    cluster = with_rows(test).configure()
    first = cluster.value("SELECT label FROM system.backups")
    cluster.set(backup_pitr_window=0, backup_keep_daily=1, backup_keep_weekly=0, backup_keep_monthly=0, backup_keep_yearly=0)
    cluster.sql("INSERT INTO rows VALUES (1)")
    cluster.sql("SELECT system.create_restore_point('release', pinned => true)")
    cluster.sql("INSERT INTO rows VALUES (2)")
    cluster.backup("full")
    third, differential = cluster.backup("full"), cluster.backup("differential")
    assert cluster.sql("SELECT label, parent FROM system.backups") == [(first, None), (third, None), (differential, third)]
    assert cluster.restored("name:release", ROWS) == [([1],)]
    cluster.sql("SELECT system.drop_restore_point('release')")
    segments, last = len(cluster.stored_segments()), cluster.backup("differential")
    assert [row["label"] for row in cluster.from_repository("list")] == [third, last]
    assert len(cluster.stored_segments()) < segments
    assert cluster.restored(f"backup:{third}", ROWS) == [([1, 2],)]


def the_schedule_runs_and_jobs_are_limited(test):
    cluster = with_rows(test).configure()
    cluster.set(backup_incremental_interval="5s")
    wait_for(lambda: cluster.value("SELECT count(*) > 1 FROM system.backups WHERE kind = 'incremental'"), "two incrementals")
    cluster.set(backup_incremental_interval=0, backup_max_rate="2MB")
    cluster.await_status("ok")
    began = time.monotonic()
    pgquorum("backup", "full", "--data", cluster.nodes["node1"].data)
    assert time.monotonic() - began > 0.8 * cluster.value("SELECT max(database_bytes) FROM system.backups") / (2 << 20)
    jobs = [cluster.value("SELECT system.backup('full')") for _ in range(16)]
    assert error_of(cluster.sql, "SELECT system.backup()").pgcode == "53400"
    wait_for(lambda: cluster.sql("SELECT 1 FROM system.backup_jobs WHERE percent > 0"), "progress shows")
    for job in reversed(jobs):
        pgquorum("backup", "cancel", job, "--data", cluster.nodes["node1"].data)
    assert "cancelled" in job_error(cluster, jobs[0])
    wait_for(lambda: not run("pgrep", "-f", f"config={cluster.directory}.* backup", check=False).stdout, "pgBackRest has ended")
    cluster.set(backup_max_rate=0)
    cluster.backup("full")


def a_copy_never_writes_into_a_live_tablespace(test):
    cluster = with_rows(test)

    def tablespace(name):
        (cluster.home / name).mkdir()
        cluster.sql(f"CREATE TABLESPACE {name} LOCATION '{own(cluster.home / name, cluster.account)}'")
        cluster.sql(f"CREATE TABLE {name} TABLESPACE {name} AS SELECT 1 AS n")
    tablespace("early")
    cluster.configure()
    assert "could not restore" in cluster.refusal("latest")
    cluster.sql("SELECT system.wait_job(system.verify_backup())")
    tablespace("late")
    cluster.archive_all()
    cluster.sql("INSERT INTO late VALUES (2); CHECKPOINT", user=cluster.account)
    live = {path: path.read_bytes() for path in (cluster.home / "late").glob("*/*/*")}
    assert "--create-tablespaces" in cluster.refusal("latest", "--tablespaces", cluster.new_path())
    assert live == {path: path.read_bytes() for path in live}
    cluster.backup()
    rows = cluster.restored("latest", "TABLE early UNION ALL TABLE late", "--tablespaces", cluster.new_path())
    assert rows == [(1,), (1,), (2,)]
    export = pgquorum("backup", "full", "--data", cluster.nodes["node1"].data, "--output", cluster.new_path(), check=False)
    assert "tablespaces" in export.stderr


def a_server_with_its_own_archive_keeps_it(test):
    archive = Archive(test)
    cluster = with_rows(test, nodes=2, settings={**archive.settings(), "track_commit_timestamp": "on"})
    cluster.sql("CREATE SUBSCRIPTION feed CONNECTION 'host=/none' PUBLICATION p WITH (connect = false)")
    cluster.sql("ALTER SUBSCRIPTION feed ENABLE; ALTER DATABASE postgres SET statement_timeout = '20s'")
    cluster.sql("CREATE EXTENSION file_fdw; CREATE SERVER files FOREIGN DATA WRAPPER file_fdw;"
                "CREATE FOREIGN TABLE today (v text) SERVER files OPTIONS (filename 'PG_VERSION');"
                "CREATE TABLE counted AS SELECT NULL::crdt.pn_counter AS c")
    archive.await_files(write_segment(cluster, "INSERT INTO rows VALUES (1)"))
    cluster.configure()
    standby = cluster.standbys()[0]
    cluster.sql("SELECT system.failover(%s)", (standby,), node=standby)
    cluster.await_healthy()
    archive.await_files(write_segment(cluster, "INSERT INTO rows VALUES (2)"))
    cluster.backup()
    data, _ = cluster.restore("latest")
    assert query_copy(data, cluster.account, "SELECT count(pg_xact_commit_timestamp(xmin)), current_setting('archive_mode'), "
                      "(SELECT subenabled FROM pg_subscription) FROM rows") == [(2, "off", False)]
    archive.assert_one_history()
    target = cluster.value("SET statement_timeout = 0; SELECT system.flashback_open('latest')")
    assert cluster.sql("SELECT count(*) FROM system.flashback_query(NULL::counted, %s)", (target,)) == [(1,)]
    assert "no handler" in error_of(cluster.sql, "SELECT system.flashback_query(NULL::today, %s)", (target,)).pgerror


def configuration_outside_the_data_directory_is_replaced(test):
    cluster = with_rows(test)
    data = cluster.nodes["node1"].data
    for name in ("postgresql.conf", "pg_hba.conf", "pg_ident.conf"):
        shutil.move(data / name, cluster.home / name)
    try:
        pgquorum("backup", "full", "--data", data, "--output", cluster.home / "file")
    finally:
        for name in ("postgresql.conf", "pg_hba.conf", "pg_ident.conf"):
            shutil.move(cluster.home / name, data / name)
    copy = cluster.new_path()
    assert "has no postgresql.conf" in pgquorum("restore", "--input", cluster.home / "file", "--target", copy).stderr
    (copy / "pg_hba.conf").write_text("host all all 127.0.0.1/32 trust\n")
    assert query_copy(copy, cluster.account, "SELECT count(*) FROM rows") == [(0,)]


def limits_may_rise_after_the_backup(test):
    cluster = with_rows(test, settings={"max_prepared_transactions": 0}).configure()
    cluster.sql("ALTER SYSTEM SET max_prepared_transactions = 5")
    cluster.sql("ALTER SYSTEM SET max_connections = 150")
    cluster.stop("node1")
    cluster.start("node1")
    cluster.await_healthy()
    cluster.sql("BEGIN; INSERT INTO rows VALUES (1); PREPARE TRANSACTION 'first'")
    cluster.sql("COMMIT PREPARED 'first'")
    cluster.archive_all()
    assert cluster.restored("latest", ROWS) == [([1],)]


def a_file_refuses_fusion_tables(test):
    cluster = test.cluster(BackedUp, nodes=1, fusion=True)
    export = pgquorum("backup", "full", "--data", cluster.nodes["node1"].data, "--output", cluster.home / "file", check=False)
    assert "fusion" in export.stderr and not (cluster.home / "file").exists()


def random_targets_under_random_kills_give_a_prefix(test):
    seed = random.randrange(1 << 30)
    test.note(f"seed {seed}")
    chance, cluster, marks = random.Random(seed), with_rows(test, nodes=3).configure(), []
    for n in range(40):
        xid = cluster.value("INSERT INTO rows VALUES (%s) RETURNING pg_current_xact_id()::text", (n,))
        lsn, now = cluster.sql("SELECT pg_current_wal_insert_lsn(), clock_timestamp()::text")[0]
        cluster.sql("SELECT system.create_restore_point(%s)", (f"after {n}",))
        marks += [(f"xid:{xid}", n), (f"before-xid:{xid}", n - 1), (f"lsn:{lsn}", n), (f"time:{now}", n), (f"name:after {n}", n)]
        if chance.random() < 0.3:
            cluster.sql("SELECT pg_switch_wal()")
        if chance.random() < 0.15:
            cluster.sql("SELECT system.backup(%s)", (chance.choice(("full", "differential", "incremental")),))
        if chance.random() < 0.2:
            victim = chance.choice((cluster.await_primary(), cluster.await_primary(), *cluster.standbys()))
            cluster.kill(victim)
            cluster.start(victim)
            cluster.await_healthy()
    wait_for(lambda: cluster.value("SELECT pending_jobs = 0 FROM system.backup_status"), "the jobs end", 180, NOT_YET)
    failures = set(cluster.sql("SELECT attempts, error FROM system.backup_jobs WHERE state <> 'succeeded'"))
    assert failures <= {(5, "its node failed in every attempt")}, failures
    cluster.archive_all()
    for target, last in [*chance.sample(marks, 15), ("latest", 39)]:
        assert cluster.restored(target, ROWS) == [(list(range(last + 1)) or None,)], target


def a_repository_has_the_configuration_from_outside(test):
    cluster = with_rows(test)
    outside = cluster.home / "tuning.conf"
    outside.write_text("work_mem = 5MB\n")
    with open(cluster.nodes["node1"].data / "postgresql.conf", "a") as file:
        file.write(f"include_if_exists '{outside}'\n")
    cluster.configure()
    outside.write_text("work_mem = 16MB\n")
    cluster.sql("SELECT system.wait_job(system.backup())")
    outside.unlink()
    data, done = cluster.restore("latest")
    kept = data / "pgquorum_configuration.restored"
    assert str(kept) in done.stderr
    assert {path: path.read_text() for path in kept.rglob("*.conf")} == {kept / outside.relative_to("/"): "work_mem = 16MB\n"}


def only_changed_blocks_are_stored(test):
    if not pgbackrest_fits(55):
        raise Skip("it needs pgBackRest 2.55")
    cluster = with_rows(test, settings={"autovacuum": "off"})
    cluster.sql("CREATE TABLE wide AS SELECT n, gen_random_uuid() FROM generate_series(1, 500000) n")
    cluster.sql("VACUUM FREEZE")
    cluster.configure()
    cluster.sql("DELETE FROM wide WHERE n = 7")
    cluster.backup()
    (full,), (incremental,) = cluster.sql("SELECT stored_bytes FROM system.backups ORDER BY started_at")
    assert incremental < full / 20, (full, incremental)
    assert cluster.restored("latest", "SELECT count(*) FROM wide") == [(499999,)]


main(damaged_wal_is_never_the_end, verification_finds_a_damaged_page_and_file, a_repository_that_is_away_raises_an_alert,
     a_gap_is_followed_by_a_backup, an_encrypted_repository_keeps_its_secret, retention_keeps_the_newest_and_what_is_pinned,
     the_schedule_runs_and_jobs_are_limited, a_copy_never_writes_into_a_live_tablespace, a_server_with_its_own_archive_keeps_it,
     configuration_outside_the_data_directory_is_replaced, a_repository_has_the_configuration_from_outside,
     limits_may_rise_after_the_backup, only_changed_blocks_are_stored, a_file_refuses_fusion_tables,
     random_targets_under_random_kills_give_a_prefix)
