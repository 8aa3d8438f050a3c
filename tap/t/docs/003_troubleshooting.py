#!/usr/bin/python3
"""What docs/monitor/troubleshooting.md describes: each strange thing is brought about, shows where the page says, and goes away
by what the page tells to do."""
import pathlib
import shutil
import signal

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import NOT_YET, run
from pgquorum_tap.isolation import missing_for_bridges
from pgquorum_tap.runbook import Runbook

DEPLOY = pathlib.Path(__file__).resolve().parents[3] / "deploy" / "systemd"


def three_nodes(test):
    network = None if missing_for_bridges() else test.network(3)
    cluster = test.cluster(network=network)
    cluster.sql("CREATE TABLE seen (id int)")
    return cluster, network


def lag(cluster, node):
    """(received but not replayed, written but not received), in bytes, as the primary shows them."""
    return cluster.sql("SELECT pg_wal_lsn_diff(flush_lsn, replay_lsn), pg_wal_lsn_diff(pg_current_wal_lsn(), flush_lsn) "
                       "FROM system.replication_stats WHERE node_id = %s", (node,))[0]


def replay_is_behind(test, made):
    """Long queries there, or a pause: the standby has everything and shows old data."""
    cluster, _ = made
    standby = cluster.standbys()[0]
    cluster.await_caught_up()
    cluster.sql("SELECT pg_wal_replay_pause()", node=standby)
    wait_for(lambda: cluster.value("SELECT pg_get_wal_replay_pause_state()", node=standby) == "paused", "replay pauses")
    cluster.sql("INSERT INTO seen SELECT generate_series(1, 1000)")
    wait_for(lambda: lag(cluster, standby)[0] > 0 and lag(cluster, standby)[1] == 0, "the lag is between flush and replay")
    assert cluster.value("SELECT count(*) FROM seen", node=standby) == 0
    wait_for(lambda: cluster.health(cluster.await_primary())[standby][1] == "degraded", "it is more than two seconds behind")
    cluster.sql("SELECT pg_wal_replay_resume()", node=standby)
    cluster.await_healthy()
    assert cluster.value("SELECT count(*) FROM seen", node=standby) == 1000


def a_standby_takes_nothing(test, made):
    """Connected and stuck, as with a dead disk: it stops counting for commits, which go on, and counts again."""
    cluster, _ = made
    standby = cluster.standbys()[0]

    def counts():
        return cluster.value("SELECT synchronous FROM system.replication_stats WHERE node_id = %s", (standby,))
    wait_for(counts, "it counts", 30)
    cluster.signal_processes(standby, "walreceiver", signal.SIGSTOP)
    try:
        def left_out():
            cluster.sql("INSERT INTO seen VALUES (0)")
            return lag(cluster, standby)[1] > 0 and not counts()
        wait_for(left_out, "the lag is before flush, and it counts no more")
    finally:
        cluster.signal_processes(standby, "walreceiver", signal.SIGCONT)
    wait_for(counts, "it counts again")
    cluster.await_healthy()


def failover_does_not_happen(test, made):
    cluster, _ = made
    cluster.sql("SELECT system.pause_failover()")
    old = cluster.await_primary()
    others = cluster.standbys()
    cluster.kill(old)

    def why():
        return [cluster.value("SELECT coordinator_state FROM system.node_status", node=node) or "" for node in others]
    wait_for(lambda: any("automatic failover is switched off" in state for state in why()), "the leader says why", 60, NOT_YET)
    for node in others:
        assert cluster.value("SELECT failover_paused FROM system.node_status", node=node)
        assert cluster.value("SELECT pg_is_in_recovery()", node=node)
    cluster.sql("SELECT system.resume_failover()", node=others[0])
    assert cluster.await_primary() in others
    cluster.start(old)
    cluster.await_healthy()


