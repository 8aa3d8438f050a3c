#!/usr/bin/python3
"""A server with large WAL segments and symbolic links is backed up and restored."""
import json

from pgquorum_tap import main
from pgquorum_tap.backup import query_copy, require_pgbackrest
from pgquorum_tap.cluster import bindir, pgquorum
from pgquorum_tap.machine import ACCOUNT, Machine, append, as_account


def unusual_server(test):
    require_pgbackrest()
    server = Machine(test).initdb()
    # Its segments' names soon pass from 3F to the next 4 GB.
    as_account(bindir() / "pg_resetwal", "--wal-segsize=64", "--next-wal-file=00000001000000000000003E", server.data)
    append(server.data / "postgresql.conf", "min_wal_size = 128MB\n")
    for path in (server.data / "pg_wal", server.data / "postgresql.conf", server.data):
        path.symlink_to(path.rename(server.home / f"moved-{path.name}"))
    server.init()
    server.start()
    server.sql("CREATE TABLE t AS SELECT 1 AS n", f"SELECT system.configure_backup('{server.home}/repository')",
               "SELECT system.wait_job(system.backup())")
    return server


def a_repository_is_verified_and_restored(_, server):
    server.sql("SELECT system.wait_job(system.verify_backup())")
    pgquorum("restore", "--repository", server.home / "repository", "--data", server.home / "copy")
    assert not any(path.is_symlink() for path in (server.home / "copy").iterdir())
    assert query_copy(server.home / "copy", ACCOUNT, "TABLE t") == [(1,)]


def a_file_without_the_configuration_is_restored(_, server):
    pgquorum("backup", "full", "--output", server.home / "file", "--data", server.data)
    assert "has no postgresql.conf" in pgquorum("restore", "--input", server.home / "file", "--data", server.home / "copy").stderr
    assert query_copy(server.home / "copy", ACCOUNT, "TABLE t") == [(1,)]


def flashback_reads_a_database_that_was_closed(_, server):
    server.sql("CREATE DATABASE shop CONNECTION LIMIT 0")
    assert server.sql("CREATE EXTENSION IF NOT EXISTS pgquorum", "SELECT system.flashback_sql('SELECT 1', 'latest')",
                      database="shop") == "1"
    server.sql("SELECT system.flashback_close()")


def a_stanza_with_the_clusters_name_can_be_chosen(_, server):
    repository, own = server.home / "with-former", server.sql("SELECT stanza FROM system.backup_status")
    server.await_value("SELECT pending_jobs FROM system.backup_status", 0)
    for part in ("archive", "backup"):
        as_account("mkdir", "-p", repository / part / own)
        as_account("ln", "-s", server.home / "repository" / part / own, repository / part / "prod")
    done = pgquorum("restore", "--repository", repository, "--stanza", "prod", "--data", server.home / "copy", "--dry-run",
                    "--json")
    assert json.loads(done.stdout)["stanza"] == "prod" and own in done.stderr


main(a_repository_is_verified_and_restored, a_file_without_the_configuration_is_restored,
     flashback_reads_a_database_that_was_closed, a_stanza_with_the_clusters_name_can_be_chosen, shared=unusual_server)
