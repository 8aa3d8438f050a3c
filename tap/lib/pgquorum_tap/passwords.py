"""A connection string that no superuser has given must log in with a password. The tests' servers trust every other role."""

PASSWORD = "made-up"


def ask_for_password(cluster, role):
    """At all nodes, over TCP."""
    for name, node in cluster.nodes.items():
        rules = node.data / "pg_hba.conf"
        rules.write_text(f"host all {role} all scram-sha-256\n" + rules.read_text())
        cluster.sql("SELECT pg_reload_conf()", node=name)
