#!/usr/bin/python3
"""PostgreSQL's parameters for the whole cluster, and the five that a standby needs at least as high as its primary."""
import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import NOT_YET, pgquorum


def three_nodes(test):
    cluster = test.cluster()
    cluster.sql("CREATE ROLE operator LOGIN IN ROLE pgquorum_admin")
    cluster.await_caught_up()
    return cluster


def set_parameter(cluster, name, value, role="operator", node=None):
    """The SQLSTATE of the error, or None."""
    try:
        cluster.sql(f"SET ROLE {role}; SELECT system.set_parameter(%s, %s)", (name, value), node)
    except psycopg2.Error as error:
        return error.pgcode or str(error)
    return None


def reported(cluster, name, columns="setting, pending_restart"):
    return cluster.sql(f"SET ROLE operator; SELECT {columns} FROM system.cluster_parameters WHERE name = %s ORDER BY node_id",
                       (name,))


def await_shown(cluster, name, value, nodes=None):
    for node in nodes or cluster.nodes:
        wait_for(lambda n=node: cluster.value(f"SHOW {name}", node=n) == value, f"{node} has {name} = {value}", 30, NOT_YET)


def restart(cluster, *words):
    return pgquorum("cluster", "restart", "--data", cluster.nodes["node1"].data, *words)


def values_reach_every_node(test, cluster):
    standby, away = cluster.standbys()
    cluster.stop(away)
    assert set_parameter(cluster, "Work_Mem", "7MB", node=standby) is None
    text = "it's \\ # %m "
    assert set_parameter(cluster, "log_line_prefix", text, "NONE") is None
    cluster.start(away)
    await_shown(cluster, "work_mem", "7MB")
    await_shown(cluster, "log_line_prefix", text)
    cluster.sql("SELECT system.reset_parameter('log_line_prefix')")
    cluster.await_healthy()
    assert set_parameter(cluster, "work_mem", "8MB") is None
    assert reported(cluster, "work_mem", "cluster_value, setting, unit, pending_restart") == [("8MB", "8192", "kB", False)] * 3
    cluster.sql("ALTER SYSTEM SET work_mem = '9MB'", node=standby)
    cluster.sql("SELECT pg_reload_conf()", node=standby)
    wait_for(lambda: ("9216", "overridden by postgresql.auto.conf") in reported(cluster, "work_mem", "setting, problem"),
             "the node's own value shows")
    cluster.sql("ALTER SYSTEM RESET work_mem", node=standby)
    cluster.sql("SET ROLE operator; SELECT system.reset_parameter('work_mem')")
    await_shown(cluster, "work_mem", "4MB")
    assert reported(cluster, "work_mem") == []


def bad_input_changes_nothing(test, cluster):
    for name, value, state in (
            ("work_mem", "much", "22023"), ("no_such_thing", "1", "42704"), ("three.part.name", "1", "42602"),
            ("app.a$", "1", "42602"), ("pg_stat_statements.typo", "1", "42602"), ("ha.failover_mode", "manual", "42704"),
            ("ha.auto_failover", "off", "55P02"), ("app.text", "a\nport = 1", "22023"),
            ("work_mem", None, "22004"), (None, "1", "22004"), ("block_size", "1", "55P02"), ("PORT", "1", "55000"),
            ("fsync", "off", "55000"), ("shared_preload_libraries", "x", "55000"), ("pgquorum.tls", "off", "55000"),
            ("wal_level", "minimal", "22023"), ("max_wal_senders", "0", "22023"), ("max_wal_size", "16MB", "22023"),
            ("application_name", "a\nport = 1", "22023")):
        assert set_parameter(cluster, name, value, "NONE") == state, (name, value)
    for name, value in (("archive_command", "true"), ("search_path", "public"), ("lo_compat_privileges", "on"),
                        ("app.tenant", "1")):
        assert set_parameter(cluster, name, value) == "42501", name
    assert set_parameter(cluster, "work_mem", "1MB", "pgquorum_monitor") == "42501"
    assert cluster.sql("SELECT name FROM system.cluster_parameters WHERE cluster_value IS NOT NULL") == []
    cluster.sql("GRANT ALTER SYSTEM ON PARAMETER archive_command TO operator")
    assert set_parameter(cluster, "archive_command", "") is None


def custom_parameters_reach_every_node(test, cluster):
    cluster.sql("GRANT ALTER SYSTEM ON PARAMETER app.tenant TO operator")
    assert set_parameter(cluster, "App.Tenant", "it's 7") is None
    standby = cluster.standbys()[0]
    cluster.stop(standby)
    cluster.start(standby)
    for node in cluster.nodes:
        wait_for(lambda n=node: cluster.value("SELECT current_setting('app.tenant', true)", node=n) == "it's 7",
                 f"{node} has it", 30, NOT_YET)
    cluster.await_healthy()
    wait_for(lambda: reported(cluster, "app.tenant", "setting, problem") == [("it's 7", None)] * 3, "all report it")
    cluster.sql("SET ROLE operator; SELECT system.reset_parameter('app.tenant')")
    wait_for(lambda: not cluster.value("SELECT current_setting('app.tenant', true)"), "it is gone")


