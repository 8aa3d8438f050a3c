#!/usr/bin/python3
"""The configuration files say what is in force, and the commands that change them say what came of it."""
import json

from pgquorum_tap import main, wait_for
from pgquorum_tap.by_hand import ByHand
from pgquorum_tap.cluster import pgquorum
from pgquorum_tap.machine import Machine, append
from pgquorum_tap.operating import await_promotable, await_rows


def three_nodes(test):
    cluster = test.cluster(kind=ByHand, fresh=True, settings={"shared_buffers": "16MB"})
    for node in ("node2", "node3"):
        cluster.join(node)
    await_promotable(cluster)
    return cluster


def a_template_replaces_the_configuration(test):
    cluster = three_nodes(test)
    for node in cluster.nodes.values():
        (node.data / "postgresql.conf").write_bytes(
            f"# Gr\xfc\xdfe\nshared_preload_libraries = 'pgquorum'\nunix_socket_directories = '{node.data.parent}'\n"
            "shared_buffers = 16MB\nwork_mem = 7MB\n".encode("latin-1"))
        cluster.sql("SELECT pg_reload_conf()", node=node.id)
        await_rows(cluster, "SHOW work_mem", [("7MB",)], node.id)
        assert cluster.sql("SHOW config_file", node=node.id, user=cluster.account) == [(str(node.data / "postgresql.conf"),)]
    cluster.sql("CREATE TABLE orders AS SELECT 1 AS id")
    assert cluster.value("SHOW synchronous_standby_names").startswith("ANY 1")
    cluster.kill("node1")
    cluster.await_primary(other_than="node1")
    cluster.sql("INSERT INTO orders VALUES (2)")
    cluster.start("node1")
    await_promotable(cluster)
    assert (cluster.nodes["node1"].data / "postmaster.pid").read_text().splitlines()[3] == str(cluster.nodes["node1"].port)
    cluster.sql("SELECT system.failover('node1')", node="node1")
    await_promotable(cluster)
    assert cluster.value("SELECT sum(id) FROM orders", node="node1") == 3
    assert not cluster.sql("SELECT node_id, name FROM system.cluster_parameters WHERE pending_restart AND node_id = 'node1'")


def an_edit_takes_effect_or_is_named(test):
    node = Machine(test).initdb()
    file = node.data / "postgresql.conf"
    append(file, "shared_preload_libraries = 'auto_explain'\ninclude_dir 'conf.d'\n")
    append(node.data / "conf.d/own.conf", "")
    node.init()
    assert "has no effect" not in pgquorum("node", "start", "--data", node.data).stderr
    node.await_healthy(1)
    file.write_text(file.read_text().replace("#wal_level = replica", "wal_level = logical"))
    append(node.data / "conf.d/own.conf", "# More senders.\nmax_wal_senders = 30\n")
    named = f'{node.data}/conf.d/own.conf:2: "max_wal_senders" has no effect'
    node.sql("SELECT pg_reload_conf()")
    wait_for(lambda: named in (node.state / "server.log").read_text(), "the server log names the line")
    assert named in pgquorum("doctor", "--json", "--data", node.data, check=False).stdout.replace('\\"', '"')
    pgquorum("node", "stop", "--data", node.data)
    said = pgquorum("node", "start", "--data", node.data).stderr
    assert named in said and said.count("has no effect") == 1, said
    node.await_value("SHOW wal_level", "logical")


def a_rolling_restart_knows_that_the_nodes_can_start(test):
    cluster = three_nodes(test)
    started = "SELECT boot_id FROM system.cluster_members ORDER BY node_id"
    boots = cluster.sql(started)
    restart = ("cluster", "restart", "--data", cluster.nodes["node1"].data)
    cluster.sql("SELECT system.set_parameter('shared_buffers', '16MB')")
    for name, value, cause in (("shared_preload_libraries", "pgquorum, no_such_library", "no_such_library"),
                               ("shared_buffers", "'4096GB'", "cannot give")):
        cluster.sql(f"ALTER SYSTEM SET {name} = {value}", node="node3")
        refused = pgquorum(*restart, check=False)
        assert refused.returncode == 1 and "node3" in refused.stderr and cause in refused.stderr, refused
        cluster.sql(f"ALTER SYSTEM RESET {name}", node="node3")
    cluster.sql("ALTER SYSTEM SET huge_pages = on", node="node3")
    cluster.sql("ALTER SYSTEM SET shared_buffers = '4096GB'", node="node3")
    assert "huge pages" in pgquorum(*restart, check=False).stderr
    cluster.sql("ALTER SYSTEM RESET huge_pages", node="node3")
    assert cluster.sql(started) == boots
    cluster.sql("ALTER SYSTEM SET shared_buffers = '24MB'", node="node3")
    assert pgquorum(*restart, "--pending").stdout.startswith("1 restarted")
    assert cluster.value("SHOW shared_buffers", node="node3") == "24MB"


def config_set_says_where_the_value_is_in_force(test):
    cluster = three_nodes(test)
    data = ("--data", cluster.nodes["node1"].data)
    assert [row["setting"] for row in json.loads(pgquorum("config", "show", "work_mem", "--json", *data).stdout)] == ["4096"]
    cluster.sql("ALTER SYSTEM SET work_mem = '8MB'", node="node2")
    done = pgquorum("config", "set", "work_mem", "64MB", *data)
    assert "not in force on node2: overridden by postgresql.auto.conf" in done.stderr and done.stdout.count("65536") == 2, done
    shown = json.loads(pgquorum("config", "show", "work_mem", "--json", *data).stdout)
    assert [(row["node_id"], row["setting"]) for row in shown] == [("node1", "65536"), ("node2", "8192"), ("node3", "65536")]
    for node in ("node1", "node3"):
        cluster.sql("ALTER SYSTEM SET work_mem = '8MB'", node=node)
    for name, value in (("work_mem", "32MB"), ("shared_buffers", "4096GB")):
        failed = pgquorum("config", "set", name, value, *data, check=False)
        assert failed.returncode == 1 and "takes effect on no node" in failed.stderr, failed


main(a_template_replaces_the_configuration, an_edit_takes_effect_or_is_named, a_rolling_restart_knows_that_the_nodes_can_start,
     config_set_says_where_the_value_is_in_force)
