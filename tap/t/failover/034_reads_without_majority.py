#!/usr/bin/python3
"""A primary that has lost its majority serves reads as a standby, unless they could show a row that is lost later."""
import concurrent.futures
import contextlib

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import NOT_YET
from pgquorum_tap.operating import await_promotable, await_rows, login, staffed

ROWS = "SELECT count(*) FROM orders"


def prepared(test, nodes):
    cluster = staffed(test, nodes=nodes)
    cluster.sql("CREATE TABLE orders AS SELECT 1 AS id; GRANT SELECT ON orders TO app")
    cluster.sql("ALTER SYSTEM SET pgquorum.demote_timeout = '1s'")
    return cluster


def lose_standbys(cluster, writers=0):
    """Returns the primary once it has restarted. Each writer leaves a commit that no standby has."""
    primary, standbys = cluster.await_primary(), cluster.standbys()
    with concurrent.futures.ThreadPoolExecutor(writers + 1) as pool:
        if writers:
            cluster.freeze_walsenders(primary)
        writes = [pool.submit(cluster.sql, "INSERT INTO orders VALUES (2)", node=primary) for _ in range(writers)]
        await_rows(cluster, "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query LIKE 'INSERT%'",
                   [(writers,)], primary)
        for standby in standbys:
            cluster.kill(standby)
        assert all(write.exception() for write in writes)
    await_rows(cluster, "SELECT pg_is_in_recovery()", [(True,)], primary)
    return primary, standbys


def rows_for_app(cluster, node):
    with contextlib.closing(login(cluster, "app", node)) as session:
        cursor = session.cursor()
        cursor.execute(ROWS)
        return cursor.fetchone()[0]


def await_reads(cluster, node, rows):
    wait_for(lambda: rows_for_app(cluster, node) == rows, f"{node} shows {rows} rows", errors=NOT_YET)
    assert cluster.primary() is None


def one_of_two_shows_waiting_commits_and_they_last(test):
    cluster = prepared(test, 2)
    primary, (standby,) = lose_standbys(cluster, writers=3)
    await_reads(cluster, primary, 4)
    cluster.stop(primary)
    cluster.start(primary)
    await_reads(cluster, primary, 4)
    # With this obstacle the other node is preferred, although it lacks the rows.
    configuration = cluster.nodes[primary].data / "postgresql.conf"
    sound = configuration.read_text()
    configuration.write_text(sound + "no_such_parameter = 1\n")
    cluster.start(standby)
    cluster.await_primary()
    assert cluster.value(ROWS) == 4
    configuration.write_text(sound)
    await_promotable(cluster)


def one_of_three_shows_only_confirmed_commits(test):
    cluster = prepared(test, 3)

    def heal(standbys):
        for standby in standbys:
            cluster.start(standby)
        await_promotable(cluster)
        return cluster.value(ROWS)
    primary, standbys = lose_standbys(cluster)
    await_reads(cluster, primary, 1)
    heal(standbys)

    primary, standbys = lose_standbys(cluster, writers=1)
    await_rows(cluster, "SELECT clock_timestamp() - pg_postmaster_start_time() > '2 s'", [(True,)], primary)
    try:
        rows_for_app(cluster, primary)
    except psycopg2.OperationalError as error:
        assert "does not serve clients" in str(error), error
    else:
        raise AssertionError("a commit without a quorum is shown")
    rows = heal(standbys)

    cluster.sql("ALTER SYSTEM SET pgquorum.allow_unconfirmed_reads = on")
    primary, _ = lose_standbys(cluster, writers=1)
    await_reads(cluster, primary, rows + 1)


main(one_of_two_shows_waiting_commits_and_they_last, one_of_three_shows_only_confirmed_commits)
