#!/usr/bin/python3
"""Three instances are upgraded while all write the same fusion pages, and each version recovers the other's redo."""
from pgquorum_tap import main
from pgquorum_tap.history import History
from pgquorum_tap.upgrade import UpgradableInstances

SPREAD = "SELECT /*+ PARALLEL(3) */ count(*), sum(id) FROM facts"
INDEX_ONLY = "SET enable_seqscan = off; SET enable_bitmapscan = off; SELECT id FROM keys WHERE id > 0"


def both_versions_share_the_storage(test):
    cluster = test.cluster(UpgradableInstances, settings={"min_parallel_table_scan_size": 0})
    cluster.sql("CREATE TABLE facts USING fusion AS SELECT generate_series(1, 20000) id; CREATE SEQUENCE numbers")
    cluster.sql("CREATE TABLE keys (id int PRIMARY KEY) USING fusion; INSERT INTO keys VALUES (1)")
    history = History(cluster)
    test.on_end(history.stop)
    drawn = []

    def all_work():
        cluster.await_healthy()
        cluster.await_instances()
        history.await_commits(cluster.nodes)
        for node in cluster.nodes:
            cluster.sql("VACUUM keys")  # the release would leave an all-visible mark
            cluster.sql("BEGIN; INSERT INTO keys VALUES (2); ROLLBACK", node=node)
            assert cluster.sql(INDEX_ONLY) == [(1,)]
            assert cluster.sql(SPREAD, node=node) == [(20000, 200010000)]
            drawn.append(cluster.value("SELECT nextval('numbers')", node=node))  # a call to the primary

    def crash(node, upgrade=False):
        cluster.kill(node)
        history.await_commits(cluster.nodes.keys() - {node})
        if upgrade:
            cluster.install(node)
        cluster.start(node)
        all_work()

    all_work()
    cluster.upgrade_in_service("node2")
    all_work()
    crash("node2")
    crash("node3", upgrade=True)
    cluster.sql("CREATE INDEX ON lists ((key + 1))")
    assert [cluster.runs_release(node) for node in cluster.nodes] == [True, False, False]
    crash("node1")  # the release now follows a primary of the new version
    cluster.sql("ALTER TABLE lists ADD spare integer DEFAULT 1")
    cluster.upgrade_the_rest()
    cluster.update_extension()
    all_work()
    found = history.anomalies()
    assert not found, "\n".join(found[:10])
    assert not history.errors["rows"] and not any(str(code).startswith("XX") for code in history.errors), history.errors
    assert len(set(drawn)) == len(drawn)
    cluster.assert_intact()


main(both_versions_share_the_storage)
