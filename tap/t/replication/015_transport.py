#!/usr/bin/python3
"""Changes are decoded once and kept on disk for the other site: large transactions, compression, writers that slow down, a
site that holds back too much, and servers that die with changes that nobody has taken yet."""
import os
import signal
import time

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.sites import GROUP, Sites

APPLIES = "pgquorum replication from"
DECODES = "pgquorum replication decoder"
SETTINGS = {"pgquorum.replication_spool_size": "32MB", "pgquorum.replication_batch_size": "4kB",
            "pgquorum.replication_max_delay": "200ms", "wal_sender_timeout": 0, "wal_receiver_timeout": 0, "max_wal_size": "4GB"}


def two_sites(test):
    sites = test.cluster(Sites, nodes=2, settings=SETTINGS).group()
    sites.replicate("CREATE TABLE t (id int PRIMARY KEY, v text)", "t")
    sites.witness("node2", "INSERT ON t", "id")
    return sites


def peer(sites, column, node="node1"):
    return sites.value(f"SELECT {column} FROM system.replication_peers", node=node)


def each_row_came_once(sites):
    assert "leak" not in sites.log_since("node2")
    rows = sites.value("SELECT count(*) FROM t", node="node1")
    assert sites.at("node2", "SELECT count(*), count(DISTINCT id) FROM witness") == [(rows, rows)]
    sites.at("node1", "DELETE FROM t")
    sites.settle("t")
    sites.at("node2", "TRUNCATE witness")


def each_stage_shows_its_lag(_test, sites):
    stats = ("SET ROLE pgquorum_monitor; SELECT {} FROM system.replication_stats"
             " WHERE site_id = 2 AND state IN ('streaming', 'stalled')")
    alerts = "SET ROLE pgquorum_monitor; SELECT count(*) FROM system.replication_alerts WHERE alert = 'lag'"
    sites.replicate("CREATE TABLE slow (id int PRIMARY KEY)", "slow")
    # Nothing arrives.
    worker, = sites.freeze("node2", APPLIES)
    sites.at("node1", "INSERT INTO slow VALUES (-1)")
    sites.await_value("node1", alerts, 1)
    assert sites.value(stats.format("least(write_lag_ms, flush_lag_ms) > 4000 AND write_lsn < sent_lsn"), node="node1")
    os.kill(worker, signal.SIGCONT)
    # Changes arrive, and take long to be applied.
    sites.at("node2", """
        CREATE TABLE pace AS SELECT 0.3 AS seconds;
        CREATE FUNCTION dawdle() RETURNS trigger LANGUAGE plpgsql AS
          'BEGIN PERFORM pg_sleep(seconds) FROM public.pace; RETURN NULL; END';
        CREATE TRIGGER dawdle AFTER INSERT ON slow FOR EACH ROW EXECUTE FUNCTION dawdle();
        ALTER TABLE slow ENABLE ALWAYS TRIGGER dawdle""")
    writer = sites.connect("node1")
    for key in range(100):
        writer.cursor().execute(f"INSERT INTO slow VALUES ({key})")
    writer.close()
    sites.await_value("node1", stats.format("replay_lag_ms > 2 * flush_lag_ms + 1000 AND replay_lsn < flush_lsn"), True)
    sites.at("node2", "DELETE FROM pace")
    wait_for(lambda: sites.settle() or sites.value(stats.format("replay_lag_ms < 1000"), node="node1"), "it has caught up")
    assert sites.value(alerts, node="node1") == 0
    for (view,) in sites.at("node1", "SELECT viewname FROM pg_views WHERE schemaname = 'system' AND viewname ~ '^replicat'"):
        sites.at("node1", f"SET ROLE pgquorum_admin; SELECT * FROM system.{view}")


