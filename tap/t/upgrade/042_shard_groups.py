#!/usr/bin/python3
"""A coordinator and its shard groups are upgraded one by one, under transfers between the groups and with chunks on the move."""
import contextlib

from pgquorum_tap import main, wait_for
from pgquorum_tap.sharding import Bank, Session
from pgquorum_tap.topology import refused
from pgquorum_tap.upgrade import RELEASE, UpgradableCluster, UpgradableSharded

WAITING = "SELECT bool_or(status = 'moving' AND progress = 99) FROM system.rebalancing_status"
JOINED = """SET distributed_query_threshold = 0;
            SELECT count(*), sum(rate) FROM accounts JOIN rates USING (id)"""


@contextlib.contextmanager
def chunk_on_the_move(bank):
    """Chunk 0 is copied before the block. A reader keeps its move from the last step until the block ends."""
    cluster = bank.cluster
    target = cluster.value("""SELECT min(other.shard_group) FROM system.chunks own, system.chunks other
                              WHERE own.chunk_id = 0 AND other.shard_group <> own.shard_group""")
    reader = Session(cluster)
    with contextlib.closing(reader.connection):
        reader("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM accounts LIMIT 1")
        cluster.sql("SELECT system.move_chunk(0, %s, 'aggressive')", (target,))
        cluster.await_true(WAITING)
        bank.await_transfers()
        yield
    cluster.await_available()
    cluster.await_moves()
    assert cluster.sql("SELECT DISTINCT shard_group FROM system.chunks WHERE chunk_id = 0") == [(target,)]
    assert cluster.sql(JOINED) == [(200, 400)]
    bank.await_transfers()


def documents_pass(cluster):
    """Release 0.2.0 drops the declaration of what it sends, so only the XML output is compared."""
    cluster.sql("""INSERT INTO documents VALUES (1, '<?xml version="1.0" encoding="UTF-8"?><a>ü</a>', 'a & (b & c)')""")
    assert cluster.sql("DELETE FROM documents RETURNING body, words = 'a & (b & c)'") == [("<a>ü</a>", True)]
    if not cluster.runs_release("node1"):
        assert cluster.sql("SELECT id FROM documents WHERE words = ''") == []


def rare_documents_are_refused(cluster):
    for body in ('<?xml version="1.1"?><a/>', '<?xml-stylesheet href="a"?><a/>', '<?xml version="1.0" encoding="LATIN1"?><a/>'):
        refused(cluster, "2200N", "INSERT INTO documents VALUES (1, %s)", (body,))
    assert cluster.sql("TABLE documents") == []


def text_search_stays_at_the_coordinator(cluster):
    for group in cluster.groups.values():
        group.sql("ALTER TEXT SEARCH DICTIONARY dutch_stem (stopwords = english)")
    assert cluster.sql("SELECT id FROM rates WHERE to_tsvector('dutch', 'the ' || id) @@ 'the & 1'") == [(1,)]


def batches_and_locks_hold(cluster):
    holder, other = Session(cluster), Session(cluster)
    holder("""BEGIN; INSERT INTO jobs SELECT generate_series(2, 9), 1 ON CONFLICT (id) DO UPDATE SET tries = 1;
              INSERT INTO jobs SELECT generate_series(10, 20), 1; UPDATE jobs SET tries = tries + 1""")
    assert holder("SELECT sum(tries) FROM jobs") == [(21,)]
    assert holder("""INSERT INTO queues SELECT generate_series(1, 9) ON CONFLICT DO NOTHING; SELECT FROM queues FOR UPDATE;
                     UPDATE queues SET id = -id WHERE id > 1; DELETE FROM queues WHERE id < 0""") == "DELETE 8"
    holder.fails("INSERT INTO jobs VALUES (21, 1), (22, 2)", "23503")
    holder("ROLLBACK; BEGIN; SELECT FROM jobs WHERE id = 1 FOR UPDATE")
    assert other("SELECT id FROM jobs FOR UPDATE SKIP LOCKED") == [(2,)]
    holder("SELECT FROM queues FOR UPDATE; ROLLBACK")
    holder.fails("UPDATE jobs SET tries = 1 WHERE id < 0 OR id * concat('x')::int > id", "22P02")  # a deferred error


def upgrade_in_order(test, *names):
    cluster = test.cluster(UpgradableSharded)
    servers = [cluster.groups.get(name, cluster) for name in names]
    bank = Bank(cluster)
    cluster.sql("CREATE TABLE rates AS SELECT generate_series(1, 200) id, 2 rate; SELECT system.create_reference_table('rates')")
    cluster.sql("CREATE TABLE documents (id int, body xml, words tsquery); SELECT system.distribute_table('documents', 'id', 1)")
    cluster.sql("""CREATE TABLE queues (id int PRIMARY KEY); INSERT INTO queues VALUES (1);
                   CREATE TABLE jobs (id int PRIMARY KEY, queue int REFERENCES queues, tries int DEFAULT 0 CHECK (tries < 9));
                   INSERT INTO jobs VALUES (1, 1), (2, 1);
                   SELECT system.create_reference_table('queues'), system.distribute_table('jobs', 'id', 2)""")
    with bank.running(writers=1):
        for server in servers:
            with chunk_on_the_move(bank):
                # A clean stop of the coordinator would end the reader first.
                server.upgrade("node1", "immediate" if server is cluster else "fast")
                server.await_healthy()
                assert not server.runs_release("node1")
            documents_pass(cluster)
            batches_and_locks_hold(cluster)
            if server is cluster and server is servers[0] and RELEASE == "0.2.0":
                rare_documents_are_refused(cluster)
                text_search_stays_at_the_coordinator(cluster)
        for name, server in zip(names, servers):
            with chunk_on_the_move(bank):
                server.update_extension()
            cluster.sql(f"ALTER TABLE rates ADD after_{name} integer")
    bank.check()
    cluster.await_no_branches()


def the_groups_first(test):
    upgrade_in_order(test, "shard1", "shard2", "coordinator")


def the_coordinator_first(test):
    upgrade_in_order(test, "coordinator", "shard2", "shard1")


def a_query_is_split_over_the_standbys_of_its_version(test):
    cluster = test.cluster(UpgradableCluster, settings={"min_parallel_table_scan_size": 0})
    cluster.sql("CREATE TABLE events AS SELECT generate_series(1, 20000) id; ANALYZE events")
    query = "SELECT /*+ PARALLEL(3) */ count(*), sum(id) FROM events"

    def expect_split(of_its_version):
        standbys = of_its_version if RELEASE == "0.2.0" else 2  # later releases take each other's ranges
        cluster.await_caught_up()
        wait_for(lambda: [scan["Standbys"] for scan in Session(cluster).scans(query)] == [standbys], f"{standbys} take part")
        assert cluster.sql(query) == [(20000, 200010000)]
    cluster.upgrade_in_service("node2")
    expect_split(1)
    cluster.sql("SELECT system.failover('node2')", node="node2")
    assert cluster.await_primary(other_than="node1") == "node2"
    cluster.await_healthy()
    expect_split(0)
    cluster.upgrade_in_service("node3")
    expect_split(1)


main(the_groups_first, the_coordinator_first, a_query_is_split_over_the_standbys_of_its_version)
