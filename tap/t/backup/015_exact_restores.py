#!/usr/bin/python3
"""A restore stops at the record that it has planned, gets past damage that it does not need, and can be repeated."""
import json
import shutil

from pgquorum_tap import main, wait_for
from pgquorum_tap.archive import as_server, write_segment
from pgquorum_tap.backup import BackedUp, own, query_copy, running_copy, write_secrets
from pgquorum_tap.cluster import bindir, pgquorum, run

ROWS = "SELECT array_agg(n ORDER BY n) FROM rows"


def one_node(test):
    cluster = test.cluster(BackedUp, nodes=1, settings={"autovacuum": "off", "max_prepared_transactions": 2})
    cluster.sql("CREATE TABLE rows (n int)")
    cluster.configure()
    wait_for(lambda: cluster.value("SELECT now() > start_time FROM system.recovery_windows"), "the window is open")
    return cluster


def a_name_means_its_newest_point(_, cluster):
    cluster.sql("SELECT system.create_restore_point('deploy'), system.drop_restore_point('deploy')")
    cluster.sql("INSERT INTO rows VALUES (1)")
    cluster.sql("SELECT system.create_restore_point('deploy')")
    cluster.sql("DELETE FROM rows")
    cluster.archive_all()
    assert cluster.restored("name:deploy", ROWS) == [([1],)]


def a_dropped_database_is_whole_before_its_drop(_, cluster):
    cluster.sql("CREATE DATABASE shop")
    imitation = "\nrmgr: Transaction tx: 9, lsn: 0/1, desc: COMMIT 2999-01-01 00:00:00.000000 UTC"
    cluster.sql("BEGIN; INSERT INTO rows VALUES (1); PREPARE TRANSACTION %s", (imitation,))
    before = cluster.value("SELECT now()::text")
    cluster.sql("DROP DATABASE shop")
    cluster.sql("ROLLBACK PREPARED %s", (imitation,), user=cluster.account)
    cluster.archive_all()
    drop = cluster.from_repository("mine", "--drops")[0]
    query = "SELECT datconnlimit, pg_database_size(oid) > 0, gid FROM pg_database, pg_prepared_xacts WHERE datname = 'shop'"
    for target in (f"time:{before}", f"before-xid:{drop['xid']}"):
        assert cluster.restored(target, query) == [(-1, True, imitation)], target
    assert "DROP DATABASE shop had begun" in cluster.restore(f"lsn:{drop['lsn']}")[1].stderr


def a_clean_stop_archives_the_last_commit(_, cluster):
    cluster.sql("TRUNCATE rows; INSERT INTO rows VALUES (7)")
    cluster.stop("node1")
    assert cluster.restored("latest", ROWS) == [([7],)]
    cluster.start("node1")
    cluster.await_healthy()


def damage_after_the_target_does_not_matter(_, cluster):
    xid = cluster.value("TRUNCATE rows; INSERT INTO rows VALUES (1) RETURNING pg_current_xact_id()::text")
    time, lsn = cluster.sql("SELECT now()::text, pg_current_wal_insert_lsn()")[0]
    write_segment(cluster, "INSERT INTO rows VALUES (2)")
    cluster.archive_all()
    last = cluster.stored_segments()[-1]
    whole = last.read_bytes()
    last.write_bytes(whole[:100])
    for target in (f"time:{time}", f"lsn:{lsn}", f"xid:{xid}"):
        assert cluster.restored(target, ROWS) == [([1],)], target
    refusal = cluster.refusal("latest")
    assert last.name[:24] in refusal
    assert cluster.restored("lsn:" + refusal.split("lsn:")[1].split(".")[0], ROWS) == [([1, 2],)]
    last.write_bytes(whole)


