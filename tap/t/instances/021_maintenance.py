#!/usr/bin/python3
"""What holds VACUUM back, the all-visible map, and autovacuum, across instances and as an ordinary role."""
from pgquorum_tap import main
from pgquorum_tap.instances import Instances
from pgquorum_tap.sharding import Session
from pgquorum_tap.waiting import wait_for

NODES = ("node1", "node2")
BY_INDEX = "SET enable_seqscan = off; SET enable_bitmapscan = off"


def instances(test):
    cluster = test.cluster(Instances, settings={"pgquorum.fusion_cache": "8MB", "autovacuum_naptime": "1s",
                                                "hot_standby_feedback": "on"})
    cluster.await_instances()
    cluster.sql("CREATE ROLE app LOGIN; GRANT CREATE ON SCHEMA public TO app")
    cluster.await_caught_up()
    return cluster


def with_table(cluster, name, rows, width=1):
    owner = Session(cluster, user="app")
    owner(f"CREATE TABLE {name} (id int PRIMARY KEY, body text) USING fusion WITH (autovacuum_enabled = off);"
          f"INSERT INTO {name} SELECT generate_series(1, {rows}), repeat('x', {width})")
    return owner


def kept(owner, table, options=""):
    """Row versions after a VACUUM."""
    owner(f"VACUUM {options} {table}")
    return owner("SELECT reltuples FROM pg_class WHERE relname = %s", (table,))[0][0]


def pages(cluster, node, counter, work):
    before = cluster.value(f"SELECT {counter} FROM system.fusion_cache", node=node)
    work()
    return cluster.value(f"SELECT {counter} FROM system.fusion_cache", node=node) - before


def an_idle_transaction_holds_rows_only_with_a_snapshot(_, cluster):
    owner = with_table(cluster, "state", 100)
    for node in NODES:
        idle = Session(cluster, node, user="app")
        idle("BEGIN; SELECT count(*) FROM state")
        owner("UPDATE state SET body = 'old'")
        wait_for(lambda: kept(owner, "state") == 100, "the old rows are gone")
        idle("DECLARE old CURSOR FOR SELECT body FROM state")
        owner("UPDATE state SET body = 'new'")
        assert {kept(owner, "state") for _ in range(30)} == {200}
        assert idle("FETCH ALL old") == [("old",)] * 100
        idle("CLOSE old")
        wait_for(lambda: kept(owner, "state") == 100, "the cursor's rows are gone")
        idle("COMMIT")


