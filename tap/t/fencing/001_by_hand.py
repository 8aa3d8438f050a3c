#!/usr/bin/python3
"""Network isolation with system.fence_node()."""
import concurrent.futures
import os
import signal

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.fencing import await_fence, leader, refused
from pgquorum_tap.scenarios import write_through


def three_nodes(test):
    cluster = test.cluster()
    cluster.sql("CREATE ROLE app LOGIN REPLICATION; CREATE ROLE keeper LOGIN IN ROLE pgquorum_admin; "
                "CREATE ROLE runner LOGIN IN ROLE pgquorum_operator; CREATE TABLE t (i int)")
    cluster.await_healthy()
    cluster.await_caught_up()
    return cluster


def login(cluster, node, user="app"):
    connection = psycopg2.connect(cluster.node_url(node), user=user)
    connection.autocommit = True
    return connection


def refusal(cluster, node, **options):
    try:
        psycopg2.connect(cluster.node_url(node), user="app", **options).close()
    except psycopg2.OperationalError as error:
        return str(error)
    return ""


def ended(session):
    try:
        session.cursor().execute("SELECT 1")
    except psycopg2.Error:
        return True
    return False


def streams_to(cluster, node):
    return cluster.value("SELECT count(*) FROM pg_stat_replication WHERE application_name LIKE %s", (f"{node}.%",)) > 0


def unfence(cluster, node):
    cluster.sql("SELECT system.unfence_node(%s)", (node,))
    cluster.await_healthy()
    assert cluster.sql("SELECT * FROM system.fences") == []


def bad_calls_change_nothing(_test, cluster):
    refused(cluster, "SELECT system.fence_node('nobody')", "22023", "no member")
    refused(cluster, "SELECT system.fence_node(NULL)", "22004")
    refused(cluster, "SELECT system.fence_node('node3', method => 'axe')", "22023", "network_isolation")
    refused(cluster, "SELECT system.fence_node('node3', repeat('x', 301))", "22001")
    refused(cluster, "SELECT system.fence_node('node3', method => 'power_management')", "55000", "no fence agent")
    refused(cluster, "SELECT system.unfence_node('node3')", "55000", "not fenced")
    refused(cluster, "SELECT system.confirm_fence('node3')", "55000", "not fenced")
    refused(cluster, "SET ROLE runner; SELECT system.fence_node('node3')", "42501")
    refused(cluster, "SET ROLE keeper; SELECT system.set_fence_agent('node3', 'true')", "42501")
    primary = cluster.await_primary()
    plan = cluster.value("SELECT system.fence_node(%s, dry_run => true)", (primary,))
    assert plan == f'would move the primary and isolate node "{primary}"', plan
    assert cluster.sql("SET ROLE runner; SELECT * FROM system.fences") == []


def a_fenced_standby_serves_nobody_and_gets_no_wal(_test, cluster):
    node, other = cluster.standbys()
    session = login(cluster, node)
    with login(cluster, node, "keeper").cursor() as cursor:
        cursor.execute("SELECT system.fence_node(%s, 'bad disk')", (node,))
        assert cursor.fetchall() == [(f'node "{node}" is isolated',)]
    assert ended(session)
    assert "It is fenced" in refusal(cluster, node)
    assert "It is fenced" in refusal(cluster, node, replication="database")
    await_fence(cluster, node, other, method="network_isolation", state="fenced", verified=True, fenced_by="keeper",
                reason="bad disk", verified_by=node)
    wait_for(lambda: cluster.health(other)[node][1] == "fenced", "its status is fenced")
    wait_for(lambda: not streams_to(cluster, node) and node not in cluster.value("SHOW synchronous_standby_names"),
             "it has left the commit quorum")
    cluster.sql("INSERT INTO t VALUES (1)")
    refused(cluster, f"SELECT system.failover('{node}')", "RX100")
    refused(cluster, f"SELECT system.fence_node('{other}')", "55000", "force => true")

    cluster.stop(node)
    cluster.start(node)
    wait_for(lambda: "It is fenced" in refusal(cluster, node), "it is fenced after its restart")
    assert cluster.sql("SELECT count(*) FROM t", node=node, user=cluster.account) == [(0,)]
    unfence(cluster, node)
    wait_for(lambda: not refusal(cluster, node), "it serves again")
    wait_for(lambda: cluster.value("SELECT count(*) FROM t", node=node) == 1, "it has caught up")


