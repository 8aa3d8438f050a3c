#!/usr/bin/python3
"""A fusion table at a logical subscriber gets every change exactly once, as a heap table does. It cannot be published or
replicated in a multi-master group."""
import concurrent.futures

import psycopg2

from pgquorum_tap import main
from pgquorum_tap.fusion import FusionServer
from pgquorum_tap.waiting import wait_for


def two_servers(test):
    publisher = test.cluster(FusionServer, settings={"wal_level": "logical", "fsync": "off", "max_prepared_transactions": 2,
                                                     "logical_decoding_work_mem": "64kB"})
    subscriber = test.cluster(FusionServer, settings={
        "wal_retrieve_retry_interval": "200ms", "max_prepared_transactions": 2, "wal_level": "logical",
        "track_commit_timestamp": "on", "max_worker_processes": 20, "pgquorum.replication_databases": "postgres"})
    return publisher, subscriber


def subscribe(servers, table, definition, options="enabled = true", rows=""):
    """The publication and the subscription have the table's name."""
    publisher, subscriber = servers
    node = publisher.nodes["node1"]
    publisher.sql(f"CREATE TABLE {table} {definition}; CREATE PUBLICATION {table} FOR TABLE {table}; {rows}")
    subscriber.sql(f"CREATE TABLE {table} {definition} USING fusion")
    subscriber.sql(f"CREATE SUBSCRIPTION {table} CONNECTION 'host={node.host} port={node.port} dbname=postgres' "
                   f"PUBLICATION {table} WITH ({options})")
    wait_for(lambda: subscriber.value("SELECT bool_and(srsubstate = 'r') FROM pg_subscription_rel"), "the table is copied")


def await_equal(servers, table):
    query = f"SELECT count(*), md5(string_agg(x::text, '' ORDER BY x::text)) FROM {table} x"
    wait_for(lambda: servers[1].sql(query) == servers[0].sql(query), f"{table} is equal on both servers")


def error_of(server, query):
    try:
        server.sql(query)
    except psycopg2.Error as error:
        return error
    raise AssertionError(f"no error: {query}")


def rows_arrive_once_through_crashes(_, servers):
    """Without a key, so that a row which is applied again shows."""
    publisher, subscriber = servers
    subscribe(servers, "event", "(n int)")
    for first in (0, 50):
        publisher.sql(f"DO 'BEGIN FOR i IN {first}..{first + 49} LOOP INSERT INTO event VALUES (i); COMMIT; END LOOP; END'")
        wait_for(lambda n=first: subscriber.value("SELECT max(n) > %s FROM event", (n + 10,)), "rows arrive")
        subscriber.kill_all()
    publisher.sql("INSERT INTO event VALUES (-1)")  # after whatever is sent again
    await_equal(servers, "event")
    subscriber.sql("DROP SUBSCRIPTION event")


def every_kind_of_change_is_applied(_, servers):
    publisher, subscriber = servers
    for table, key, identity in (("keyed", "PRIMARY KEY", "DEFAULT"), ("keyless", "", "FULL")):
        subscribe(servers, table, f"(id int {key}, n int, v text)", "streaming = on, binary = on",
                  f"INSERT INTO {table} SELECT i, 0, 'copied' FROM generate_series(1, 50) i")
        publisher.sql(f"ALTER TABLE {table} REPLICA IDENTITY {identity}")
        for change in ("INSERT INTO {0} SELECT 100, 0, string_agg(md5(j::text), '') FROM generate_series(1, 900) j",
                       "UPDATE {0} SET n = n + 1; UPDATE {0} SET id = -id WHERE id % 5 = 0; DELETE FROM {0} WHERE id % 7 = 0",
                       "BEGIN; INSERT INTO {0} SELECT generate_series(1000, 3000); SAVEPOINT s;"
                       " INSERT INTO {0} SELECT generate_series(4000, 6000); ROLLBACK TO s; COMMIT",
                       "TRUNCATE {0}; INSERT INTO {0} VALUES (1)"):
            publisher.sql(change.format(table))
            await_equal(servers, table)
        subscriber.sql(f"ALTER SUBSCRIPTION {table} DISABLE")
        subscriber.sql(f"DROP SUBSCRIPTION {table}")
    assert subscriber.sql("SELECT * FROM system.fusion_check()") == []


