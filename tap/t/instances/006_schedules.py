#!/usr/bin/python3
"""Orders of events in which a simpler protocol would lose or misread rows. Each test names the rule that prevents it."""
import concurrent.futures
import contextlib
import signal

import psycopg2
import psycopg2.errors

from pgquorum_tap import main, wait_for
from pgquorum_tap.archive import as_server
from pgquorum_tap.cluster import NOT_YET, bindir, kill_and_await, pgquorum, run
from pgquorum_tap.instances import Instances
from pgquorum_tap.ports import free_ports

SERVICE = "pgquorum fusion service"
pool = concurrent.futures.ThreadPoolExecutor()


def three_instances(test):
    return test.cluster(Instances, settings={"default_table_access_method": "fusion", "pgquorum.fusion_heartbeat_timeout": "60s",
                                             "pgquorum.fusion_mixed_transactions": "on", "autovacuum": "off"})


def roles(cluster):
    cluster.await_healthy()
    cluster.await_instances()
    return cluster.await_primary(), *cluster.standbys()


def begin(cluster, node, statement):
    cursor = cluster.connect(node).cursor()
    cursor.execute(f"BEGIN; {statement}")
    return cursor


def await_wait(cluster, node, words):
    query = "SELECT true FROM pg_stat_activity WHERE query LIKE %s AND state = 'active' AND wait_event IS NOT NULL"
    wait_for(lambda: cluster.sql(query, (f"{words}%",), node), f"{words} waits on {node}")


def fail_over(cluster, old):
    cluster.kill(old)
    new = cluster.await_primary(other_than=old)
    cluster.start(old)
    return new


@contextlib.contextmanager
def commit_without_echo(cluster, node, silent, statement):
    """The commit's decision is durable, and waits for the silent instance."""
    cluster.sql("CREATE TABLE IF NOT EXISTS warm ()")
    writer = begin(cluster, node, statement)
    cluster.sql("INSERT INTO warm DEFAULT VALUES", node=node)  # so the node has its page of the transaction table
    records = cluster.value("SELECT records FROM system.fusion_redo", node=node)
    cluster.signal_processes(silent, SERVICE, signal.SIGSTOP)
    try:
        commit = pool.submit(writer.execute, "COMMIT")
        wait_for(lambda: cluster.value("SELECT records > %s AND durable_to = inserted_to FROM system.fusion_redo",
                                       (records,), node),
                 "the decision is durable")
        yield commit
    finally:
        cluster.signal_processes(silent, SERVICE, signal.SIGCONT)


def a_constraint_awaits_the_commit_of_a_dead_writer(_, cluster):
    _, writer, silent = roles(cluster)
    cluster.sql("CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE child (parent int)")
    with commit_without_echo(cluster, writer, silent, "INSERT INTO child VALUES (1)"):
        cluster.kill(writer)
        change = pool.submit(cluster.error, "ALTER TABLE child ADD FOREIGN KEY (parent) REFERENCES parent")
        await_wait(cluster, None, "ALTER TABLE")
    assert change.result().pgcode == "23503"
    cluster.start(writer)


def no_error_and_no_reader_overtakes_a_decided_commit(_, cluster):
    _, writer, silent = roles(cluster)
    cluster.sql("CREATE TABLE decided (n int)")
    with commit_without_echo(cluster, writer, silent, "INSERT INTO decided VALUES (1)") as commit:
        assert cluster.sql("SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE query = 'COMMIT'", node=writer) == [(True,)]
        assert cluster.error("SET statement_timeout = 500; TABLE decided", writer).pgcode == "57014"
        assert not commit.done()
    commit.result()
    assert cluster.sql("TABLE decided", node=silent) == [(1,)]


def a_writer_awaits_the_outcome_of_a_truncation_that_is_lost(_, cluster):
    primary, other, _ = roles(cluster)
    cluster.sql("CREATE TABLE kept AS SELECT 1 AS n")
    writer = begin(cluster, other, "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT 1")
    truncation = begin(cluster, primary, "TRUNCATE kept")
    cluster.freeze_walsenders(primary)
    pool.submit(truncation.execute, "COMMIT")
    await_wait(cluster, primary, "COMMIT")
    insert = pool.submit(writer.execute, "INSERT INTO kept VALUES (2); COMMIT")
    await_wait(cluster, other, "INSERT")
    fail_over(cluster, primary)
    insert.result()
    assert cluster.sql("SELECT n FROM kept ORDER BY n") == [(1,), (2,)]


