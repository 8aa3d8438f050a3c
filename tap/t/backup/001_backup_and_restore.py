#!/usr/bin/python3
"""One statement starts backups on a running cluster, and one command restores any point."""
import json

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.archive import as_server
from pgquorum_tap.backup import BackedUp, error_of, query_copy, write_secrets
from pgquorum_tap.cluster import NOT_YET, bindir, pgquorum, run
from pgquorum_tap.metrics import await_metrics
from pgquorum_tap.ports import free_ports

STEPS = "SELECT array_agg(step ORDER BY step) FROM steps"


def two_nodes(test):
    cluster = test.cluster(BackedUp, nodes=2)
    cluster.sql("CREATE TABLE steps (step int PRIMARY KEY); INSERT INTO steps VALUES (0);"
                "CREATE ROLE dba LOGIN IN ROLE pgquorum_admin; CREATE ROLE app LOGIN")
    return cluster


def as_role(cluster, role, query, node=None):
    return cluster.value(f"SET SESSION AUTHORIZATION {role}; {query}", node=node)


def step(cluster, number):
    return cluster.value("INSERT INTO steps VALUES (%s) RETURNING pg_current_xact_id()::text", (number,))


def a_bad_repository_changes_nothing(_, cluster):
    for location, code, text in (("backups", "22023", "absolute"), ("/a\nrepo1-path=/b", "22023", "control"),
                                 ("s3://key:secret@bucket/a", "22023", "bucket"), ("s3://bucket/a", "58030", "s3-key"),
                                 ("/dev/null/none", "58030", "/dev/null/none")):
        error = error_of(cluster.sql, "SELECT system.configure_backup(%s)", (location,))
        assert error.pgcode == code and text in error.pgerror and "secret@" not in error.pgerror, error.pgerror
    encrypted = error_of(cluster.sql, "SELECT system.configure_backup(%s, encrypt => true)", (str(cluster.repository),))
    assert "passphrase" in encrypted.pgerror, encrypted.pgerror
    assert error_of(as_role, cluster, "dba", "SELECT system.configure_backup('/tmp')").pgcode == "42501"
    assert error_of(cluster.sql, "SELECT system.backup()").pgcode == "55000"
    assert not any("secret@" in line for line in cluster.log_since("node1").splitlines() if "STATEMENT" not in line)
    assert cluster.sql("TABLE system.backup_status") == [] and cluster.value("SHOW archive_timeout") == "0"


def one_statement_starts_archive_and_backup(_, cluster):
    started = cluster.value("SELECT pg_postmaster_start_time()")
    cluster.set(backup_verification="restore")
    cluster.configure()
    wait_for(lambda: cluster.sql("SELECT 1 FROM system.backups WHERE verified_at IS NOT NULL"), "it is verified", 90)
    cluster.await_status("ok")
    cluster.set(backup_verification="off")
    primary, standby = cluster.await_primary(), cluster.standbys()[0]
    assert cluster.sql("SELECT kind, state, node_id, requested_by FROM system.backup_jobs") == [
        ("full", "succeeded", primary, None), ("verify restore", "succeeded", standby, None)]
    assert cluster.sql("SELECT pg_postmaster_start_time(), current_setting('archive_mode')") == [(started, "off")]
    assert cluster.value("SELECT system.configure_backup(%s)", (str(cluster.repository),)) == cluster.stanza
    assert [cluster.value(f"SHOW {key}") for key in ("backup_dir", "encryption_enabled")] == [str(cluster.repository), "off"]
    assert cluster.sql("SELECT status FROM system.dr_measurements WHERE scenario = 'restore'") == [("met",)]
    assert not list((cluster.nodes[standby].state / "backup").glob("*/data"))
    cluster.await_healthy()


def metrics_and_alert_subjects_show_the_backup(_, cluster):
    metrics = await_metrics(cluster.nodes[cluster.standbys()[0]],
                            lambda m: m.value("backup_working") == 1 and m.value("backup_pending_jobs") == 0, "backups work")
    started, now = cluster.sql("SELECT date_part('epoch', pg_postmaster_start_time()), date_part('epoch', now())")[0]
    assert started < metrics.value("backup_last_success_timestamp_seconds") <= now
    known = "SELECT name FROM system.alert_values WHERE name ~ '^backup' AND value IS NOT NULL ORDER BY name"
    wait_for(lambda: cluster.sql(known) == [("backup.age_seconds",), ("backup.failing",)], "the subjects have values")


