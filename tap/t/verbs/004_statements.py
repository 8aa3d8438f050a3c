#!/usr/bin/python3
"""system.execute() with the documented statements as they are spelled, the three roles, and the audit log."""
import psycopg2
from pgquorum_tap import main, wait_for

REBALANCE = ("ALTER SYSTEM REBALANCE DATA\n  FROM NODES ('node1', 'node2', 'node3')\n  TO NODE 'node4'\n"
             "  WITH STRATEGY = 'gradual';  -- or 'aggressive'")
# No channel is configured, so nothing is sent.
ALERTS = {"quorum_loss": ("cluster.has_quorum = false", "email:oncall@example.com"),
          "node_failure": ("node.status = 'failed'", "slack:#database-alerts"),
          "high_replication_lag": ("replication.lag_ms > 5000", "pagerduty:db_team"),
          "low_health": ("node.health_score < 70", "email:dba@example.com")}


def three_nodes(test):
    cluster = test.cluster()
    cluster.sql("""CREATE ROLE app LOGIN; CREATE ROLE watcher LOGIN IN ROLE pgquorum_monitor;
                   CREATE ROLE oncall LOGIN IN ROLE pgquorum_operator; CREATE ROLE dba LOGIN IN ROLE pgquorum_admin""")
    cluster.await_caught_up()
    return cluster


def ask(cluster, query, parameters=None, user="dba", node="node3"):
    connection = psycopg2.connect(cluster.node_url(node), user=user)
    connection.autocommit = True
    try:
        with connection.cursor() as cursor:
            cursor.execute(query, parameters)
            return cursor.fetchone()[0]
    finally:
        connection.close()


def execute(cluster, statement, **who):
    return ask(cluster, "SELECT system.execute(%s)", (statement,), **who)


def error_of(function, *arguments, **who):
    try:
        function(*arguments, **who)
    except psycopg2.Error as error:
        return error.diag
    raise AssertionError(f"not refused: {arguments}")


def errors_point_into_the_statement(_test, cluster):
    for statement, culprit in (("/* \u00e4\u00f6 */ ALTER SYSTEM FAILOVER AT 'node2'", "AT"), ("ALTER SYSTEM SET a b c", "b c"),
                               ("TRUNCATE t", "TRUNCATE"),
                               ("ALTER SYSTEM CREATE ALERT a WHEN /* \u00e4 */ node.sttus = 'failed'", "node.sttus")):
        error = error_of(execute, cluster, statement)
        assert (error.internal_query, error.internal_position) == (statement, str(statement.index(culprit) + 1)), statement
    assert error_of(execute, cluster, "(" * 10_000_000).sqlstate == "54000"
    assert error_of(execute, cluster, None).sqlstate == "22004"
    assert error_of(execute, cluster, "SET work_mem = '1MB'; DROP TABLE t").sqlstate == "0A000"
    odd = "x\\'); DROP TABLE t; --"
    assert odd in error_of(execute, cluster, "ALTER SYSTEM FAILOVER TO '%s'" % odd.replace("'", "''")).message_primary


def a_raw_statement_gets_a_hint(_test, cluster):
    for statement in ("ALTER SYSTEM FAILOVER TO 'node2';", REBALANCE, "SELECT '\u00e4\u00e4'; alter\nsystem fence node 'node3'"):
        error = error_of(ask, cluster, statement)
        assert error.sqlstate == "42601" and "system.execute" in error.message_hint, statement
    assert error_of(ask, cluster, "ALTER SYSTEM SET a b").message_hint is None


def each_role_has_its_rights(_test, cluster):
    ranks = ["app", "watcher", "oncall", "dba"]
    for lowest, query in (("watcher", "SELECT count(*) FROM system.audit_log"),
                          ("oncall", "SELECT system.execute($$ALTER SYSTEM FAILOVER WITH dry_run = true$$)"),
                          ("oncall", "SELECT system.execute($$ALTER SYSTEM DRAIN NODE node2 WITH dry_run = true$$)"),
                          ("dba", "SELECT system.execute($$ALTER SYSTEM FORCE FAILOVER WITH dry_run = true$$)"),
                          ("dba", "SELECT system.execute($$ALTER SYSTEM REMOVE NODE node2 WITH dry_run = true$$)"),
                          ("dba", "SELECT system.execute($$ALTER SYSTEM RESET failover_mode$$)")):
        assert error_of(ask, cluster, query, user=ranks[ranks.index(lowest) - 1]).sqlstate == "42501", query
        ask(cluster, query, user=lowest)
    assert error_of(execute, cluster, "ALTER SYSTEM SET work_mem = '1MB'").sqlstate == "42501"
    assert error_of(execute, cluster, "GRANT REPLICATION TO app;", node="node1").sqlstate == "42501"
    execute(cluster, "GRANT REPLICATION TO app;", node="node1", user=cluster.account)
    assert cluster.value("SELECT rolreplication FROM pg_roles WHERE rolname = 'app'")
    assert cluster.await_primary() == "node1" and cluster.value("SELECT count(*) FROM system.cluster_members") == 3


