#!/usr/bin/python3
"""The manual's retry loop through a failover, and its steps from a cluster back to plain PostgreSQL."""
import concurrent.futures
import re
import threading

from pgquorum_tap import main, wait_for
from pgquorum_tap.by_hand import ByHand
from pgquorum_tap.runbook import DOCS, Runbook


def three_nodes(test):
    cluster = test.cluster(ByHand)
    for node in ("node2", "node3"):
        cluster.join(node)
    cluster.await_healthy()
    return cluster


def each_request_is_applied_once(test, cluster):
    example = {}
    exec(re.search(r"```python\n(.*?)```", (DOCS / "connect/drivers.md").read_text(), re.DOTALL)[1], example)
    cluster.sql("CREATE TABLE payments (request_id int PRIMARY KEY, amount numeric)")
    paid, enough = [], threading.Event()

    def client():
        while not enough.is_set():
            example["pay"](cluster.url(), len(paid), 5)
            paid.append((len(paid),))
    lost = cluster.await_primary()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        running = pool.submit(client)
        try:
            wait_for(lambda: paid or running.done(), "the client pays")
            cluster.stop(lost, "immediate")
            before = len(paid)
            wait_for(lambda: len(paid) > before + 3 or running.done(), "it pays at the new primary")
        finally:
            enough.set()
        running.result()
    example["pay"](cluster.url(), 0, 5)  # as if its answer had been lost
    assert cluster.sql("SELECT request_id FROM payments ORDER BY 1") == paid
    cluster.start(lost)
    cluster.await_healthy()


def pgquorum_is_removed(test, cluster):
    cluster.sql("CREATE TABLE notes AS SELECT 1 AS n")
    cluster.sql("SELECT system.set_parameter('work_mem', '7MB')")
    primary = cluster.await_primary()
    with Runbook("operate/removing.md", cluster, replace={"pg_ctl": f"{DOCS.parent}/scripts/as-owner pg_ctl"}) as book:
        stop = book.next("Stop the cluster")
        for node in (*cluster.standbys(), primary):
            stop(node, node)
        for section in ("Detach the primary", "Drop the extension", "Drop the extension", "Unload the library"):
            book.run(section, primary, primary)
    for query, expected in (("UPDATE notes SET n = n + 1 RETURNING n", 2), ("SHOW work_mem", "7MB"),
                            ("SHOW shared_preload_libraries", ""), ("SELECT count(*) FROM pg_replication_slots", 0),
                            ("SELECT count(*) FROM pg_hba_file_rules WHERE user_name::text ~ 'quorum'", 0),
                            ("SELECT count(*) FROM pg_roles WHERE rolname ~ 'quorum' AND rolcanlogin", 0),
                            ("SELECT count(*) FROM pg_namespace WHERE nspname ~ 'quorum|^system|^crdt'", 0)):
        assert cluster.value(query, node=primary) == expected, query


main(each_request_is_applied_once, pgquorum_is_removed, shared=three_nodes)
