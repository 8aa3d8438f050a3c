#!/usr/bin/python3
"""A site that is a primary with a standby fails over. What the others write goes on there exactly once; they take its rows
again and then its changes, or say that they have what the new primary lacks."""
from pgquorum_tap import main, wait_for
from pgquorum_tap.failing_over import FailingOver
from pgquorum_tap.sites import GROUP
from pgquorum_tap.waiting import TimedOut

TABLES = ("t", "plain")


class Clusters(FailingOver):
    def is_not_acknowledged(self, end):
        try:
            self.await_value("node1", f"SELECT acknowledged_lsn >= '{end}' FROM system.replication_peers", True, timeout=3)
        except TimedOut:
            return
        raise AssertionError("acknowledged, though the standby has not got it")

    def replicated(self):
        self.replicate("CREATE TABLE t (id int PRIMARY KEY, v text, n crdt.pn_counter DEFAULT 0)", "t")
        self.replicate("CREATE TABLE plain (id int PRIMARY KEY, v text)", "plain")
        for table in TABLES:
            self.at("node1", f"INSERT INTO {table} SELECT i, 'old' FROM generate_series(1, 5) i")
        self.settle(*TABLES)
        return self

    def stream(self):
        wait_for(lambda: all(self.streaming(node) for node in ("node1", "node2")), "both stream")


def a_site_fails_over(test):
    sites = test.cluster(Clusters).group().replicated()
    sites.refused("node1", f"SELECT system.resume_replication_site('{GROUP}', 2)", "55000", "nothing is missing")
    sites.add_standby()
    # What node2 writes from here on reaches its standby and no other site.
    sites.doors["node2"].shut()
    for table in TABLES:
        sites.at("node2", f"INSERT INTO {table} VALUES (6, 'not sent')")
        sites.at("node2", f"DELETE FROM {table} WHERE id = 1")
        sites.at("node2", f"UPDATE {table} SET v = 'not sent' WHERE id IN (2, 3)")
    sites.at("node2", "UPDATE t SET n = n + 10")
    # What the standby has not is not acknowledged, and so comes again.
    sites.stop("standby")
    sites.at("node1", "INSERT INTO plain VALUES (8, 'applied')")
    end = sites.value("SELECT pg_current_wal_flush_lsn()::text", node="node1")
    sites.await_value("node2", "SELECT count(*) FROM plain WHERE id = 8", 1)
    sites.is_not_acknowledged(end)
    # Nor does the next worker, which has not committed it.
    worker = sites.value("SELECT pid FROM pgquorum_internal.replication_activity", node="node2")
    sites.at("node2", f"SELECT pg_terminate_backend({worker})")
    sites.await_value("node2", f"SELECT pid <> {worker} FROM pgquorum_internal.replication_activity", True)
    sites.is_not_acknowledged(end)
    sites.fail_over()
    for table in TABLES:
        sites.at("node1", f"UPDATE {table} SET v = 'later' WHERE id = 3")
    sites.at("node1", "UPDATE t SET n = n + 1 WHERE id > 2")
    sites.doors["node2"].open()
    sites.await_value("node2", "SELECT v FROM plain WHERE id = 3", "later")
    sites.stream()
    sites.at("node2", "INSERT INTO plain VALUES (7, 'after it')")
    sites.settle(*TABLES)
    assert sites.at("node1", "SELECT id, v FROM plain ORDER BY 1") == \
        [(2, "not sent"), (3, "later"), (4, "old"), (5, "old"), (6, "not sent"), (7, "after it"), (8, "applied")]
    assert sites.at("node1", "SELECT id, v, n::bigint FROM t ORDER BY 1") == \
        [(2, "not sent", 10), (3, "later", 11), (4, "old", 11), (5, "old", 11), (6, "not sent", 10)]
    assert sites.value("SELECT copied_lsn FROM pgquorum_internal.replication_site", node="node2") is None, "it lacked nothing"
    assert sites.at("node1", f"SELECT * FROM system.verify_convergence('{GROUP}')") == []


def nobody_has_what_a_standby_lacks(test):
    """What its commit waits for could be gone after a failover, and would be at the other site only."""
    sites = test.cluster(Clusters).group().replicated()
    sites.add_standby()
    sites.stop("standby")
    sites.at("node2", "SET synchronous_commit = local; INSERT INTO plain VALUES (6, 'here only')")
    try:
        sites.await_value("node1", "SELECT count(*) FROM plain WHERE id = 6", 1, timeout=2)
        raise AssertionError("another site has it")
    except TimedOut:
        pass
    sites.fail_over()
    sites.stream()
    sites.at("node2", "INSERT INTO plain VALUES (7, 'after it')")
    sites.settle(*TABLES)
    assert sites.at("node1", "SELECT id FROM plain WHERE id > 5") == [(7,)]


