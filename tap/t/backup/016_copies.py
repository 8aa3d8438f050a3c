#!/usr/bin/python3
"""A restored copy answers as its origin did, but has no file, callback, worker or password of it."""
import datetime
import os
import pathlib
import re

from pgquorum_tap import main, wait_for
from pgquorum_tap.backup import BackedUp, Restored, error_of, own, query_copy
from pgquorum_tap.cluster import pgquorum, run
from pgquorum_tap.operating import await_rows
from pgquorum_tap.runbook import Runbook

# A library with WAL records and a worker of its own.
LIBRARY = r"""
#include "postgres.h"
#include "access/xlog_internal.h"
#include "access/xloginsert.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "postmaster/bgworker.h"
PG_MODULE_MAGIC;
static void redo(XLogReaderState *record) {}
static void describe(StringInfo text, XLogReaderState *record) {}
static const char *identify(uint8 info) { return "NOTE"; }
static RmgrData manager = {"notes", redo, describe, identify};
void _PG_init(void) {
  BackgroundWorker worker = {"notes", "notes", BGWORKER_SHMEM_ACCESS, BgWorkerStart_PostmasterStart, BGW_NEVER_RESTART,
                             HOME "/notes", "work"};
  RegisterCustomRmgr(200, &manager);
  RegisterBackgroundWorker(&worker);
}
void work(Datum argument) { fprintf(fopen(HOME "/workers", "a"), "%s\n", DataDir); }
PG_FUNCTION_INFO_V1(note);
Datum note(PG_FUNCTION_ARGS) { XLogBeginInsert(); XLogRegisterData("note", 4); return XLogInsert(200, 0); }
"""


def server_headers():
    cache = pathlib.Path(os.environ["PGQUORUM_BUILD"], "CMakeCache.txt").read_text()
    return run(re.search(r"^PG_CONFIG:\w+=(.*)", cache, re.MULTILINE)[1], "--includedir-server").stdout.strip()


def configure_file(cluster, text):
    with open(cluster.nodes["node1"].data / "postgresql.conf", "a") as file:
        file.write(text + "\n")


def one_node(test):
    cluster = test.cluster(BackedUp, nodes=1)
    cluster.sql("CREATE ROLE auditor PASSWORD 'words' IN ROLE pgquorum_backup")
    (cluster.home / "etc").mkdir()
    (cluster.home / "etc" / "tuning.conf").write_text("work_mem = 7MB\napp.tenant = 5\n")
    configure_file(cluster, f"include '{cluster.home}/etc/tuning.conf'\n"
                            f"hba_file = '{cluster.nodes['node1'].data}/pg_hba.conf'\n"
                            f"pgquorum.on_role_change = 'touch {cluster.home}/called'")
    return cluster.configure()


def past(cluster, query, target):
    return cluster.value("SET SESSION AUTHORIZATION auditor; SELECT system.flashback_sql(%s, %s)", (query, target))


def await_described(cluster, text):
    wait_for(lambda: any(text.encode() in file.read_bytes() for file in cluster.repository.glob("archive/*/*/*.cluster")),
             f"the repository knows of {text}")


def flashback_has_the_parameters_and_no_password(_, cluster):
    cluster.sql("CREATE TABLE stock AS SELECT lo_from_bytea(0, 'invoice') AS file; ALTER TABLE stock ADD n crdt.pn_counter;"
                "UPDATE stock SET n = '3'")
    cluster.sql("""CREATE FOREIGN DATA WRAPPER other; CREATE SERVER other FOREIGN DATA WRAPPER other;
                   CREATE USER MAPPING FOR auditor SERVER other OPTIONS (password 'sesame');
                   CREATE USER MAPPING FOR PUBLIC SERVER other OPTIONS (password 'sesame');
                   CREATE SUBSCRIPTION feed CONNECTION 'host=/none password=sesame' PUBLICATION p WITH (connect = false);
                   ANALYZE pg_user_mapping""", user=cluster.account)
    cluster.sql("SELECT system.create_restore_point('good')")
    for query in ("SELECT timestamptz '2031-05-17 20:00+00'::date::text", "SELECT n::text || lo_get(file)::text FROM stock"):
        assert past(cluster, query, "name:good") == cluster.value("SET datestyle = ISO; SET bytea_output = hex; " + query)
    assert past(cluster, "SHOW app.tenant", "name:good") == "5"
    for catalog in ("pg_authid", "pg_user_mapping", "pg_subscription", "pg_statistic"):
        query = f"SELECT count(*) FROM {catalog} t WHERE t::text ~ 'sesame|SCRAM-SHA-256[$]|md5[0-9a-f]{{32}}'"
        assert cluster.value(query) > 0 and past(cluster, query, "name:good") == "0", catalog
    cluster.sql("SELECT system.flashback_close()")


def the_manuals_moving_target_is_restored_once(_, cluster):
    cluster.sql("CREATE TABLE orders AS SELECT 'ordered' AS state")
    await_rows(cluster, "SELECT now() > start_time FROM system.recovery_windows", [(True,)])
    with Runbook("backup/backup-and-restore.md", cluster, "A moving target") as page:
        assert "ordered" in page.run("A moving target", "node1", replace={"10 minutes": "0"})
    assert cluster.value("SELECT count(*) FROM system.flashback_servers") == 1
    cluster.sql("SELECT system.flashback_close()")


