#!/usr/bin/python3
"""The history check, with every read through a GIN, hash, GiST or BRIN index."""
from pgquorum_tap import main, wait_for
from pgquorum_tap.history import History
from pgquorum_tap.instances import Instances

NODES = ("node1", "node2", "node3")


def reads_through_indexes_have_no_anomalies(test):
    cluster = test.cluster(Instances, supervise=True)
    cluster.await_instances()
    history = History(cluster, indexes={
        "gin ((ARRAY[-1, cardinality(numbers)]))": "ARRAY[-1, cardinality(numbers)] @> '{-1}'",
        "hash ((cardinality(numbers) % 2))": "cardinality(numbers) % 2 IN (0, 1)",
        "gist (point(key, cardinality(numbers)))": "point(key, cardinality(numbers)) >> '(-1,0)'",
        "brin (cardinality(numbers)) WITH (pages_per_range = 1)": "cardinality(numbers) >= 0"})
    for victim in ("node3", "node1"):
        for _ in range(5):
            history.await_commits(NODES)
            cluster.sql("VACUUM lists")
        cluster.kill_postmaster(victim)
        history.await_commits(NODES)
        cluster.await_healthy()
        cluster.await_instances()
    assert not history.anomalies() and not history.errors["rows"]
    assert not any(str(code).startswith("XX") for code in history.errors), history.errors
    unused = "SELECT indexrelname FROM pg_stat_user_indexes WHERE indexrelname ~ '^lists_.*idx' AND idx_scan = 0"
    wait_for(lambda: cluster.sql(unused, node="node2") == [], "the reads have used every index")
    cluster.assert_intact()


main(reads_through_indexes_have_no_anomalies)
