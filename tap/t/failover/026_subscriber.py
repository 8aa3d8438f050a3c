#!/usr/bin/python3
"""A cluster that subscribes to another server confirms only what a failover keeps."""
import contextlib
import re

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import NOT_YET, major_version
from pgquorum_tap.stock import StockCluster
from pgquorum_tap.waiting import TimedOut

ROWS = "SELECT count(*), sum(i) FROM {}"
# Each has a table of its name. The stream and the parallel worker get a transaction above logical_decoding_work_mem.
SUBSCRIPTIONS = {"plain": "streaming = off", "streamed": "streaming = on", "prepared": "two_phase = on",
                 **({"parallel": "streaming = parallel"} if major_version() >= 16 else {})}
STATE = {"workers": "SELECT subname, usename, wait_event, received_lsn FROM pg_stat_subscription "
                    "LEFT JOIN pg_stat_activity USING (pid)",
         "tables": "SELECT srrelid::regclass, srsubstate FROM pg_subscription_rel",
         "prepared": "SELECT gid, owner FROM pg_prepared_xacts",
         "slots": "SELECT slot_name, active, confirmed_flush_lsn FROM pg_replication_slots WHERE slot_type = 'logical'"}


def publisher_and_cluster(test):
    prepared = {"max_prepared_transactions": "5"}
    publisher = test.cluster(StockCluster, nodes=1, settings={
        "wal_level": "logical", "logical_decoding_work_mem": "64kB", "shared_buffers": "16MB", **prepared})
    cluster = test.cluster(settings={"max_logical_replication_workers": "10", "max_worker_processes": "24",
                                     "wal_retrieve_retry_interval": "100ms", **prepared})
    cluster.sql("CREATE ROLE owner LOGIN SUPERUSER")
    return publisher, cluster


def subscribe(publisher, cluster, name, options):
    for server in (publisher, cluster):
        server.sql(f"CREATE TABLE {name} (i int PRIMARY KEY)")
    publisher.sql(f"CREATE PUBLICATION {name} FOR TABLE {name}")
    cluster.sql(f"CREATE SUBSCRIPTION {name} CONNECTION %s PUBLICATION {name} WITH ({options})", [publisher.node_url("node1")])


@contextlib.contextmanager
def state_on_timeout(*servers):
    try:
        yield
    except TimedOut as late:
        lines = [str(late)]
        for server in servers:
            with contextlib.suppress(*NOT_YET):
                lines += [f"{server.name} {name}: {rows}" for name, query in STATE.items() if (rows := server.sql(query))]
            errors = {node: re.findall("ERROR: +(.*)", server.log_since(node))[-1:] for node in server.nodes}
            lines.append(f"{server.name} last errors: {errors}")
        raise TimedOut("\n".join(lines)) from None


def await_true(server, query, node=None):
    with state_on_timeout(server):
        wait_for(lambda: server.value(query, node=node), query, errors=NOT_YET)


def await_ready(cluster):
    await_true(cluster, "SELECT bool_and(srsubstate = 'r') FROM pg_subscription_rel")
    await_true(cluster, "SELECT bool_and(subtwophasestate <> 'p') FROM pg_subscription")


def await_waiting(cluster, primary, count):
    await_true(cluster, f"SELECT count(*) >= {count} FROM pg_stat_activity "
                        "WHERE backend_type LIKE 'logical replication%' AND wait_event = 'SyncRep'", primary)


def await_equal(publisher, cluster, table):
    def equal():
        arrived, published = cluster.sql(ROWS.format(table)), publisher.sql(ROWS.format(table))
        assert arrived == published, f"{arrived} of {published}"
        return True
    with state_on_timeout(cluster, publisher):
        wait_for(equal, f"{table} has every row", errors=(AssertionError, *NOT_YET))


def await_confirmed(publisher):
    lsn = publisher.value("SELECT pg_current_wal_lsn()")
    await_true(publisher, f"SELECT bool_and(confirmed_flush_lsn >= '{lsn}') FROM pg_replication_slots", "node1")


def fail_over(cluster, old):
    cluster.kill(old)
    cluster.await_primary(other_than=old)
    cluster.start(old)