def a_snapshot_holds_rows_only_in_its_database(_, cluster):
    owner, other = with_table(cluster, "here", 100), Session(cluster, "node1", dbname="template1")
    other("CREATE EXTENSION IF NOT EXISTS pgquorum; CREATE TABLE there USING fusion AS SELECT 1 AS n")
    reader = Session(cluster, "node1", dbname="template1")
    reader("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
    other("DELETE FROM there")
    owner("DELETE FROM here")
    wait_for(lambda: kept(owner, "here") == 0, "the old rows are gone")
    assert kept(other, "there") == 1 and reader("TABLE there") == [(1,)]
    reader("COMMIT")


def a_standby_marks_dead_index_entries(_, cluster):
    with_table(cluster, "queue", 5000)
    worker = Session(cluster, "node2", user="app")
    worker(f"DELETE FROM queue WHERE id < 5000; {BY_INDEX}")
    poll = "SELECT id FROM queue ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED"
    wait_for(lambda: pages(cluster, "node2", "hits", lambda: worker(poll)) < 500, "a poll skips the dead entries")
    assert worker(poll) == [(5000,)]


def all_visible_pages_are_not_read(_, cluster):
    assert pages(cluster, "node1", "read_ahead", lambda: with_table(cluster, "wide", 6000, 1900)) > 1000  # of 1500
    owner = Session(cluster, user="app")
    owner("VACUUM ANALYZE wide")
    assert pages(cluster, "node1", "hits + misses", lambda: owner("VACUUM wide")) < 300
    assert pages(cluster, "node1", "hits + misses", lambda: owner("VACUUM (DISABLE_PAGE_SKIPPING) wide")) > 1500
    assert kept(owner, "wide") == 6000
    owner("UPDATE wide SET body = 'y' WHERE id = 1")  # a commit, after which all instances trust the marks
    for node in NODES:
        reader = Session(cluster, node, user="app")
        assert pages(cluster, node, "misses", lambda: reader("SELECT count(id) FROM wide")) < 300


def evicted_pages_are_read_again_without_asking_until_they_change(_, cluster):
    owner, reader = with_table(cluster, "large", 6000, 1900), Session(cluster, "node2", user="app")
    scan, granted = "SELECT sum(length(body)) FROM large", "SELECT sum(pages) FROM system.fusion_transfers"
    with_table(cluster, "filler", 12000, 1900)  # the primary evicts the table
    assert reader(scan) == reader(scan) == [(6000 * 1900,)]
    before = cluster.value(granted, node="node2")
    assert pages(cluster, "node2", "misses", lambda: reader(scan)) > 400
    assert cluster.value(granted, node="node2") - before < 200
    owner("UPDATE large SET body = '' WHERE id % 4 = 0")
    assert reader(scan) == [(4500 * 1900,)]


def an_index_only_scan_sees_what_its_snapshot_does(_, cluster):
    owner = with_table(cluster, "keys", 300)
    reader, writer = (Session(cluster, node, user="app") for node in ("node2", "node3"))
    count = f"{BY_INDEX}; SELECT count(id) FROM keys WHERE id > 0"
    owner("VACUUM keys")
    writer("BEGIN; INSERT INTO keys VALUES (301)")
    assert reader(count) == [(300,)] and writer(count) == [(301,)]
    writer("ROLLBACK; DELETE FROM keys WHERE id % 2 = 0")
    # The cursor keeps its copy of the leaf, whose dead entries VACUUM then removes.
    reader("BEGIN ISOLATION LEVEL REPEATABLE READ; DECLARE odd CURSOR FOR SELECT id FROM keys ORDER BY id; FETCH odd")
    writer("INSERT INTO keys VALUES (302)")
    wait_for(lambda: kept(owner, "keys") == 151, "the deleted rows are gone")
    assert reader("FETCH ALL odd") == [(key,) for key in range(3, 300, 2)]
    assert reader(count) == [(150,)] and reader(f"COMMIT; {count}") == [(151,)]


def an_index_only_scan_asks_the_map_again_for_its_next_leaf(_, cluster):
    owner = Session(cluster, user="app")
    owner("CREATE TABLE one_page (id int) USING fusion; INSERT INTO one_page SELECT generate_series(1, 100);"
          "CREATE INDEX ON one_page (id, repeat(id::text, 100))")
    owner("VACUUM one_page")
    owner(f"{BY_INDEX}; BEGIN; DECLARE ids CURSOR FOR SELECT id FROM one_page ORDER BY id; FETCH ids")
    cluster.sql("INSERT INTO one_page VALUES (101)", node="node2", user="app")
    assert owner("FETCH ALL ids")[-1] == (100,)
    owner("COMMIT")


def autovacuum_counts_a_standbys_changes_after_a_failover(_, cluster):
    with_table(cluster, "visit", 500)("ALTER TABLE visit RESET (autovacuum_enabled)")
    cluster.kill("node1")
    (standby,) = {"node2", "node3"} - {cluster.await_primary(other_than="node1")}
    cluster.await_instances(["node2", "node3"])
    cluster.sql("DELETE FROM visit", node=standby, user="app")
    wait_for(lambda: cluster.value("SELECT pg_stat_get_autovacuum_count('visit'::regclass)"), "autovacuum comes")
    cluster.assert_intact()


main(an_idle_transaction_holds_rows_only_with_a_snapshot, a_snapshot_holds_rows_only_in_its_database,
     a_standby_marks_dead_index_entries, all_visible_pages_are_not_read, an_index_only_scan_sees_what_its_snapshot_does,
     evicted_pages_are_read_again_without_asking_until_they_change,
     an_index_only_scan_asks_the_map_again_for_its_next_leaf,
     autovacuum_counts_a_standbys_changes_after_a_failover, shared=instances)
