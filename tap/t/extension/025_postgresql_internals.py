#!/usr/bin/python3
"""What docs/internals/postgresql-internals.md assumes of the server and its programs."""
import concurrent.futures
import contextlib
import os
import pathlib
import re
import signal

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import bindir, children, is_stopped
from pgquorum_tap.lone_member import standalone
from pgquorum_tap.machine import Machine, append, as_account, snapshot

BOOT = pathlib.Path(__file__).resolve().parents[3] / "extension/boot"


def literals(file, constant):
    """The strings of a constant in our source."""
    return re.findall(r'"(.+?)"', re.search(rf"\b{constant}\b[^;=]*=([^;]*);", (BOOT / file).read_text())[1])


def primary_and_standby(test):
    primary = Machine(test).initdb()
    append(primary.data / "postgresql.conf", "wal_level = logical\ntrack_commit_timestamp = on\nmax_prepared_transactions = 1\n"
                                             "wal_keep_size = 128MB\nfsync = off\n")
    primary.pg_ctl("start")
    primary.sql("CREATE TABLE t (i int)")
    return primary, Machine(test, "node2").follow(primary, "-d", "application_name=standby")


def our_list_has_each_directory(_, pair):
    primary = pair[0]
    primary.sql("BEGIN; INSERT INTO t VALUES (1); PREPARE TRANSACTION 'p'", "CHECKPOINT", "COMMIT PREPARED 'p'",
                "SELECT pg_create_logical_replication_slot('s', 'pgoutput')", "CHECKPOINT",
                "SELECT pg_drop_replication_slot('s')")
    ours = {name for constant in ("kDatabaseEntries", "kGlobalDirectory", "kWalDirectory")
            for name in literals("data_layout.h", constant) if not name.startswith("pgquorum")}
    for server in pair:
        directories = {path.name for path in server.data.iterdir() if path.is_dir()} - {"pg_stat_tmp", "log"}
        assert directories == ours, directories ^ ours