def every_kind_of_target_is_reached_exactly(_, cluster):
    step(cluster, 1)
    time = cluster.value("SELECT to_char(clock_timestamp() AT TIME ZONE 'Asia/Tokyo', 'Mon DD YYYY HH24:MI:SS.US')")
    step(cluster, 2)
    lsn = cluster.value("SELECT pg_current_wal_insert_lsn()")
    step(cluster, 3)
    label = as_role(cluster, "dba", "SELECT system.wait_job(system.backup())", cluster.standbys()[0])
    xid = step(cluster, 4)
    step(cluster, 5)
    as_role(cluster, "dba", "SELECT system.create_restore_point('it''s 100% $HOME')")
    step(cluster, 6)
    cluster.archive_all()
    for target, last in ((f"time:{time} Asia/Tokyo", 1), (f"lsn:{lsn}", 2), (f"backup:{label}", 3), (f"before-xid:{xid}", 3),
                         (f"xid:{xid}", 4), ("name:it's 100% $HOME", 5)):
        assert cluster.restored(target, STEPS) == [(list(range(last + 1)),)], target
    assert [row["kind"] for row in cluster.from_repository("list")] == ["full", "incremental"]
    full = cluster.value("SELECT parent FROM system.backups WHERE label = %s", (label,))
    data, done = cluster.restore(f"xid:{xid}", "--backup", full, "--json")
    assert json.loads(done.stdout)["backup"] == full and query_copy(data, cluster.account, STEPS) == [(list(range(5)),)]
    for base, text in ((label, "No backup ends before"), ("none", "no restorable backup")):
        assert text in cluster.restore(f"scn:{lsn}", "--backup", base, check=False)[1].stderr
    assert cluster.sql("SELECT is_open FROM system.recovery_windows") == [(True,)]
    mined = cluster.from_repository("mine", "--limit", "1000")  # autovacuum's ANALYZE commits too
    assert int(xid) % 2**32 in [row["xid"] for row in mined], (xid, mined)  # WAL has no epoch


def what_cannot_be_reached_is_refused(_, cluster):
    for target, text in (("time:2999-01-01", "no transaction that ends after"), ("time:1999-01-01", "No backup ends"),
                         ("time:noon'--", "invalid time"), ("lsn:FF/0", "The archive ends at"), ("name:none", "does not contain"),
                         ("yesterday", "invalid recovery target")):
        assert text in cluster.refusal(target), target
    used = cluster.nodes["node1"].data
    assert "is not empty" in cluster.restore("latest", data=used, check=False)[1].stderr and (used / "PG_VERSION").exists()
    data, dry = cluster.restore("latest", "--dry-run", "--json")
    assert json.loads(dry.stdout)["dry_run"] and not data.exists()
    for role, query, code in (("app", "system.backup()", "42501"), ("dba", "system.backup('weekly')", "22023"),
                              ("dba", "system.verify_backup('none')", "42704"), ("dba", "system.wait_job(999)", "42704"),
                              ("dba", "system.create_restore_point('it''s 100% $HOME')", "42710"),
                              ("dba", "system.create_restore_point('')", "22023"), ("dba", "system.disable_backup()", "42501")):
        assert error_of(as_role, cluster, role, f"SELECT {query}").pgcode == code, query


def a_restore_founds_a_new_cluster_beside_the_old(test, cluster):
    port = free_ports(2)
    data, _ = cluster.restore("latest", "--cluster", "second", "--node-id", "n1", "--listen", f"127.0.0.1:{port}",
                              "--raft", f"127.0.0.1:{port + 1}", "--set", "pgquorum.http_port=0")
    test.on_end(lambda: run(*as_server(bindir() / "pg_ctl", "-D", data, "stop", "-m", "immediate"), cwd="/", check=False))
    pgquorum("node", "start", "--data", data)

    def write():
        with psycopg2.connect(host="127.0.0.1", port=port, user=cluster.account, dbname="postgres",
                              target_session_attrs="read-write") as connection, connection.cursor() as cursor:
            cursor.execute("INSERT INTO steps VALUES (100); SELECT cluster_name, (SELECT count(*) FROM steps), "
                           "(SELECT count(*) FROM system.backup_status) FROM system.node_status")
            return cursor.fetchall()
    not_yet = (*NOT_YET, psycopg2.errors.ReadOnlySqlTransaction)
    assert wait_for(write, "the new cluster writes", errors=not_yet) == [("second", 8, 0)]
    assert cluster.value(STEPS) == list(range(7))
    cluster.await_healthy()