def two_primaries_are_suspected(test, made):
    """One was cut off from the others, not from its clients. The higher epoch is the primary; the other acknowledges
    nothing, and comes back by itself."""
    cluster, network = made
    if network is None:
        test.skip(missing_for_bridges())
    # It would soon stop by itself.
    cluster.sql("ALTER SYSTEM SET pgquorum.demote_timeout = '10min'")
    name = ("pgquorum.demote_timeout",)
    for node in cluster.nodes:
        wait_for(lambda n=node: cluster.value("SELECT value FROM system.cluster_settings WHERE name = %s", name, n) == "600000",
                 f"{node} knows")
    old = cluster.await_primary()
    network.isolate(old)
    gate = "SELECT epoch, lease_remaining_ms > 0 FROM system.write_gate"
    new = cluster.await_primary(other_than=old)
    assert not cluster.value("SELECT pg_is_in_recovery()", node=old), "two nodes that look like primaries"
    # The others may be quicker than the end of its lease: until then it starts commits, and waits for acknowledgements in vain.
    wait_for(lambda: not cluster.sql(gate, node=old)[0][1], "the old lease ends", 10)
    (epoch, lease), (old_epoch, old_lease) = cluster.sql(gate, node=new)[0], cluster.sql(gate, node=old)[0]
    assert epoch > old_epoch and lease and not old_lease, (epoch, lease, old_epoch, old_lease)
    try:
        cluster.sql("INSERT INTO seen VALUES (-1)", node=old)
    except psycopg2.Error as error:
        assert error.pgcode == "25006", error
    else:
        raise AssertionError("both acknowledged")
    network.heal_all()
    cluster.sql("ALTER SYSTEM RESET pgquorum.demote_timeout", node=new)
    cluster.await_healthy()
    assert cluster.value("SELECT count(*) FROM seen WHERE id = -1", node=old) == 0


def the_recipes_run_as_written(test, made):
    cluster, _ = made
    primary = cluster.await_primary()
    with Runbook("monitor/troubleshooting.md", cluster) as book:
        shown = book.run("The Raft leader changes often", primary)
        assert "latency_ms" in shown and len(shown.partition("health_score")[2].splitlines()) == 2, shown
        book.run("The Raft leader changes often", primary)
        wait_for(lambda: cluster.value("SELECT election_timeout_ms FROM system.raft_status") == 10000, "the timeout applies")
        assert book.run("Replication lag is high or growing", primary).count("streaming") == 2
        book.run("Replication lag is high or growing", primary)
        wait_for(lambda: cluster.value("SHOW wal_compression") != "off", "the WAL is compressed")
        assert "used_percent" in book.run("Memory keeps growing", primary)
        assert book.look("Two nodes look like primaries", primary).count("primary") == 2
    for name in ("election_timeout_ms", "wal_sender_buffer_size"):
        cluster.sql(f"ALTER SYSTEM RESET {name}")
    cluster.await_healthy()


def health_routing_and_metrics_are_checked(test, made):
    cluster, _ = made
    primary = cluster.await_primary()
    http = {name: f"{node.host}:{node.http_port}" for name, node in cluster.nodes.items()}
    words = {f"10.0.0.{number}:8080": address for number, address in enumerate(http.values(), 11)}
    words |= {"10.0.0.10": cluster.nodes[primary].host, "6432": cluster.nodes[primary].port}
    with Runbook("runbooks/check-health.md", cluster, replace=words) as book:
        assert "Leader" in book.run("A routine look", primary)
        answers = book.run("Clients reach the wrong node", primary).splitlines()
        assert [line for line in answers if line.endswith("primary 200")] == [f"{http[primary]} primary 200"], answers
        assert sum(line.endswith("replica 200") for line in answers) == 2, answers
        assert book.run("A connection pool misbehaves", primary).splitlines()[1].split() == [primary, "primary"]
        assert "breaker" in book.run("Metrics are missing", primary)


def service_files_are_valid(test, _):
    """As the service manager reads them: the unit of one node, and Debian's own unit with the drop-in."""
    if shutil.which("systemd-analyze") is None:
        test.skip("there is no systemd-analyze")
    units = test.directory()
    shutil.copy(DEPLOY / "pgquorum-node@.service", units / "pgquorum-node@srv-node1.service")
    shutil.copytree(DEPLOY / "postgresql@.service.d", units / "postgresql@15-main.service.d")
    shutil.copy("/lib/systemd/system/postgresql@.service", units / "postgresql@15-main.service")
    for unit in units.glob("*.service"):
        done = run("systemd-analyze", "verify", unit, check=False)
        ours = [line for line in done.stderr.splitlines() if "pgquorum" in line or "postgresql@" in line]
        assert not ours, ours


main(replay_is_behind, a_standby_takes_nothing, failover_does_not_happen, two_primaries_are_suspected,
     health_routing_and_metrics_are_checked, the_recipes_run_as_written, service_files_are_valid, shared=three_nodes)