def a_decoder_that_dies_inside_of_a_transaction(test, sites):
    """The other site has a part of it already, and gets it again from its start."""
    for attempt in range(1, 6):
        sites.at("node1", "SET synchronous_commit = off;"
                          " INSERT INTO t SELECT i, md5(i::text) FROM generate_series(1, 40000) i")
        end = sites.value("SELECT pg_current_wal_lsn()::text", node="node1")
        wait_for(lambda: peer(sites, "coalesce(sent_bytes, 0)") > 50_000, "the first batches are sent")
        decoder, = sites.signal_processes("node1", DECODES, signal.SIGSTOP)
        inside = sites.value("SELECT decoded_lsn < %s::pg_lsn FROM system.replication_spool", (end,), "node1") \
            and sites.value("SELECT count(*) FROM t", node="node2") == 0
        os.kill(decoder, signal.SIGTERM)
        os.kill(decoder, signal.SIGCONT)
        sites.settle("t")
        each_row_came_once(sites)
        if inside:
            test.note(f"attempt {attempt} met it inside of the transaction")
            return
        sites.at("node1", "SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE slot_name !~ 'decoder'")
    raise AssertionError("the decoder was too quick each time")


def a_server_that_dies_with_changes_that_nobody_took(_test, sites):
    for kill in ("postmaster", "decoder"):
        sites.freeze("node2", APPLIES)
        connection = sites.connect("node1")
        with connection.cursor() as cursor:
            for i in range(1, 501):
                cursor.execute("INSERT INTO t VALUES (%s, 'committed')", (i,))
        if kill == "postmaster":
            sites.interrupt("node1", "postmaster", sender=None)
        else:  # which makes the whole server start again
            sites.signal_processes("node1", DECODES, signal.SIGKILL)
        sites.signal_processes("node2", APPLIES, signal.SIGCONT)
        for node in ("node1", "node2"):
            wait_for(lambda node=node: sites.value("SELECT count(*) FROM t", node=node) == 500, f"{node} has them",
                     errors=(psycopg2.OperationalError,))
        sites.settle("t")
        each_row_came_once(sites)


def a_backlog_is_one_session(_test, sites):
    """Most batches end inside of a transaction; those before it are acknowledged all the same."""
    size = sites.log_size("node1")
    sites.freeze("node1", DECODES)
    with sites.admin("node1").cursor() as cursor:
        cursor.execute("SET synchronous_commit = off")
        cursor.execute("DO $$ BEGIN FOR i IN 1 .. 5000 LOOP INSERT INTO t VALUES (i, md5(i::text)); COMMIT; END LOOP; END $$")
    sites.at("node1", "INSERT INTO t VALUES (0, 'all before it is on disk')")
    sites.signal_processes("node1", DECODES, signal.SIGCONT)
    sites.settle("t")
    assert "ERROR" not in sites.log_since("node1", size), sites.log_since("node1", size)
    each_row_came_once(sites)


def compress(sites, method):
    sites.at("node1", f"ALTER SYSTEM SET pgquorum.replication_compression = '{method}'")
    sites.at("node1", "SELECT pg_reload_conf()")
    sites.await_value("node1", "SHOW pgquorum.replication_compression", method)
    sites.interrupt("node2", "decoder", sender="node1")  # the next one has the new setting
    sites.settle("t")


def changes_are_compressed(test, sites):
    sizes = {}
    for method, rows in (("zstd", 5), ("none", 0), ("lz4", 0), ("zstd", 0)):
        sites.at("node1", f"ALTER SYSTEM SET batch_size = {rows}")
        compress(sites, method)
        before = peer(sites, "sent_bytes")
        sites.at("node1", "INSERT INTO t SELECT i, 'row number ' || i FROM generate_series(1, 20000) i")
        sites.settle("t")
        wait_for(lambda was=before: peer(sites, "sent_bytes") > was, "it is counted")
        sizes["small batches" if rows else method] = peer(sites, "sent_bytes") - before
        sites.at("node1", "DELETE FROM t")
        sites.settle("t")
    test.note(f"bytes for 20000 rows: {sizes}")
    assert sizes["zstd"] < 0.3 * sizes["none"] and sizes["lz4"] < 0.5 * sizes["none"], sizes
    assert sizes["small batches"] > 2 * sizes["zstd"], sizes


def a_change_waits_for_others_to_fill_its_batch(_test, sites):
    sites.at("node1", "ALTER SYSTEM SET pgquorum.replication_batch_timeout = '700ms'")
    compress(sites, "zstd")
    began = time.monotonic()
    sites.at("node1", "INSERT INTO t VALUES (1, 'alone')")
    sites.await_value("node2", "SELECT count(*) FROM t WHERE id = 1", 1)
    assert time.monotonic() - began > 0.6
    sites.at("node1", "ALTER SYSTEM RESET pgquorum.replication_batch_timeout")
    sites.at("node1", "DELETE FROM t")