def a_node_that_does_not_answer_is_cut_off_and_learns_late(_test, cluster):
    node, other = cluster.standbys()
    session = login(cluster, node)
    primary = cluster.await_primary()
    since = cluster.log_size(primary)
    worker, = cluster.signal_processes(node, "pgquorum consensus", signal.SIGSTOP)  # its WAL receiver goes on
    try:
        wait_for(lambda: leader(cluster, other) != node, "another node leads")
        assert "does not answer" in cluster.value("SELECT system.fence_node(%s)", (node,), other)
        await_fence(cluster, node, other, state="fenced", verified=False)
        cluster.await_log(primary, f'node "{node}" is fenced', since)
        assert not ended(session)
    finally:
        os.kill(worker, signal.SIGCONT)
    await_fence(cluster, node, other, verified=True)
    assert ended(session)
    wait_for(lambda: not streams_to(cluster, node), "it gets no WAL")
    unfence(cluster, node)


def a_fenced_primary_fails_over_first(_test, cluster):
    def fence(primary):
        assert "is being fenced" in cluster.value("SELECT system.fence_node(%s)", (primary,), primary)
        cluster.await_primary(other_than=primary)

    def recover(old):
        new = cluster.await_primary()
        await_fence(cluster, old, new, state="fenced", verified=True)
        wait_for(lambda: leader(cluster, new) != old, "the fenced node does not lead Raft")
        assert cluster.value("SELECT system.fence_node(%s, dry_run => true)", (old,)).endswith("fenced already")
        cluster.sql("SELECT system.unfence_node(%s)", (old,))
    result = write_through(cluster, fence, before=20, after=20, recover=recover)
    assert result.new != result.old
    assert not result.problems, result.problems


def of_two_fences_at_once_the_harmful_one_is_refused(_test, cluster):
    standbys = cluster.standbys()
    sessions = [login(cluster, cluster.await_primary(), "keeper") for _ in standbys]

    def fence(session, node):
        try:
            session.cursor().execute("SELECT system.fence_node(%s)", (node,))
        except psycopg2.Error as error:
            return error.pgcode
        finally:
            session.close()
        return "fenced"
    with concurrent.futures.ThreadPoolExecutor() as pool:
        outcomes = list(pool.map(fence, sessions, standbys))
    assert sorted(outcomes) in (["40001", "fenced"], ["55000", "fenced"]), outcomes
    cluster.sql("INSERT INTO t VALUES (0)")
    unfence(cluster, standbys[outcomes.index("fenced")])


def who_insists_stops_the_writes_and_can_undo_it(_test, cluster):
    primary = cluster.await_primary()
    fenced, last = cluster.standbys()
    cluster.sql("SELECT system.fence_node(%s)", (fenced,))
    refused(cluster, f"SELECT system.fence_node('{primary}')", "55000", "would stop all writes", last)
    cluster.sql("SELECT system.fence_node(%s, force => true)", (primary,), last)
    assert cluster.primary() is None
    await_fence(cluster, primary, primary, verified=True)
    cluster.sql("SELECT system.unfence_node(%s)", (primary,), primary)
    cluster.await_primary()
    unfence(cluster, fenced)


main(bad_calls_change_nothing, a_fenced_standby_serves_nobody_and_gets_no_wal,
     a_node_that_does_not_answer_is_cut_off_and_learns_late, a_fenced_primary_fails_over_first,
     of_two_fences_at_once_the_harmful_one_is_refused, who_insists_stops_the_writes_and_can_undo_it, shared=three_nodes)
