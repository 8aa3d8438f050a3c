#!/usr/bin/python3
"""No trap fires in a backup, its verification, a flashback or a restore."""
from pgquorum_tap import main
from pgquorum_tap.backup import BackedUp, error_of, own
from pgquorum_tap.traps import OWNER, SETTINGS, Traps, table

RECOVER = "SELECT table_name::pg_catalog.text, rows_before, rows_after FROM system.recover_tablespace('space', 'name:good')"


def prepare(test, traps, **arguments):
    cluster = test.cluster(BackedUp, nodes=1, settings=SETTINGS, **arguments)
    postgres = traps.watch(cluster)[0].plant()
    postgres.with_look_alikes("shop")
    return cluster, postgres


def rows_come_back_from_a_flashback(test):
    with Traps(test, "flashback") as traps:
        cluster, postgres = prepare(test, traps)
        (cluster.home / "space").mkdir()
        postgres.inspect(f"CREATE TABLESPACE space OWNER {OWNER} LOCATION '{own(cluster.home / 'space', cluster.account)}'")
        postgres.owner(table("t", "TABLESPACE space"))
        postgres.inspect(f"""CREATE ROLE other; CREATE ROLE reader LOGIN IN ROLE pgquorum_backup;
                             CREATE TABLE public.a (id int PRIMARY KEY) TABLESPACE space; INSERT INTO public.a VALUES (1);
                             ALTER TABLE public.a OWNER TO other; GRANT REFERENCES ON public.a TO {OWNER}""")
        postgres.owner("SET search_path = pg_catalog; ALTER TABLE public.t ADD FOREIGN KEY (n) REFERENCES public.a")
        cluster.configure()
        postgres.admin("SELECT system.create_restore_point('good')")
        postgres.owner("TRUNCATE t")
        assert postgres.admin("SELECT system.flashback_sql('SELECT 42', system.flashback_open('name:good'))") == [("42",)]
        past = "SELECT id FROM system.flashback_query(NULL::public.t, 'name:good') ORDER BY 1"
        assert postgres.admin(past) == cluster.sql(past, user="reader") == [(1,), (2,)]
        assert postgres.admin(RECOVER) == [("a", 1, 1), ("t", 0, 2)]
        assert postgres.owner("SELECT id FROM t ORDER BY 1") == [(1,), (2,)]
        assert error_of(cluster.sql, "SELECT system.execute_as_owner('public.t', 'SELECT 1')", user="reader").pgcode == "42501"
        postgres.admin("SELECT system.flashback_close()")


def backups_are_taken_verified_and_restored(test):
    with Traps(test, "backups") as traps:
        cluster, postgres = prepare(test, traps, fusion=True)
        postgres.owner(table("t"), table("shared", "USING fusion"))
        postgres.admin("CREATE EXTENSION amcheck SCHEMA public", f"SELECT system.configure_backup('{cluster.repository}')")
        cluster.await_status("ok")
        postgres.admin("SELECT system.wait_job(system.backup('incremental'))",
                       "SELECT system.wait_job(system.verify_backup(level => 'restore'))",
                       "SELECT system.create_restore_point('good')")
        cluster.archive_all()
        for line in ("full", "differential", "incremental", "verify", "jobs", "list", "pins", "windows"):
            traps.command(f"backup {line}", "--url", postgres.address)
        traps.command("backup status", "--url", postgres.address, codes=(0, 3))
        traps.command("backup mine", *cluster.reading)
        traps.command("restore", *cluster.reading, "--data", cluster.new_path(), "--to", "name:good")
        postgres.read_views()
        postgres.admin(f"SELECT system.configure_second_repository('{cluster.home}/second')")


main(rows_come_back_from_a_flashback, backups_are_taken_verified_and_restored)