def the_past_can_be_queried(_, cluster):
    cluster.sql("CREATE ROLE auditor IN ROLE pgquorum_backup;"
                "CREATE TABLE \"Orders\" (id int, gone text, facts jsonb, tags text[]);"
                "ALTER TABLE \"Orders\" ENABLE ROW LEVEL SECURITY;"
                "INSERT INTO \"Orders\" VALUES (1, 'x', '{\"a\": \"(,)\"}', '{\"b c\", NULL}'), (2, NULL, NULL, '{}')")
    before = cluster.value("SELECT clock_timestamp()::text")
    cluster.sql('DROP TABLE "Orders"; CREATE TABLE "Orders" (tags text[], added date, id bigint, facts jsonb)')
    query = f"SELECT * FROM system.flashback_query(NULL::\"Orders\", '{before}'::timestamptz) ORDER BY id"
    assert error_of(as_role, cluster, "dba", query).pgcode == "42501"
    assert cluster.sql(f"SET SESSION AUTHORIZATION auditor; SET datestyle = German; SET timezone = 'Asia/Kolkata'; {query}") == [
        (["b c", None], None, 1, {"a": "(,)"}), ([], None, 2, None)]

    def old(statement):
        return cluster.value("SET SESSION AUTHORIZATION auditor; SELECT system.flashback_sql(%s, %s)",
                             (statement, f"time:{before}"))
    assert old('SELECT gone FROM "Orders" WHERE id = 1') == "x"
    for statement, code in (("SELECT pg_read_file('PG_VERSION')", "42501"), ("SELECT 1, 2", "42804"), ("TABLE none", "42P01"),
                            ("DELETE FROM steps RETURNING 1", "25006")):
        assert error_of(old, statement).pgcode == code, statement
    assert cluster.sql("SELECT state, opened_by FROM system.flashback_servers") == [("ready", "auditor")]
    assert error_of(cluster.sql, "SELECT system.flashback_open('name:none')").pgcode == "22023"
    assert [row["dropped_files"] > 0 for row in cluster.from_repository("mine", "--drops")] == [True]
    cluster.sql("SELECT system.flashback_close()")
    assert cluster.sql("TABLE system.flashback_servers") == []
    assert not list((cluster.nodes[cluster.await_primary()].state / "backup").glob("*/data"))


def a_backup_file_is_sealed(_, cluster):
    file, data = cluster.home / "base.backup", cluster.new_path()
    secrets = write_secrets(cluster.home / "secrets", cluster.account, passphrase="correct horse\n")
    wrong = write_secrets(cluster.home / "wrong", cluster.account, passphrase="incorrect horse")
    export = ("backup", "full", "--data", cluster.nodes["node1"].data, "--output", file, "--include-wal", "--secrets", secrets)
    pgquorum(*export)
    whole = file.read_bytes()
    assert "File exists" in pgquorum(*export, check=False).stderr and file.read_bytes() == whole
    restore = ("restore", "--input", file, "--target", data)
    for content, words, text in ((whole, (), "is encrypted"), (whole, ("--secrets", wrong), "passphrase is wrong"),
                                 (whole[:-1], ("--secrets", secrets), "truncated")):
        file.write_bytes(content)
        assert text in pgquorum(*restore, *words, check=False).stderr and not data.exists(), text
    file.write_bytes(whole)
    write_secrets(secrets, cluster.account, passphrase="\ufeffcorrect horse\r\n")
    pgquorum(*restore, "--secrets", secrets)
    assert query_copy(data, cluster.account, STEPS) == [(list(range(7)),)]
    file.unlink()
    pgquorum(*export, "--encryption-algorithm", "chacha20-poly1305")
    assert file.read_bytes().startswith(b"pgquorum backup 1\n\2")
    pgquorum("restore", "--input", file, "--target", cluster.new_path(), "--secrets", secrets, "--dry-run")


def backups_end_without_a_trace(_, cluster):
    cluster.sql("SELECT system.disable_backup()")
    assert cluster.sql("SELECT 1 FROM system.backups UNION ALL SELECT 1 FROM system.wal_archive") == []
    for name, node in cluster.nodes.items():
        wait_for(lambda: not cluster.sql("SELECT 1 FROM pg_replication_slots WHERE slot_name = 'pgquorum__archive'", node=name)
                 and not list((node.state / "backup").glob("*.conf")), "slot and configuration are gone")
    assert len(cluster.from_repository("list")) == 2


main(a_bad_repository_changes_nothing, one_statement_starts_archive_and_backup, metrics_and_alert_subjects_show_the_backup,
     every_kind_of_target_is_reached_exactly, what_cannot_be_reached_is_refused, a_restore_founds_a_new_cluster_beside_the_old,
     the_past_can_be_queried, a_backup_file_is_sealed, backups_end_without_a_trace, shared=two_nodes)