def only_the_checkpointer_and_senders_release_commits(_, pair):
    primary = pair[0]
    waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
    checkpointer = int(primary.sql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'"))

    def set_list(names, state):
        primary.sql(f"ALTER SYSTEM SET synchronous_standby_names = '{names}'", "SELECT pg_reload_conf()")
        primary.await_value("SELECT sync_state FROM pg_stat_replication", state)

    @contextlib.contextmanager
    def commit_waits_and_checkpointer_is_frozen():
        set_list("2 (standby, absent)", "sync")
        primary.sql("CHECKPOINT")  # it reads the files first
        with concurrent.futures.ThreadPoolExecutor() as pool:
            commit = pool.submit(primary.sql, "INSERT INTO t VALUES (2)")
            primary.await_value(waiting, 1)
            os.kill(checkpointer, signal.SIGSTOP)
            try:
                yield commit
            finally:
                os.kill(checkpointer, signal.SIGCONT)
                set_list("", "async")
            commit.result(60)

    def await_reply():
        end = primary.sql("SET synchronous_commit = local; INSERT INTO t VALUES (3)", "SELECT pg_current_wal_flush_lsn()")
        primary.await_value(f"SELECT flush_lsn >= '{end}' FROM pg_stat_replication", "t")

    with commit_waits_and_checkpointer_is_frozen():
        set_list("", "async")
        await_reply()
        assert primary.sql(waiting) == "1"
    with commit_waits_and_checkpointer_is_frozen() as commit:
        set_list("ANY 1 (standby)", "quorum")
        await_reply()
        commit.result(60)


def standbys_share_the_nonce_and_sql_cannot_read_it(_, pair):
    primary = pair[0]
    nonces = {re.search(r"nonce: +(\w{64})", as_account(bindir() / "pg_controldata", server.data).stdout)[1] for server in pair}
    assert len(nonces) == 1, nonces
    functions = primary.sql("SELECT proname FROM pg_proc WHERE proname ~ '^pg_control' AND pronargs = 0").split()
    shown = primary.sql("TABLE pg_settings", *(f"SELECT * FROM {name}()" for name in functions))
    assert functions and nonces.pop() not in shown.lower()
    assert primary.sql("SELECT bool_or(has_function_privilege('public', oid, 'EXECUTE')) FROM pg_proc"
                       " WHERE proname ~ '^pg_read_(binary_)?file$|^lo_import$'") == "f"


def pg_rewind_announces_its_first_change_and_labels_its_result(test, pair):
    source = Machine(test, "source").follow(pair[0])
    target = Machine(test, "target").follow(pair[0])
    source.pg_ctl("promote")
    source.sql("CHECKPOINT")
    pair[0].sql("INSERT INTO t VALUES (4)")
    target.await_value("SELECT count(*) FROM t WHERE i = 4", 1)
    target.pg_ctl("stop")
    stranger = Machine(test, "stranger").initdb()
    announcement, = literals("rewind.cpp", "kChangesBegin")
    errors = literals("rewind.cpp", "kSigns")

    def rewind(server):
        return as_account("env", "LC_ALL=C", bindir() / "pg_rewind", "-D", server.data, "--progress", "--no-sync",
                          "--no-ensure-shutdown", f"--source-server=host={source.home} port={source.port} dbname=postgres",
                          check=False)

    def check_refusal(server):
        before = snapshot(server.data)
        said = rewind(server).stderr
        assert announcement not in said and snapshot(server.data) == before, said
        known, = (error for error in errors if error in said)
        errors.remove(known)

    check_refusal(stranger)
    history = source.data / "pg_wal/00000002.history"
    parents = history.read_text()
    history.write_text("0" + parents[1:])
    check_refusal(target)
    history.write_text(parents)
    control = target.data / "global/pg_control"
    with_checksums = control.read_bytes()
    as_account(bindir() / "pg_checksums", "--disable", "--no-sync", target.data)
    check_refusal(target)
    control.write_bytes(with_checksums)
    assert not errors, errors

    # The first write fails.
    as_account("chmod", "-R", "u-w", target.data)
    said = rewind(target).stderr
    as_account("chmod", "-R", "u+w", target.data)
    assert 0 <= said.find(announcement) < said.find("Permission denied"), said

    done = rewind(target)
    assert done.returncode == 0 and "\nBACKUP METHOD: pg_rewind\n" in (target.data / "backup_label").read_text(), done


def commit_callbacks_run_without_a_local_transaction_id(test, _):
    server = standalone(test, "server")
    server.start()
    server.sql("CREATE FUNCTION watch_commit() RETURNS text LANGUAGE c AS 'pgquorum_worker', 'pgquorum_test_watch_commit'")
    with contextlib.closing(server.connect()) as session, session.cursor() as cursor:
        for statement in ("SELECT watch_commit()", "INSERT INTO t VALUES (1)"):  # without and with a transaction id
            cursor.execute(statement)
            cursor.execute("SELECT watch_commit()")
            assert cursor.fetchall() == [("set, then cleared",)], statement


def children_exit_when_the_postmaster_closes_its_pipe(test, _):
    server = standalone(test, "closing", "shared_preload_libraries = 'pgquorum, pgquorum_worker'")
    server.start()
    postmaster = server.postmaster()
    with contextlib.closing(server.connect()):
        assert any("checkpointer" in title for title in children(postmaster).values())
        os.kill(postmaster, signal.SIGWINCH)
        try:
            wait_for(lambda: is_stopped(postmaster), "the postmaster has frozen")  # or it would after SIGCONT
            wait_for(lambda: not any(children(postmaster).values()), "only zombies are left, which have no command line")
            assert (server.data / "postmaster.pid").exists()
        finally:
            os.kill(postmaster, signal.SIGQUIT)
            os.kill(postmaster, signal.SIGCONT)
    wait_for(lambda: not (server.data / "postmaster.pid").exists(), "the postmaster has ended")


main(our_list_has_each_directory, only_the_checkpointer_and_senders_release_commits,
     standbys_share_the_nonce_and_sql_cannot_read_it, pg_rewind_announces_its_first_change_and_labels_its_result,
     commit_callbacks_run_without_a_local_transaction_id, children_exit_when_the_postmaster_closes_its_pipe,
     shared=primary_and_standby)