def a_prepared_transaction_waits_for_the_conversion(_, servers):
    publisher, subscriber = servers
    subscribe(servers, "phased", "(id int)", "two_phase = on")
    wait_for(lambda: subscriber.value("SELECT subtwophasestate = 'e' FROM pg_subscription WHERE subname = 'phased'"),
             "two-phase commit is enabled")
    publisher.sql("BEGIN; INSERT INTO phased VALUES (1); PREPARE TRANSACTION 'one'")
    subscriber.await_log("node1", "SET ACCESS METHOD heap")
    assert subscriber.value("SELECT count(*) FROM phased") == 0
    subscriber.sql("ALTER TABLE phased SET ACCESS METHOD heap")
    publisher.sql("COMMIT PREPARED 'one'")
    await_equal(servers, "phased")
    subscriber.sql("DROP SUBSCRIPTION phased")


def an_origin_advances_with_fusion_rows(_, servers):
    """As other replication programs use it."""
    _, server = servers
    server.sql("CREATE TABLE applied (a int) USING fusion; SELECT pg_replication_origin_create('program')")
    with server.admin().cursor() as cursor:
        cursor.execute("SELECT pg_replication_origin_session_setup('program')")
        cursor.execute("SELECT pg_replication_origin_xact_setup('0/1234', now()); INSERT INTO applied VALUES (1)")
    server.kill_all()
    assert server.sql("SELECT pg_replication_origin_progress('program', true), a FROM applied") == [("0/1234", 1)]


def a_publication_and_a_new_table_do_not_pass_each_other(_, servers):
    server, _ = servers
    creator = server.connect()
    creator.cursor().execute("BEGIN; CREATE TABLE racing (id int PRIMARY KEY) USING fusion")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        publishing = pool.submit(error_of, server, "CREATE PUBLICATION everything FOR ALL TABLES")
        wait_for(lambda: publishing.done() or server.value("SELECT count(*) FROM pg_locks WHERE NOT granted"), "it waits")
        creator.cursor().execute("COMMIT")
        assert "fusion table racing" in str(publishing.result())
    error = error_of(server, """SELECT system.create_publication('masked', '[{"table": "racing", "row_filter": "id > 0"}]')""")
    assert error.pgcode == "0A000" and "fusion table" in str(error), error


def a_group_takes_heap_tables_only(_, servers):
    _, site = servers
    site.sql("CREATE TABLE stock (id int PRIMARY KEY) USING fusion")
    site.sql("CREATE TABLE parts (id int PRIMARY KEY) PARTITION BY HASH (id)")
    site.sql("SELECT system.create_replication_group('g')")
    add = "SELECT system.add_replicated_table('g', '{}')"
    error = error_of(site, add.format("stock"))
    assert error.pgcode == "55000" and "fusion" in error.diag.message_detail, error
    site.sql(error.diag.message_hint)
    for table in ("stock", "parts"):
        site.sql(add.format(table))
    for statement in ("ALTER TABLE stock SET ACCESS METHOD fusion",
                      "CREATE TABLE part PARTITION OF parts FOR VALUES WITH (MODULUS 1, REMAINDER 0) USING fusion"):
        assert error_of(site, statement).pgcode in ("55000", "0A000")


main(rows_arrive_once_through_crashes, every_kind_of_change_is_applied, a_prepared_transaction_waits_for_the_conversion,
     an_origin_advances_with_fusion_rows, a_publication_and_a_new_table_do_not_pass_each_other, a_group_takes_heap_tables_only,
     shared=two_servers)