def a_copy_serves_until_the_next_commit(_, cluster):
    await_rows(cluster, "SELECT now() > start_time FROM system.recovery_windows", [(True,)])
    cluster.sql("CREATE TABLE visits AS SELECT 1 AS n")
    first = cluster.value("SELECT clock_timestamp()")
    cluster.sql("UPDATE visits SET n = 2")
    last = cluster.value("SELECT clock_timestamp()")
    # So close together that no commit of a background worker falls between them.
    times = [f"time:{first + datetime.timedelta(microseconds=n)}" for n in range(3)]
    assert [past(cluster, "TABLE visits", time) for time in (*times, f"time:{last}")] == ["1", "1", "1", "2"]
    cluster.sql("SELECT system.flashback_close(%s)", (times[-1],))
    assert cluster.value("SELECT count(*) FROM system.flashback_servers") == 1
    cluster.sql("SELECT system.flashback_close()")


def a_restored_cluster_has_the_configuration_of_its_target(test, cluster):
    cluster.set(backup_keep_daily=9, minimum_acks=0)
    cluster.sql("SELECT system.create_alert('backups', 'backup.failing')")
    for zone in ("Asia/Tokyo", "Europe/Oslo"):
        cluster.sql("SELECT system.set_parameter('timezone', %s)", (zone,))
        await_described(cluster, zone)
        cluster.sql("SELECT system.create_restore_point(%s)", (zone,))
    rules = (cluster.nodes["node1"].data / "pg_hba.conf").read_text()
    away = (cluster.home / "etc").rename(cluster.home / "away")
    restored = test.cluster(Restored, source=cluster, target="name:Asia/Tokyo")
    away.rename(cluster.home / "etc")
    assert [restored.value("SELECT current_setting(%s) FROM system.node_status", (name,))
            for name in ("timezone", "work_mem", "pgquorum.on_role_change", "hba_file")] == [
        "Asia/Tokyo", "7MB", "", str(restored.nodes["node1"].data / "pg_hba.conf")]
    wait_for(lambda: not (restored.nodes["node1"].state / "inherited").exists(), "all is taken over")
    restored.sql("SELECT system.set_parameter('random_page_cost', '2')")
    assert (restored.value("SHOW timezone"), restored.value("SHOW pgquorum.backup_keep_daily")) == ("Asia/Tokyo", "9")
    assert restored.sql("SELECT name FROM system.alert_rules") == [("backups",)]
    assert "pgquorum.minimum_acks = '0'" in restored.warnings
    assert (cluster.nodes["node1"].data / "pg_hba.conf").read_text() == rules


def a_missing_include_costs_no_data(_, cluster):
    file, data = cluster.new_path(), cluster.new_path()
    pgquorum("backup", "full", "--data", cluster.nodes["node1"].data, "--output", file)
    away = (cluster.home / "etc").rename(cluster.home / "away")
    said = pgquorum("restore", "--input", file, "--data", data).stderr
    away.rename(cluster.home / "etc")
    assert "tuning.conf" in said and query_copy(data, cluster.account, "SHOW work_mem") == [("7MB",)]
    assert "the origin's hba_file" in pgquorum("restore", "--input", file, "--data", data).stderr


def a_drill_fires_no_event_trigger_and_tries_the_configuration(test, _):
    cluster = one_node(test)
    cluster.sql("""CREATE FUNCTION guard() RETURNS event_trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'no'; END$$;
                   CREATE EVENT TRIGGER guard ON ddl_command_start EXECUTE FUNCTION guard();
                   ALTER EVENT TRIGGER guard ENABLE ALWAYS""", user=cluster.account)
    cluster.archive_all()
    cluster.sql("SELECT system.wait_job(system.verify_backup())")
    configure_file(cluster, "max_wal_sise = 1GB")
    cluster.backup()
    assert "max_wal_sise" in error_of(cluster.sql, "SELECT system.wait_job(system.verify_backup())").pgerror


def libraries_are_loaded_without_their_workers(test, _):
    cluster = one_node(test)
    home = own(test.directory(), cluster.account)
    (home / "notes.c").write_text(LIBRARY)
    (home / "xlocale.h").touch()  # conda-forge's headers include it, and glibc has none
    run("cc", "-shared", "-fPIC", f'-DHOME="{home}"', "-I", server_headers(), "-idirafter", home,
        "-o", home / "notes.so", home / "notes.c")
    configure_file(cluster, f"shared_preload_libraries = '{home}/notes, pgquorum'")
    cluster.stop("node1")
    cluster.start("node1")
    cluster.await_healthy()
    cluster.backup()
    cluster.sql(f"CREATE FUNCTION note() RETURNS pg_lsn LANGUAGE c AS '{home}/notes'; SELECT note()", user=cluster.account)
    assert past(cluster, "SELECT rm_name FROM pg_get_wal_resource_managers() WHERE rm_id = 200", "latest") == "notes"
    assert set((home / "workers").read_text().split()) == {str(cluster.nodes["node1"].data)}


main(flashback_has_the_parameters_and_no_password, a_copy_serves_until_the_next_commit,
     a_restored_cluster_has_the_configuration_of_its_target,
     the_manuals_moving_target_is_restored_once, a_missing_include_costs_no_data,
     a_drill_fires_no_event_trigger_and_tries_the_configuration,
     libraries_are_loaded_without_their_workers, shared=one_node)