def earlier_libraries_see_what_changes_the_cluster(test, cluster):
    """pg_stat_statements stands for pgaudit: it is loaded first, and has a utility hook."""
    cluster.sql("CREATE EXTENSION pg_stat_statements", user="postgres")
    cluster.await_caught_up()
    for node in (cluster.await_primary(), cluster.standbys()[0]):
        own_file = cluster.nodes[node].data / "postgresql.auto.conf"
        before = own_file.stat().st_mtime_ns
        for statement in ("SET rewind_attempts = 4", "RESET rewind_attempts", "SET synchronous_standby_names = '*'"):
            cluster.sql(f"ALTER SYSTEM {statement}", node=node, user="operator")
            seen = "SELECT sum(calls) FROM pg_stat_statements WHERE query ^@ %s AND userid = 'operator'::regrole"
            assert cluster.value(seen, ("ALTER SYSTEM " + statement.split("=")[0],), node) == 1, statement
        assert own_file.stat().st_mtime_ns == before


def limits_are_lowered_and_raised_by_a_rolling_restart(test, cluster):
    assert set_parameter(cluster, "max_connections", "50") is None
    assert set_parameter(cluster, "max_prepared_transactions", "5") is None
    assert reported(cluster, "max_connections") == [("100", True)] * 3
    restart(cluster, "--pending", "--user", "operator")
    assert reported(cluster, "max_connections") == [("50", False)] * 3
    assert reported(cluster, "max_prepared_transactions") == [("5", False)] * 3


def a_value_that_stops_the_start_is_taken_back(test, cluster):
    standby = cluster.standbys()[0]
    before = cluster.value("SHOW shared_buffers", node=standby)
    # No machine has that many huge pages.
    for name, value in (("huge_pages", "on"), ("shared_buffers", "7TB")):
        assert set_parameter(cluster, name, value) is None
    since = cluster.log_size(standby)
    cluster.sql("SELECT system.restart_node(%s)", (standby,))
    assert "parameters of the last successful start" in cluster.log_since(standby, since)
    await_shown(cluster, "shared_buffers", before, [standby])
    await_shown(cluster, "max_connections", cluster.value("SHOW max_connections"), [standby])
    cluster.sql("SELECT system.reset_parameter('huge_pages'), system.reset_parameter('shared_buffers')")
    cluster.await_healthy()
    wait_for(lambda: not cluster.value("SELECT bool_or(pending_restart) FROM system.cluster_health"), "no restart is pending")


def standbys_adopt_the_limits_of_a_new_primary(test, cluster):
    """The primary dies while at least one standby has paused for lack of them."""
    raised = cluster.standbys()[0]
    cluster.sql("ALTER SYSTEM SET max_locks_per_transaction = 80", node=raised)
    restart(cluster, raised)
    wait_for(lambda: cluster.value("SELECT promotable FROM system.promotability WHERE node_id = %s", (raised,)),
             "it is promotable")
    cluster.sql("SELECT system.failover(%s)", (raised,), raised)
    cluster.sql("CREATE TABLE kept AS SELECT 1 AS i")
    cluster.kill(raised)
    cluster.await_primary(other_than=raised)
    assert cluster.sql("TABLE kept") == [(1,)]
    cluster.start(raised)
    cluster.await_healthy()
    await_shown(cluster, "max_locks_per_transaction", "80")


def a_single_node_lowers_what_it_can(test, _):
    cluster = test.cluster(nodes=1, settings={"max_prepared_transactions": "2"})

    def stop_and_start():
        cluster.stop("node1")
        cluster.start("node1")
        cluster.await_primary()
    cluster.sql("BEGIN; CREATE TABLE t (); PREPARE TRANSACTION 'open'")
    cluster.sql("SELECT system.set_parameter('max_prepared_transactions', '0')")
    stop_and_start()
    assert cluster.value("SHOW max_prepared_transactions") == "2"
    cluster.sql("COMMIT PREPARED 'open'")
    stop_and_start()
    assert cluster.value("SHOW max_prepared_transactions") == "0"


main(values_reach_every_node, bad_input_changes_nothing, custom_parameters_reach_every_node,
     earlier_libraries_see_what_changes_the_cluster, limits_are_lowered_and_raised_by_a_rolling_restart,
     a_value_that_stops_the_start_is_taken_back, standbys_adopt_the_limits_of_a_new_primary, a_single_node_lowers_what_it_can,
     shared=three_nodes)