def a_commit_that_outlives_its_postmaster_is_left_to_the_next_primary(_, cluster):
    """PostgreSQL then ends the wait for the quorum: of the commit record, or of the record before it."""
    cluster.sql("CREATE TABLE orphaned AS SELECT 1 AS n")
    for change in ("ALTER TABLE orphaned ADD more int", "TRUNCATE orphaned; INSERT INTO orphaned VALUES (2)"):
        primary = roles(cluster)[0]
        session = begin(cluster, primary, change)
        senders = cluster.freeze_walsenders(primary)
        commit = pool.submit(session.execute, "COMMIT")
        wait_for(lambda: cluster.sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep'", node=primary), "it waits")
        cluster.kill_postmaster(primary)
        assert isinstance(commit.exception(), psycopg2.Error)
        kill_and_await(*senders)
        new = cluster.await_primary(other_than=primary)
        cluster.start(primary)
        cluster.sql("SET pgquorum.fusion_transfer_timeout = '20s'; CREATE TABLE later (n int); DROP TABLE later", node=new)
        assert cluster.sql("TABLE orphaned") == [(1,)]


def a_joiner_leaves_the_segment_of_an_open_transaction_alone(_, cluster):
    primary, joiner, _ = roles(cluster)
    creation = begin(cluster, primary, "CREATE TABLE long AS SELECT generate_series(1, 50000) n")
    cluster.stop(joiner)
    cluster.start(joiner)
    wait_for(lambda: cluster.roster().count((joiner, "member")) == 1 and len(cluster.roster()) == 3, "it is a member again")
    creation.execute("COMMIT")
    assert cluster.value("SELECT count(*) FROM long", node=joiner) == 50000


def a_new_primary_makes_no_segment_before_the_old_one_is_fenced(_, cluster):
    old, *standbys = roles(cluster)
    creation = begin(cluster, old, "CREATE TABLE deposed AS SELECT 1 AS n")
    cluster.pause(old)
    new = wait_for(lambda: [node for node in standbys if not cluster.value("SELECT pg_is_in_recovery()", node=node)],
                   "promotion")[0]
    change = pool.submit(wait_for, lambda: cluster.sql("CREATE TABLE deposed AS SELECT 2 AS n", node=new) is None, "a table",
                         errors=(psycopg2.errors.ReadOnlySqlTransaction,))
    await_wait(cluster, new, "CREATE TABLE")
    assert not change.done()
    cluster.kill(old)
    change.result()
    creation.connection.close()
    cluster.start(old)
    assert cluster.sql("TABLE deposed") == [(2,)]


def no_sequence_value_comes_twice(_, cluster):
    primary, _, _ = roles(cluster)
    cluster.sql("CREATE TABLE numbered (id serial PRIMARY KEY)")
    unflushed = begin(cluster, primary, "SELECT nextval('numbered_id_seq')")
    cluster.sql("INSERT INTO numbered SELECT FROM generate_series(1, 5)")
    fail_over(cluster, primary)
    unflushed.connection.close()
    cluster.sql("INSERT INTO numbered SELECT FROM generate_series(1, 50)")


def a_cancel_does_not_end_the_wait_for_the_quorum(_, cluster):
    primary, other, _ = roles(cluster)
    cluster.sql("CREATE SEQUENCE cancelled; CREATE TABLE drawn (n bigint)")
    cluster.await_caught_up()
    cluster.sql("INSERT INTO drawn VALUES (0)", node=other)
    since = cluster.log_size(primary)
    cluster.freeze_walsenders(primary)
    try:
        insert = pool.submit(cluster.sql, "INSERT INTO drawn VALUES (nextval('cancelled'))", node=other)
        wait_for(lambda: cluster.sql("SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep' "
                                     "AND backend_type = 'pgquorum fusion sequence'", node=primary), "the helper is cancelled")
    finally:
        cluster.signal_processes(primary, "walsender", signal.SIGCONT)
    assert isinstance(insert.exception(), psycopg2.errors.QueryCanceled), insert.exception()
    assert "canceling wait for synchronous replication" not in cluster.log_since(primary, since)


def concurrent_index_commands_await_users_elsewhere(_, cluster):
    _, user, _ = roles(cluster)
    cluster.sql("CREATE TABLE indexed (n int); CREATE INDEX indexed_n ON indexed (n)")
    for statement in ("REINDEX INDEX CONCURRENTLY indexed_n", "DROP INDEX CONCURRENTLY indexed_n"):
        writer = begin(cluster, user, "INSERT INTO indexed VALUES (1)")
        change = pool.submit(cluster.sql, statement)
        wait_for(lambda: cluster.sql("SELECT kind FROM system.fusion_lock_waits") == [("table",)], "it waits")
        assert not change.done()
        writer.execute("COMMIT")
        change.result()
        cluster.assert_intact()


def nothing_is_published_that_the_quorum_lacks(_, cluster):
    primary, other, _ = roles(cluster)
    cluster.sql("CREATE TABLE here (n int); CREATE TABLE there (n int) USING heap")
    mixed = cluster.admin(primary).cursor()
    mixed.execute("BEGIN; SET synchronous_commit = local; INSERT INTO here VALUES (1); INSERT INTO there VALUES (1)")
    cluster.write_without_standbys(primary, "INSERT INTO there VALUES (2)")
    commit = pool.submit(mixed.execute, "COMMIT")
    await_wait(cluster, primary, "COMMIT")
    assert cluster.sql("TABLE here", node=other) == [] and not commit.done()
    fail_over(cluster, primary)
    assert cluster.sql("TABLE here UNION ALL TABLE there") == []


def a_joiner_has_replayed_the_schema_before_its_first_row(_, cluster):
    _, joiner, _ = roles(cluster)
    cluster.sql("CREATE TABLE once AS SELECT 1 AS n")
    cluster.stop(joiner)
    cluster.sql("CREATE TABLE backlog USING heap AS SELECT generate_series(1, 150000) n")
    cluster.sql("CREATE UNIQUE INDEX ON once (n)")
    cluster.start(joiner)
    wait_for(lambda: cluster.error("INSERT INTO once VALUES (1)", joiner).pgcode == "23505", "the index refuses the row", 25)


def a_restored_base_backup_does_not_open_the_storage(test, cluster):
    primary, _, _ = roles(cluster)
    home, port = test.directory(), free_ports(1)
    home.chmod(0o777)
    cluster.sql("CREATE ROLE backup LOGIN REPLICATION PASSWORD 'secret'")
    source = f"host={cluster.nodes[primary].host} port={cluster.nodes[primary].port} user=backup password=secret"
    run(*as_server(bindir() / "pg_basebackup", "-w", "-D", home / "data", "-d", source, "-c", "fast", "-N"), cwd="/")
    pgquorum("node", "detach", "--data", home / "data")
    for node in cluster.nodes:
        cluster.stop(node)
    control = as_server(bindir() / "pg_ctl", "-s", "-D", home / "data")
    test.on_end(lambda: run(*control, "stop", "-m", "immediate", cwd="/", check=False))
    run(*control, "start", "-o", f"-p {port}", "-l", home / "log", cwd="/")

    def reason():
        with psycopg2.connect(host="127.0.0.1", port=port, user=cluster.account, dbname="postgres").cursor() as cursor:
            cursor.execute("SELECT reason FROM system.fusion_storage")
            return cursor.fetchone()[0]
    assert "does not belong to this server" in wait_for(reason, "it has tried", errors=NOT_YET)


main(a_constraint_awaits_the_commit_of_a_dead_writer, no_error_and_no_reader_overtakes_a_decided_commit,
     a_writer_awaits_the_outcome_of_a_truncation_that_is_lost, a_joiner_leaves_the_segment_of_an_open_transaction_alone,
     a_new_primary_makes_no_segment_before_the_old_one_is_fenced, no_sequence_value_comes_twice,
     a_cancel_does_not_end_the_wait_for_the_quorum,
     concurrent_index_commands_await_users_elsewhere, nothing_is_published_that_the_quorum_lacks,
     a_joiner_has_replayed_the_schema_before_its_first_row, a_commit_that_outlives_its_postmaster_is_left_to_the_next_primary,
     a_restored_base_backup_does_not_open_the_storage,  # last: it stops the cluster
     shared=three_instances)