def who_has_yet_to_copy_has_acknowledged_nothing(test):
    """Its new place lies behind what it lacks. Deletions would be forgotten, and global reads be stale."""
    sites = test.cluster(Clusters).group().replicated()
    sites.add_standby()
    sites.doors["node2"].shut()
    sites.fail_over()
    sites.at("node2", "DELETE FROM plain WHERE id = 1")
    end = sites.value("SELECT pgquorum_internal.wal_barrier()::text", node="node2")
    acknowledged = f"SELECT acknowledged_lsn >= '{end}' FROM system.replication_peers"
    sites.doors["node2"].hold("REPEATABLE READ")
    sites.doors["node2"].open()
    assert sites.doors["node2"].holds.wait(30), "node1 has its place, and begins to copy"
    assert sites.value(acknowledged, node="node2") is None
    sites.doors["node2"].release()
    sites.await_value("node2", acknowledged, True)
    assert sites.value("SELECT min(id) FROM plain", node="node1") == 2


def what_only_the_old_primary_had_applied_comes_again(test):
    """node1 has heard nothing of node2's log meanwhile, and so cannot see that its end is gone."""
    sites = test.cluster(Clusters).group().replicated()
    sites.doors["node2"].shut()
    sites.add_standby(synchronous=False)
    sites.stop("standby")
    sites.at("node1", "SET pgquorum.write_quorum = 2; INSERT INTO plain VALUES (6, 'acknowledged'); UPDATE t SET n = n + 1")
    sites.fail_over()
    sites.heal()
    sites.stream()
    sites.settle(*TABLES)


def twice_while_nobody_hears(test):
    sites = test.cluster(Clusters).group().replicated()
    sites.doors["node2"].shut()
    for i in (10, 20):
        sites.add_standby()
        for table in TABLES:
            sites.at("node2", f"INSERT INTO {table} VALUES ({i}, 'before')")
        sites.fail_over()
        for table in TABLES:
            sites.at("node2", f"INSERT INTO {table} VALUES ({i + 1}, 'after')")
    sites.doors["node2"].open()
    sites.stream()
    sites.settle(*TABLES)
    assert sites.at("node1", "SELECT id FROM plain WHERE id > 5 ORDER BY 1") == [(10,), (11,), (20,), (21,)]
    assert sites.at("node1", f"SELECT * FROM system.verify_convergence('{GROUP}')") == []


def what_the_new_primary_lacks_does_not_go_unnoticed(test):
    """The second failover is far behind all that node1 has: only the first says that they have parted. node3 has nothing
    that is lost there, and follows."""
    sites = test.cluster(Clusters, nodes=3).group().replicated()
    sites.add_standby(synchronous=False)
    # Positions move without changes too: the standby has to have the last one that node3 hears of.
    sites.stop("node3")
    heard = sites.value("SELECT pgquorum_internal.wal_barrier()::text", node="node2")
    sites.await_value("standby", f"SELECT pg_last_wal_replay_lsn() >= '{heard}'", True)
    sites.stop("standby")
    sites.at("node2", "INSERT INTO plain VALUES (6, 'lost there')")
    sites.await_value("node1", "SELECT count(*) FROM plain WHERE id = 6", 1)
    sites.doors["node2"].shut()
    sites.start("node3")
    sites.fail_over()
    sites.at("node2", "INSERT INTO plain SELECT i, 'much' FROM generate_series(1000, 9999) i")
    sites.add_standby()
    sites.fail_over()
    sites.doors["node2"].open()
    sites.await_value("node1", "SELECT state FROM system.replication_peers WHERE site_id = 2", "diverged")
    assert sites.at("node1", "SELECT alert, site_id FROM system.replication_alerts WHERE severity = 'critical'") == \
        [("diverged", 2)]
    sites.refused("node1", f"SELECT system.resume_replication_site('{GROUP}', 2)", "55000",
                  "that are missing on that site's primary")
    sites.at("node1", "INSERT INTO plain VALUES (7, 'goes on')")
    sites.await_value("node2", "SELECT count(*) FROM plain WHERE id = 7", 1)
    assert sites.value("SELECT count(*) FROM plain WHERE id >= 1000", node="node1") == 0
    sites.await_value("node3", "SELECT count(*) FROM plain WHERE id >= 1000", 9000)
    # Without it, the others have all that either of them had.
    sites.at("node1", f"SELECT system.remove_replication_site('{GROUP}', 2, force => true)")
    for node in ("node1", "node3"):
        sites.await_value(node, "SELECT count(*) FROM plain WHERE id >= 1000 OR id = 6", 9001)
        sites.await_value(node, "SELECT state FROM system.replication_peers", "streaming")
    assert sites.at("node1", f"SELECT * FROM system.verify_convergence('{GROUP}')") == []


main(a_site_fails_over, nobody_has_what_a_standby_lacks, twice_while_nobody_hears,
     what_the_new_primary_lacks_does_not_go_unnoticed, who_has_yet_to_copy_has_acknowledged_nothing,
     what_only_the_old_primary_had_applied_comes_again)
