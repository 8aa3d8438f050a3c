#!/usr/bin/python3
"""Data larger than the caches: grants by extent, and read-ahead."""
import concurrent.futures

from pgquorum_tap import main
from pgquorum_tap.instances import Instances
from pgquorum_tap.sharding import Session

ROWS = 4000  # a page each
SCATTERED = "DO $$BEGIN FOR i IN {} LOOP {} WHERE id = i * 1777 % 4000; END LOOP; END$$"


def instances(test):
    cluster = test.cluster(Instances, settings={"pgquorum.fusion_cache": "8MB", "autovacuum": "off", "enable_seqscan": "off",
                                                "max_parallel_workers_per_gather": 0, "jit": "off"})
    cluster.await_instances()
    cluster.sql("CREATE ROLE app LOGIN; GRANT CREATE ON SCHEMA public TO app")
    cluster.sql("CREATE TABLE keys USING fusion AS SELECT generate_series(1, 50000) id; CREATE INDEX ON keys (id, (-id));"
                "CREATE TABLE wide (id int PRIMARY KEY, n int, body char(500)) USING fusion WITH (fillfactor = 10);"
                f"INSERT INTO wide SELECT generate_series(0, {ROWS - 1}), 0, ''", user="app")
    cluster.await_caught_up()
    return cluster


def growth(cluster, node, counter, statement):
    before = cluster.value(counter, node=node)
    cluster.sql(statement, node=node, user="app")
    return cluster.value(counter, node=node) - before


def first_reads_of_pages_on_disk_need_few_requests(_, cluster):
    lookups = "SELECT sum((SELECT n FROM wide WHERE id = i * 1777 % 2000)) FROM generate_series(1, 2000) i"
    for node in ("node2", "node3", "node1", "node2"):
        asked = growth(cluster, node, "SELECT sum(pages) FROM system.fusion_transfers", lookups)
        assert asked < 500, (node, asked)


def bitmaps_and_leaves_are_read_ahead(_, cluster):
    def ahead(statement):
        return growth(cluster, "node2", "SELECT read_ahead FROM system.fusion_cache", statement)

    bitmap = "SET enable_indexscan = off; SELECT sum(n) FROM wide WHERE "
    assert ahead(bitmap + "id = ANY (ARRAY(SELECT generate_series(2000, 3999, 10)))") < 30
    assert ahead(bitmap + "id >= 2000") > 1000
    assert ahead("SET enable_bitmapscan = off; SELECT count(*) FROM keys WHERE id > 0") > 50


def no_update_is_lost_while_extents_move(_, cluster):
    def update(node, first):
        Session(cluster, node, user="app")(SCATTERED.format(f"{first}..2999 BY 3", "UPDATE wide SET n = n + 1"))

    def assert_sum(nodes, total):
        assert {cluster.sql("SELECT sum(n) FROM wide", node=node, user="app")[0][0] for node in nodes} == {total}

    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(update, cluster.nodes, range(3)))
    assert_sum(cluster.nodes, 3000)
    update("node3", 0)
    cluster.kill("node3")
    cluster.await_instances(["node1", "node2"])
    update("node2", 0)
    assert_sum(["node1", "node2"], 5000)
    cluster.assert_intact()


main(first_reads_of_pages_on_disk_need_few_requests, bitmaps_and_leaves_are_read_ahead, no_update_is_lost_while_extents_move,
     shared=instances)