def changes_are_audited_on_every_node(_test, cluster):
    log = """SELECT user_name, client_address, node_id, object, old_value, new_value FROM system.audit_log
             WHERE changed_at > now() - interval '1 hour' ORDER BY id DESC NULLS LAST LIMIT 3"""
    execute(cluster, "ALTER SYSTEM SET switchover_timeout = 20000")
    execute(cluster, "alter system set switchover_timeout = 30000;")
    error_of(execute, cluster, "ALTER SYSTEM SET switchover_timeout = 1")
    execute(cluster, "ALTER NODE 'node3' SET PRIORITY 7", node="node2")
    execute(cluster, "ALTER SYSTEM FENCE NODE 'node3' WITH dry_run = true")
    for node in cluster.nodes:
        wait_for(lambda: cluster.sql(log, node=node)[0] == ("dba", "127.0.0.1", "node2", "node3", "priority 100", "priority 7"),
                 f"{node} has the last change")
        assert cluster.sql(log, node=node)[1] == ("dba", "127.0.0.1", "node3", "pgquorum.switchover_timeout", "20000", "30000")
    assert '"dba" at 127.0.0.1 asks for set_priority(node3)' in cluster.log_since("node2")


def alerts_are_created_as_documented(_test, cluster):
    for name, (condition, target) in ALERTS.items():
        execute(cluster, f"ALTER SYSTEM CREATE ALERT {name}\n  WHEN {condition}\n  NOTIFY '{target}';")
    rules = cluster.sql("SELECT name, condition, notify[1] FROM system.alert_rules", node="node3")
    assert {name: (condition, target) for name, condition, target in rules} == ALERTS
    for name in ALERTS:
        execute(cluster, f"ALTER SYSTEM DROP ALERT {name}")
    assert cluster.value("SELECT count(*) FROM system.alert_rules", node="node3") == 0


def a_planned_failover_as_documented(_test, cluster):
    execute(cluster, "ALTER SYSTEM PREPARE FOR FAILOVER TO 'node2';", user="oncall")
    assert execute(cluster, "ALTER SYSTEM FAILOVER TO 'node2';", user="oncall") == "node2"
    assert cluster.sql("SELECT action, user_name, old_value, new_value FROM system.audit_log WHERE object = 'primary'",
                       node="node3") == [("promote", None, "node1", "node2"), ("failover", "oncall", "node1", "node2")]
    cluster.await_healthy()
    execute(cluster, "ALTER SYSTEM FAILOVER TO 'node1';")
    cluster.await_healthy()


def an_emergency_failover_as_documented(_test, cluster):
    cluster.sql("CREATE TABLE kept AS SELECT 42 AS i")
    assert execute(cluster, "ALTER SYSTEM FORCE FAILOVER TO 'node2';") == "node2"
    cluster.await_healthy()
    stray = cluster.nodes["node1"].data / "base" / "stray"
    stray.touch()
    execute(cluster, "ALTER SYSTEM REINITIALIZE NODE 'node1';")
    cluster.await_healthy()
    assert cluster.value("TABLE kept", node="node1") == 42 and not stray.exists()


def nodes_are_fenced_and_added_as_documented(_test, cluster):
    execute(cluster, "ALTER SYSTEM FENCE NODE 'node3';", node="node2")
    assert cluster.value("SELECT status FROM system.cluster_health WHERE node_id = 'node3'") == "fenced"
    execute(cluster, "ALTER SYSTEM UNFENCE NODE 'node3';", node="node2")
    cluster.await_healthy()
    # A reservation: nobody connects to the address.
    said = execute(cluster, "ALTER SYSTEM ADD NODE 'node4'\n  AT 'node4.example.com:5432'\n  WITH ROLE = 'follower';")
    assert "pgquorum cluster join" in said and "node4.example.com:5432" in said, said


main(errors_point_into_the_statement, a_raw_statement_gets_a_hint,
     each_role_has_its_rights, changes_are_audited_on_every_node, alerts_are_created_as_documented,
     a_planned_failover_as_documented, an_emergency_failover_as_documented, nodes_are_fenced_and_added_as_documented,
     shared=three_nodes)