def an_older_backup_serves_for_a_damaged_one(test, _):
    cluster = one_node(test)
    first, damaged, removed = cluster.value("SELECT label FROM system.backups"), cluster.backup("full"), cluster.backup("full")
    write_segment(cluster, "INSERT INTO rows VALUES (1)")
    cluster.archive_all()
    folder = cluster.repository / "backup" / cluster.stanza
    shutil.rmtree(folder / removed)
    (folder / damaged / "bundle" / "1").unlink()
    assert [row["restorable"] for row in cluster.from_repository("list")] == [True, True, False]
    data, done = cluster.restore("latest", "--json")
    assert json.loads(done.stdout)["backup"] == first and query_copy(data, cluster.account, ROWS) == [([1],)]
    cluster.set(backup_compression_level=2)  # repeats the check
    cluster.await_status("failing", removed)
    cluster.backup("full")
    cluster.await_status("ok")


def tablespaces_allow_a_second_attempt_and_can_be_dropped(test, _):
    cluster, places = one_node(test), {}
    for name in ("kept", "dropped"):
        (cluster.home / name).mkdir()
        places[name] = own(cluster.home / name, cluster.account)
        cluster.sql(f"CREATE TABLESPACE {name} LOCATION '{places[name]}'")
    cluster.sql("CREATE TABLE placed TABLESPACE kept AS SELECT 1", user=cluster.account)
    cluster.backup()
    needed = write_segment(cluster, "DROP TABLESPACE dropped")
    cluster.archive_all()
    assert "contains files" in cluster.refusal("latest") and cluster.sql("TABLE placed", user=cluster.account) == [(1,)]
    assert list(places["kept"].glob("PG_*/*/*"))
    cluster.kill("node1")
    shutil.rmtree(next(places["kept"].glob("PG_*")))
    (segment,) = (path for path in cluster.stored_segments() if path.name.startswith(needed))
    whole = segment.read_bytes()
    segment.write_bytes(whole[:100])
    assert needed in cluster.refusal("latest")
    segment.write_bytes(whole)
    assert cluster.restored("latest", "SELECT count(*) FROM placed, pg_ls_dir('pg_tblspc')") == [(1,)]


def a_repository_of_plain_pgbackrest_is_restored(_, cluster):
    data, copy, repository, config = (cluster.new_path() for _ in range(4))
    run(*as_server(bindir() / "initdb", "--no-sync", "--wal-segsize=4", data), cwd="/")
    config.write_text(f"[global]\nrepo1-path={repository}\nrepo1-cipher-type=aes-256-cbc\nrepo1-cipher-pass=their words\n"
                      f"repo1-bundle=y\nstart-fast=y\nlog-level-file=off\nlock-path={cluster.new_path()}\n"
                      f"[main]\npg1-path={data}\npg1-socket-path={data}\n")
    theirs = ("pgbackrest", f"--config={config}", "--stanza=main")
    (data / "postgresql.auto.conf").write_text(f"archive_mode = on\narchive_command = '{' '.join(theirs)} archive-push %p'\n")
    with running_copy(data) as port:
        for command in ("stanza-create", "backup"):
            run(*as_server(*theirs, f"--pg1-port={port}", command), cwd="/")
        run(bindir() / "psql", "-h", data, "-p", port, "-U", cluster.account, "postgres", "-c", "SELECT 1 AS n INTO rows")
        run(*as_server(bindir() / "pg_ctl", "-D", data, "stop"), cwd="/")
    secrets = write_secrets(cluster.new_path(), cluster.account, passphrase="their words")
    pgquorum("restore", "--repository", repository, "--secrets", secrets, "--data", copy)
    assert query_copy(copy, cluster.account, ROWS) == [([1],)]
    assert "is not encrypted" in cluster.restore("latest", "--secrets", secrets, "--dry-run")[1].stderr


main(a_name_means_its_newest_point, a_dropped_database_is_whole_before_its_drop, a_clean_stop_archives_the_last_commit,
     damage_after_the_target_does_not_matter, an_older_backup_serves_for_a_damaged_one,
     tablespaces_allow_a_second_attempt_and_can_be_dropped, a_repository_of_plain_pgbackrest_is_restored, shared=one_node)
