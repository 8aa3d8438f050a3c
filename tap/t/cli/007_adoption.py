#!/usr/bin/python3
"""Servers as people have them become a cluster, or stay as they were."""
import os
import signal

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import bindir, pgquorum
from pgquorum_tap.machine import Machine, append, as_account, snapshot

HOSTILE = """
Synchronous_Standby_Names = 'gone'
default_transaction_read_only = on
default_tablespace = 'nowhere'
search_path = ''
statement_timeout = 1
standard_conforming_strings = off
session_preload_libraries = 'missing'
post_auth_delay = 2000
"""


def configuration(machine):
    return {path.name: path.read_bytes() for path in machine.data.glob("*") if path.suffix in (".conf", ".member", ".signal")}


def catalogs(machine):
    return machine.sql("SELECT rolname FROM pg_roles UNION ALL SELECT datname FROM pg_database ORDER BY 1", database="template1")


def any_line_in_any_place(test):
    node = Machine(test).initdb()
    node.pg_ctl("start")
    node.sql("DROP DATABASE postgres", database="template1")
    node.pg_ctl("stop")
    linked = node.home / "managed" / "pg_hba.conf"
    append(linked, (node.data / "pg_hba.conf").read_text())
    as_account("ln", "-sf", linked, node.data / "pg_hba.conf")
    append(node.data / "conf.d/hostile.conf", HOSTILE)
    append(node.data / "conf.d/own.conf", "WAL_LEVEL = LOGICAL\nmax_wal_senders 0x21\nrestore_command = 'false'\nssl = on\n"
                                          "listen_addresses = '127.0.0.2'")
    append(node.data / "postgresql.conf", "Include_Dir 'conf.d'\nwork_mem = 5MB")
    append(node.data / "late.conf", "hot_standby = off\n")
    append(node.data / "postgresql.auto.conf", "Restore_Command = 'false'\ninclude 'late.conf'\nmax_connections = 40")
    said = node.init("--set", "Max_Connections=30").stderr
    for words in ("commented out synchronous_standby_names", "own.conf:3: restore_command is overridden",
                  "removed restore_command", "late.conf:1: commented out hot_standby", "database postgres: created",
                  "warning: the server certificate server.crt is replaced"):
        assert words in said, (words, said)
    assert (node.data / "pg_hba.conf").is_symlink() and "pgquorum_replicator" in linked.read_text()
    (node.data / "conf.d/hostile.conf").unlink()
    node.start()
    shown = node.sql("CREATE TABLE t ()", "SHOW wal_level", "SHOW max_wal_senders", "SHOW work_mem", "SHOW max_connections",
                     "SHOW listen_addresses")
    assert shown.split() == ["logical", "33", "5MB", "30", "127.0.0.2,127.0.0.1"], shown


def a_failure_leaves_the_server_as_it_was(test):
    node = Machine(test).initdb()
    append(node.data / "postgresql.conf", "max_prepared_transactions = 1\n")
    append(node.data / "postgresql.auto.conf", "restore_command = 'false'\n")
    node.pg_ctl("start")
    node.sql("CREATE SCHEMA system")
    before = configuration(node), catalogs(node)

    def fails(words, *options):
        node.pg_ctl("stop")
        done = node.init(*options, check=False)
        assert done.returncode == 1 and words in done.stderr, done.stderr
        assert not node.state.exists()
        control = as_account(bindir() / "pg_controldata", node.data, env={**os.environ, "LC_ALL": "C"}).stdout
        assert "max_wal_senders setting: 10" in " ".join(control.split()), "a higher value would stop its standbys"
        node.pg_ctl("start")
        assert (configuration(node), catalogs(node)) == before

    fails('schema "system" already exists')
    node.sql("BEGIN", "DROP SCHEMA system", "CREATE ROLE pgquorum_replicator", "PREPARE TRANSACTION 'open'")
    fails("pg_prepared_xacts")
    node.sql("ROLLBACK PREPARED 'open'", "DROP SCHEMA system")
    fails("unrecognized authentication option", "--hba", "host all all all md5 colour=red")
    # The last step fails, after the database has got its role and extension.
    node.sql("DROP DATABASE postgres", database="template1")
    before = configuration(node), catalogs(node)
    as_account("mkdir", node.data / "pgquorum.member.pgquorum-tmp")
    fails("pgquorum.member")