def rows_without_a_quorum_come_again_after_a_failover(_, servers):
    publisher, cluster = servers
    for name, options in SUBSCRIPTIONS.items():
        subscribe(publisher, cluster, name, f"{options}, copy_data = false")
    # COMMIT PREPARED passes no commit hook, whoever owns the subscription.
    subscribe(publisher, cluster, "owned", "two_phase = on, copy_data = false, enabled = false")
    cluster.sql("ALTER TABLE owned OWNER TO owner; ALTER SUBSCRIPTION owned OWNER TO owner; ALTER ROLE owner NOSUPERUSER;"
                f"GRANT SELECT ON owned TO {cluster.owner_role}")
    if major_version() >= 16:
        cluster.sql("ALTER SUBSCRIPTION owned SET (password_required = false)")
    # Only now: a worker that starts while the owner changes keeps the former role, and the next may not commit what it prepared.
    cluster.sql("ALTER SUBSCRIPTION owned ENABLE")
    names = [*SUBSCRIPTIONS, "owned"]
    await_ready(cluster)
    publisher.sql("BEGIN; INSERT INTO owned VALUES (1); PREPARE TRANSACTION 'early'")
    await_true(cluster, "SELECT count(*) > 0 FROM pg_prepared_xacts WHERE owner = 'owner'")
    cluster.await_healthy()
    await_confirmed(publisher)

    old = cluster.await_primary()
    cluster.freeze_walsenders(old)
    publisher.sql("COMMIT PREPARED 'early'")
    committed = {"owned": publisher.value("SELECT pg_current_wal_lsn()")}
    for name in SUBSCRIPTIONS:
        publisher.sql(f"BEGIN; INSERT INTO {name} SELECT generate_series(1, 2000); PREPARE TRANSACTION 'late'")
        publisher.sql("COMMIT PREPARED 'late'")
        committed[name] = publisher.value("SELECT pg_current_wal_lsn()")
    await_waiting(cluster, old, len(names))
    # A new worker would confirm the position at which it starts.
    worker = cluster.value("SELECT pid FROM pg_stat_subscription WHERE subname = 'plain'", node=old)
    assert cluster.value("SELECT pg_terminate_backend(%s, 60000)", (worker,), old)
    await_waiting(cluster, old, len(names))
    for name, lsn in committed.items():
        assert publisher.value("SELECT confirmed_flush_lsn < %s FROM pg_replication_slots WHERE slot_name = %s", (lsn, name))
    fail_over(cluster, old)
    for name in names:
        await_equal(publisher, cluster, name)
    await_confirmed(publisher)
    for name in names:
        cluster.sql(f"DROP SUBSCRIPTION {name}")


def table_synchronization_keeps_its_slot_until_a_quorum_has_its_rows(_, servers):
    publisher, cluster = servers
    cluster.await_healthy()
    old = cluster.await_primary()
    subscribe(publisher, cluster, "copied", "enabled = false")
    publisher.sql("INSERT INTO copied VALUES (1)")
    cluster.sql("CREATE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql AS "
                "'BEGIN PERFORM pg_advisory_xact_lock(NEW.i); RETURN NEW; END';"
                "CREATE TRIGGER hold BEFORE INSERT ON copied FOR EACH ROW EXECUTE FUNCTION hold();"
                "ALTER TABLE copied ENABLE ALWAYS TRIGGER hold")
    held_at = "SELECT count(*) > 0 FROM pg_locks WHERE locktype = 'advisory' AND NOT granted AND objid = {}"
    with contextlib.closing(cluster.connect(old)) as holder:
        holder.cursor().execute("SELECT pg_advisory_lock(1), pg_advisory_lock(2)")
        cluster.sql("ALTER SUBSCRIPTION copied ENABLE")
        await_true(cluster, held_at.format(1))  # in the copy
        publisher.sql("INSERT INTO copied SELECT generate_series(2, 50)")
        lsn = publisher.value("SELECT pg_current_wal_lsn()")
        await_true(cluster, f"SELECT bool_or(received_lsn >= '{lsn}') FROM pg_stat_subscription WHERE relid IS NULL")
        holder.cursor().execute("SELECT pg_advisory_unlock(1)")
        await_true(cluster, held_at.format(2))  # catching up
        cluster.freeze_walsenders(old)
    await_true(cluster, "SELECT count(*) > 0 FROM pg_stat_subscription JOIN pg_stat_activity USING (pid) "
                        "WHERE relid IS NOT NULL AND wait_event = 'SyncRep'", old)
    assert publisher.value("SELECT confirmed_flush_lsn < %s FROM pg_replication_slots WHERE slot_name ~ '_sync_'", (lsn,))
    fail_over(cluster, old)
    await_ready(cluster)
    await_equal(publisher, cluster, "copied")
    cluster.sql("DROP SUBSCRIPTION copied")


def only_other_consumers_wait_at_each_commit(_, servers):
    publisher, cluster = servers
    cluster.await_healthy()
    subscribe(publisher, cluster, "fast", "copy_data = false")
    raised = "SELECT synchronous_commit_raised FROM system.write_gate"
    before = cluster.value(raised)
    for i in range(5):
        publisher.sql("INSERT INTO fast VALUES (%s)", (i,))
    await_equal(publisher, cluster, "fast")
    assert cluster.value(raised) == before
    cluster.sql("DROP SUBSCRIPTION fast")
    cluster.sql("SELECT pg_replication_origin_create('consumer')")
    cluster.sql("SET synchronous_commit = off; SELECT pg_replication_origin_session_setup('consumer');"
                "SELECT pg_replication_origin_xact_setup('1/0', now()); INSERT INTO fast VALUES (-1)")
    assert cluster.value(raised) == before + 1


main(only_other_consumers_wait_at_each_commit, rows_without_a_quorum_come_again_after_a_failover,
     table_synchronization_keeps_its_slot_until_a_quorum_has_its_rows, shared=publisher_and_cluster)
