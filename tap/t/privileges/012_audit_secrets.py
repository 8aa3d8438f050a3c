#!/usr/bin/python3
"""Neither the audit log, its copy in the server log nor the views of monitoring roles keep a secret."""
from pgquorum_tap import main, wait_for
from pgquorum_tap.sharding import AdminSession, Session

SECRET = "sesame"
CHANGES = (f"SELECT system.set_parameter('app.pin', '{SECRET}')",
           f"SELECT system.set_parameter('archive_command', 'true {SECRET}')",
           f"ALTER SYSTEM SET archive_cleanup_command = 'true {SECRET}'",
           f"ALTER SYSTEM SET fusion_fence_command = 'false {SECRET}'",
           "ALTER SYSTEM RESET fusion_fence_command",
           f"SELECT system.execute($$ALTER SYSTEM SET fusion_fence_command = 'false {SECRET}'$$)",
           "SELECT system.execute('ALTER SYSTEM RESET fusion_fence_command')",
           f"SELECT system.set_fence_agent('node1', '/bin/false', '{{login={SECRET}}}')",
           "SELECT system.drop_fence_agent('node1')",
           f"SELECT pgquorum_internal.audit('later_command', 'a', 'node=node1, dsn=x, name={SECRET}')",
           "SELECT system.set_parameter('work_mem', '7MB')")


def monitoring_roles_see_no_secret(test):
    cluster = test.cluster(nodes=1)
    cluster.sql("CREATE ROLE watcher LOGIN IN ROLE pgquorum_monitor; CREATE ROLE dba LOGIN IN ROLE pgquorum_admin")
    superuser, watcher = AdminSession(cluster), Session(cluster, user="watcher")
    for change in CHANGES:
        superuser(change)
    wait_for(lambda: watcher("SELECT 1 FROM system.audit_log WHERE arguments = 'name=work_mem, value=7MB'"), "a number is shown")
    assert watcher("SELECT arguments FROM system.audit_log WHERE action = 'later_command'") == [("node=node1, dsn=(hidden)",)]
    for view in ("audit_log", "cluster_parameters"):
        assert watcher(f"SELECT * FROM system.{view} v WHERE v::text ~ '{SECRET}'") == []
    values = "SELECT cluster_value FROM system.cluster_parameters WHERE name IN ('app.pin', 'work_mem') ORDER BY name"
    assert watcher(values) == [("********",), ("7MB",)] and Session(cluster, user="dba")(values) == [(SECRET,), ("7MB",)]
    requests = [line for line in cluster.log_since("node1").splitlines() if " asks for " in line]
    assert len(requests) >= len(CHANGES) and not [line for line in requests if SECRET in line]


main(monitoring_roles_see_no_secret)
