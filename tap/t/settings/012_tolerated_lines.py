#!/usr/bin/python3
"""Lines of the configuration of which PostgreSQL only warns hinder no member."""
from pgquorum_tap import main
from pgquorum_tap.lone_member import TOLERATED
from pgquorum_tap.machine import Machine, append


def a_server_with_such_lines_is_adopted_and_joined(test):
    first, second = Machine(test).initdb(), Machine(test, "node2")
    append(first.data / "postgresql.conf", f"shared_preload_libraries = 'pg_stat_statements, auto_explain'\n{TOLERATED}")
    first.init()
    first.start()
    second.join(first)
    second.start(healthy=2)
    assert "track_planing" in (second.data / "postgresql.conf").read_text()


def members_reload_pledge_rewind_and_are_promoted(test):
    cluster = test.cluster(settings={"shared_preload_libraries": "pg_stat_statements,auto_explain,pgquorum"})
    cluster.await_healthy()
    for node in cluster.nodes.values():
        append(node.data / "postgresql.conf", TOLERATED)
    old = cluster.await_primary()
    cluster.write_without_standbys(old, "CREATE TABLE diverged ()")
    cluster.kill(old)
    cluster.await_primary(other_than=old)
    cluster.start(old)
    cluster.await_healthy()
    assert "rewinding" in cluster.log_since(old) and "new base backup" not in cluster.log_since(old)
    cluster.sql("SELECT system.failover(%s)", (old,), old)
    assert cluster.await_primary() == old
    cluster.await_healthy()


main(a_server_with_such_lines_is_adopted_and_joined, members_reload_pledge_rewind_and_are_promoted)
