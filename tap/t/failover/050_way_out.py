#!/usr/bin/python3
"""Without a primary, `cluster status` prints a way out. It works, and loses no commit."""
import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import NOT_YET
from pgquorum_tap.fencing import configure
from pgquorum_tap.operating import await_promotable, await_rows
from pgquorum_tap.way_out import START, follow_way_out, printed_way


def three_nodes(test):
    cluster = test.cluster()
    cluster.sql("CREATE TABLE kept (note text)")
    return cluster


def lose_primary(cluster, note):
    """After one more commit. Returns the old primary and the others."""
    old, others = cluster.await_primary(), cluster.standbys()
    cluster.sql("INSERT INTO kept VALUES (%s)", (note,))
    cluster.kill(old)
    return old, others


def recover(cluster, note, *down):
    cluster.await_primary()
    wait_for(lambda: cluster.sql("SELECT note FROM kept WHERE note = %s", (note,)), "the commit is there", errors=NOT_YET)
    for node in down:
        cluster.start(node)
    await_promotable(cluster)


def paused_and_no_standby_may_be_promoted(_, cluster):
    await_promotable(cluster)
    wait_for(lambda: printed_way(cluster, "node1") == [], "a cluster with a primary needs no way out")
    cluster.sql("SELECT system.pause_failover()")
    for node in cluster.standbys():
        cluster.sql("SELECT system.set_node_tag(%s, 'nofailover', 'true')", (node,))
    old, others = lose_primary(cluster, "paused")
    follow_way_out(cluster, others[0], "pgquorum cluster resume", r"pgquorum node untag node\d nofailover")
    cluster.await_primary(other_than=old)
    cluster.sql("SELECT system.set_node_tag(node_id, tag, 'false') FROM system.node_tags WHERE tag = 'nofailover'")
    recover(cluster, "paused", old)


def the_limit_of_attempts(_, cluster):
    count = "SELECT count(*) FROM system.failover_history WHERE kind = 'failover'"
    if not cluster.value(count):
        recover(cluster, "first", lose_primary(cluster, "first")[0])
    epoch = cluster.value("SELECT max(epoch) FROM system.failover_history")
    configure(cluster, max_failover_attempts=1)
    old, others = lose_primary(cluster, "attempts")
    follow_way_out(cluster, others[1], "pgquorum cluster reset-attempts")
    await_rows(cluster, f"SELECT max(epoch) > {epoch} FROM system.failover_history", [(True,)], others[1])
    # A busy machine may need a second attempt.
    wait_for(lambda: not cluster.sql("ALTER SYSTEM RESET pgquorum.max_failover_attempts", node=others[1]), "the limit is lifted",
             errors=(psycopg2.Error,))
    recover(cluster, "attempts", old)


def no_majority(_, cluster):
    """After a power failure, only the primary has started again."""
    primary, others = cluster.await_primary(), cluster.standbys()
    cluster.sql("INSERT INTO kept VALUES ('majority')")
    for node in (*others, primary):
        cluster.kill(node)
    cluster.start(primary)
    steps = follow_way_out(cluster, primary, START, START)
    assert all("does not answer" in problem for problem, _ in steps), steps
    recover(cluster, "majority")


def in_asynchronous_mode_only_the_old_primary_has_every_commit(_, cluster):
    """To resume failover would lose the last one, so that is not printed."""
    cluster.sql("SELECT system.pause_failover()")
    configure(cluster, replication_mode="async")
    old, others = cluster.await_primary(), cluster.standbys()
    wait_for(lambda: cluster.value("SHOW synchronous_standby_names", node=old) == "", "commits wait for nobody")
    cluster.freeze_walsenders(old)
    lose_primary(cluster, "asynchronous")
    ((problem, _),) = follow_way_out(cluster, others[0], START)
    assert problem.startswith(old), problem
    recover(cluster, "asynchronous")


main(paused_and_no_standby_may_be_promoted, the_limit_of_attempts, no_majority,
     in_asynchronous_mode_only_the_old_primary_has_every_commit, shared=three_nodes)