def a_signal_undoes_everything(test):
    node = Machine(test)
    node.data = node.home / "new" / "data"
    for number in (signal.SIGINT, signal.SIGTERM):
        running = node.spawn("node", "init", "--cluster", "prod", "--waldir", node.home / "wal")
        wait_for((node.data / "PG_VERSION").exists, "initdb has begun")
        running.send_signal(number)
        said = running.communicate(timeout=60)[1]
        assert running.returncode == 1 and "interrupted" in said, said
        assert not any(node.home.iterdir()), list(node.home.rglob("*"))


def a_dry_run_and_unlogged_tables(test):
    node = Machine(test)
    assert "wal_keep_size" in node.init("--dry-run").stderr and not any(node.home.iterdir())
    node.initdb().pg_ctl("start")
    assert "stop the server" in node.init("--dry-run").stderr
    node.sql("CREATE DATABASE app", "CREATE UNLOGGED TABLE unused (id int PRIMARY KEY)")
    file = node.sql("CREATE UNLOGGED TABLE sessions AS SELECT 1", "SELECT pg_relation_filepath('sessions')", database="app")
    node.pg_ctl("stop")
    before = snapshot(node.home)
    refused = node.init("--dry-run", check=False)
    assert refused.returncode == 1 and f"unlogged tables: {file}\n" in refused.stderr, refused.stderr
    assert "shared_preload_libraries" in node.init("--dry-run", "--empty-unlogged-tables").stderr
    assert snapshot(node.home) == before
    refused = node.init(check=False)
    assert refused.returncode == 1 and "unlogged tables: app.public.sessions\n" in refused.stderr, refused.stderr
    node.pg_ctl("start")
    assert node.sql("SELECT count(*) FROM sessions", database="app") == "1"
    node.pg_ctl("stop")
    node.init("--empty-unlogged-tables")
    node.start()
    assert node.sql("SELECT count(*) FROM sessions", database="app") == "0"


def standbys_are_adopted_without_a_copy(test):
    primary = Machine(test).initdb()
    primary.pg_ctl("start")
    file = primary.sql("CREATE TABLE t AS SELECT 1 AS i", "SELECT pg_relation_filepath('t')")
    standby = Machine(test, "node2").follow(primary)
    append(standby.data / "postgresql.conf", "work_mem = 7MB\n")
    standby.pg_ctl("stop")
    primary.sql("INSERT INTO t VALUES (2)")
    primary.pg_ctl("stop")
    primary.init("--set", "max_connections=120")
    primary.start()
    token = primary.token()

    stranger = Machine(test, "node3").initdb()
    for words in ("is not a standby", "another database system"):
        before = configuration(stranger)
        refused = stranger.join(primary, "--adopt", token=token, check=False)
        assert refused.returncode != 0 and words in refused.stderr, refused.stderr
        assert configuration(stranger) == before and not stranger.state.exists()
        append(stranger.data / "standby.signal", "")
        stranger.pg_ctl("start")
        stranger.pg_ctl("stop")
    assert "--adopt" in standby.join(primary, token=token, check=False).stderr

    # The second name keeps the inode from being used again.
    os.link(standby.data / file, standby.home / "table")
    standby.join(primary, "--adopt", token=token)
    standby.start(healthy=2)
    primary.await_healthy(2)
    primary.await_value("SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'", 1)
    pgquorum("cluster", "failover", "--to", "node2", "--data", primary.data)
    assert standby.sql("INSERT INTO t VALUES (3)", "SELECT sum(i) FROM t", "SHOW work_mem").split() == ["6", "7MB"]
    assert (standby.data / file).samefile(standby.home / "table")


def a_standby_of_another_history_gets_the_clusters_data(test):
    """It followed a promoted server, whose timeline has the number that the cluster takes too."""
    primary = Machine(test).initdb()
    primary.pg_ctl("start")
    primary.sql("CREATE TABLE t AS SELECT 1 AS i")
    standby = Machine(test, "node2").follow(primary)
    standby.pg_ctl("promote")
    standby.sql("INSERT INTO t VALUES (100)")
    standby.pg_ctl("stop")
    append(standby.data / "standby.signal", "")
    standby.pg_ctl("start")
    standby.pg_ctl("stop")
    primary.pg_ctl("stop")
    primary.init()
    primary.start()
    primary.sql("INSERT INTO t VALUES (2)")
    standby.join(primary, "--adopt")
    standby.start(healthy=2)
    standby.await_value("SELECT sum(i) FROM t", 3)


main(any_line_in_any_place, a_failure_leaves_the_server_as_it_was, a_signal_undoes_everything, a_dry_run_and_unlogged_tables,
     standbys_are_adopted_without_a_copy, a_standby_of_another_history_gets_the_clusters_data)