def transactions_of_one_batch_fail(_test, sites):
    """Each is tried row by row when its turn comes, though the batch begins with others that are there already."""
    sites.at("node2", "CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS"
                      " $$BEGIN RAISE 'not here' USING ERRCODE = 'check_violation'; END$$;"
                      "CREATE TRIGGER refuse BEFORE INSERT ON t FOR EACH ROW WHEN (NEW.id < 0) EXECUTE FUNCTION refuse();"
                      "ALTER TABLE t ENABLE ALWAYS TRIGGER refuse")
    decoder, = sites.freeze("node1", DECODES)
    for row in (-1, -2, -3, 1):
        sites.at("node1", f"INSERT INTO t VALUES ({row})")
    os.kill(decoder, signal.SIGCONT)
    wait_for(lambda: sites.at("node2", "SELECT id FROM t") == [(1,)], "what nobody refuses is there")
    assert sites.value("SELECT string_agg(sqlstate, ' ') FROM system.replication_dead_letters", node="node2") == \
        "23514 23514 23514"
    sites.at("node2", "DROP TRIGGER refuse ON t; DROP FUNCTION refuse();"
                      "SELECT system.retry_dead_letter(id) FROM system.replication_dead_letters")
    sites.await_value("node2", "SELECT count(*) FROM system.replication_dead_letters", 0)
    sites.settle("t")
    each_row_came_once(sites)


def fill(sites, megabytes, first):
    """With compression off, each row takes a megabyte of the spool, and little of the log."""
    for i in range(first, first + megabytes):
        sites.at("node1", f"INSERT INTO t VALUES ({i}, repeat('x', 1000000))")


def writers_slow_down_for_a_slow_site(_test, sites):
    compress(sites, "none")
    sites.freeze("node2", APPLIES)
    fill(sites, 29, 1)
    sites.await_value("node1", "SELECT write_delay_ms > 20 FROM system.replication_spool", True)
    connection = sites.connect("node1")
    with connection.cursor() as cursor:
        began = time.monotonic()
        cursor.execute("INSERT INTO t VALUES (1000, 'slowly')")
        assert time.monotonic() - began > 0.02
    sites.signal_processes("node2", APPLIES, signal.SIGCONT)
    sites.settle("t")
    sites.await_value("node1", "SELECT write_delay_ms FROM system.replication_spool", 0)


def a_site_that_holds_back_too_much_is_parked(_test, sites):
    compress(sites, "none")
    sites.cut()
    wait_for(lambda: not peer(sites, "sending"), "nobody takes changes")
    fill(sites, 36, 100)  # nobody is slowed down for a site that is not there
    sites.await_value("node1", "SELECT parked FROM system.replication_peers", True)
    sites.await_log("node1", "site 2 is parked")
    sites.await_value("node1", "SELECT spooled_bytes < 20000000 FROM system.replication_spool", True)
    sites.heal()
    sites.await_value("node2", "SELECT state FROM system.replication_peers", "slot lost")
    assert sites.at("node2", "SELECT alert FROM system.replication_alerts WHERE severity = 'critical'") == [("missed changes",)]
    # It takes all rows anew, and what was deleted meanwhile goes.
    sites.at("node1", "DELETE FROM t WHERE id % 2 = 0")
    assert sites.value("SELECT pgquorum_internal.collect_tombstones('1 second')", node="node1") is None
    sites.at("node2", f"SELECT system.resume_replication_site('{GROUP}', 1)")
    wait_for(lambda: sites.streaming("node1") and sites.streaming("node2"), "both stream")
    sites.at("node1", "INSERT INTO t VALUES (5000, 'after it')")
    sites.settle("t")
    sites.await_value("node1", "SELECT parked FROM system.replication_peers", False)


main(transactions_of_one_batch_fail, a_backlog_is_one_session, a_decoder_that_dies_inside_of_a_transaction,
     a_server_that_dies_with_changes_that_nobody_took, changes_are_compressed,
     each_stage_shows_its_lag, a_change_waits_for_others_to_fill_its_batch, writers_slow_down_for_a_slow_site,
     a_site_that_holds_back_too_much_is_parked, shared=two_sites)
