#!/usr/bin/python3
"""GIN, GiST, hash and BRIN indexes and the all-visible map of a fusion table, as a release wrote them."""
from pgquorum_tap import main
from pgquorum_tap.fusion import closed_to_older_releases
from pgquorum_tap.index_methods import SCHEMA, changes, compare_searches, create_indexes
from pgquorum_tap.upgrade import UpgradableFusionServer


def change(server, first, last):
    for table in ("plain", "item"):
        server.sql(changes(table, first, last))


def the_indexes_answer_as_a_heap_table_does(test):
    server = test.cluster(UpgradableFusionServer)
    server.sql(SCHEMA)
    change(server, 1, 1500)
    create_indexes(server)
    server.sql("VACUUM ANALYZE item")
    assert closed_to_older_releases(server.storage)
    server.stop("node1")  # so far in the data files, from here on only in the redo
    server.start("node1")
    change(server, 1501, 2500)
    assert server.runs_release("node1")
    server.kill_all(before_start=lambda: server.install("node1"))
    compare_searches(server, 1)

    server.update_extension()
    change(server, 2501, 3000)
    server.sql("VACUUM item")
    compare_searches(server, 2)
    assert server.sql("SELECT * FROM system.fusion_check() WHERE relation IS NOT NULL") == []


main(the_indexes_answer_as_a_heap_table_does)
