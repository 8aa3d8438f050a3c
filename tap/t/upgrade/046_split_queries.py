#!/usr/bin/python3
"""A primary shares a query with upgraded standbys, unless it runs release 0.2.0, which carries no settings."""
from pgquorum_tap import main, wait_for
from pgquorum_tap.sharding import Session
from pgquorum_tap.upgrade import RELEASE, UpgradableCluster

ROUNDED = "SELECT /*+ PARALLEL(2) */ level::text, count(*) FROM readings GROUP BY 1"


def the_answer_is_that_of_one_server(test):
    cluster = test.cluster(UpgradableCluster, settings={"min_parallel_table_scan_size": 0})
    cluster.sql("CREATE TABLE readings AS SELECT float8 '0.1' + 0.2 AS level FROM generate_series(1, 5000); ANALYZE readings")

    def check(standbys):
        session = Session(cluster)
        session("SET extra_float_digits = 0")
        wait_for(lambda: [scan["Standbys"] for scan in session.scans(ROUNDED)] == [standbys], f"{standbys} standbys help")
        assert session(ROUNDED) == [("0.3", 5000)]

    cluster.upgrade_in_service(*cluster.standbys())
    check(0 if RELEASE == "0.2.0" else 1)
    cluster.upgrade_the_rest()
    check(1)


main(the_answer_is_that_of_one_server)
