#!/usr/bin/python3
"""A switchover that is asked of the old primary: it answers before its session ends; the command line finds the outcome."""
import json

from pgquorum_tap import main
from pgquorum_tap.cluster import NOT_YET, bindir, pgquorum, run
from pgquorum_tap.waiting import wait_for


def three_nodes(test):
    return test.cluster(settings={"wal_level": "logical"})


def the_primary_answers_before_it_stops(test, cluster):
    old = cluster.await_primary()
    target = cluster.standbys()[0]
    cluster.sql("CREATE ROLE operator LOGIN IN ROLE pgquorum_admin")
    asked = run(bindir() / "psql", "-XAt", cluster.node_url(old), "-c", "SET ROLE operator",
                "-c", f"SELECT system.failover('{target}')")
    assert asked.stdout.split() == ["SET", target], asked
    # On a busy machine psql may still be connected when the server stops.
    assert all("terminating connection" in line for line in asked.stderr.splitlines()), asked

    def outcome():
        return cluster.sql("SELECT kind, outcome, old_primary, new_primary FROM system.failover_history LIMIT 1", node=old)
    wait_for(lambda: outcome()[:1] == [("switchover", "succeeded", old, target)], "the history on the old primary", 60, NOT_YET)
    cluster.await_healthy()


def a_forced_failover_ends_the_session_with_a_word(test, cluster):
    old = cluster.await_primary()
    target = cluster.standbys()[0]
    # psql shows what the server said last; psycopg2 only that the connection is closed.
    asked = run(bindir() / "psql", cluster.node_url(old), "-c", f"SELECT system.force_failover('{target}')", check=False)
    assert asked.returncode != 0, "the session outlived its server"
    assert "its server restarts and becomes a standby" in asked.stderr, asked.stderr
    assert "system.failover_history" in asked.stderr, asked.stderr
    wait_for(lambda: cluster.await_primary() == target, "the target is the primary")
    cluster.await_healthy()


def a_logical_slot_that_stays_behind_is_named(test, cluster):
    old = cluster.await_primary()
    target = cluster.standbys()[0]
    cluster.sql("SELECT pg_create_logical_replication_slot('cdc', 'pgoutput')")
    done = pgquorum("cluster", "switchover", target, "--data", cluster.nodes[old].data, "-q")
    assert done.stdout.startswith(f"{target} is the primary"), done
    assert "slots do not follow to the new primary: cdc" in done.stderr, done
    cluster.await_healthy()
    # A rewind of the old primary's last WAL has removed the slot already.
    cluster.sql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = 'cdc'", node=old)


def the_command_line_tells_the_outcome(test, cluster):
    old = cluster.await_primary()
    target, other = cluster.standbys()
    # Asked of the old primary, whose session ends with it.
    done = pgquorum("cluster", "failover", "--to", target, "--data", cluster.nodes[old].data, "--json")
    said = json.loads(done.stdout)
    assert (said["new_primary"], said["old_primary"], said["kind"], said["outcome"]) == \
        (target, old, "switchover", "succeeded"), said
    assert cluster.await_primary() == target
    cluster.await_healthy()
    # Asked of a standby, in an emergency, and the cluster chooses.
    done = pgquorum("cluster", "failover", "--immediate", "--url", cluster.node_url(other))
    new = cluster.await_primary()
    assert new != target and done.stdout.startswith(f"{new} is the primary (before: {target}; forced failover"), done
    cluster.await_healthy()


def the_command_line_says_why_not(test, cluster):
    primary = cluster.await_primary()
    url = cluster.node_url(cluster.standbys()[0])
    for words, code, why in ((("--target", "nobody"), 2, 'no member "nobody"'), (("--to", primary), 1, "is the primary"),
                             (("--accept-loss",), 2, "--immediate")):
        done = pgquorum("cluster", "failover", "--url", url, *words, check=False)
        assert done.returncode == code and why in done.stderr and not done.stdout, (words, done)
    assert cluster.await_primary() == primary


main(the_primary_answers_before_it_stops, a_forced_failover_ends_the_session_with_a_word,
     a_logical_slot_that_stays_behind_is_named, the_command_line_tells_the_outcome, the_command_line_says_why_not,
     shared=three_nodes)
