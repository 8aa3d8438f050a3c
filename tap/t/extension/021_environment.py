#!/usr/bin/python3
"""libpq's variables, which a shell has for its application, do not reach the connections that pgquorum composes."""
import os

from pgquorum_tap import main
from pgquorum_tap.backup import BackedUp
from pgquorum_tap.cluster import pgquorum
from pgquorum_tap.machine import Machine

ENVIRONMENT = os.environ | {"PGHOSTADDR": "no address", "PGTARGETSESSIONATTRS": "read-write", "PGCHANNELBINDING": "require",
                            "PGGSSENCMODE": "require", "PGTZ": "UTC+3"}


def started_from_that_shell(test):
    cluster = test.cluster(BackedUp, nodes=1)
    cluster.sql("CREATE TABLE notes AS SELECT 'kept' AS note")
    cluster.configure()
    cluster.stop("node1")
    pgquorum("sandbox", "start", "--dir", cluster.directory, "node1", env=ENVIRONMENT)
    cluster.await_healthy()
    return cluster


def a_backup_is_verified(_, cluster):
    label = cluster.backup()
    assert cluster.value("SELECT system.wait_job(system.verify_backup(%s))", (label,)) == label


def a_backup_is_queried(_, cluster):
    assert cluster.value("SELECT system.flashback_sql('SELECT note FROM notes', %s)", (f"backup:{cluster.backup()}",)) == "kept"


def another_site_is_asked_in_utc(_, cluster):
    site = f"{cluster.node_url('node1')}&hostaddr=127.0.0.1&channel_binding=disable&gssencmode=disable"
    assert cluster.value("SELECT pgquorum_internal.ask_site(%s, 'SHOW TimeZone')", (site,)) == "UTC"


def the_sandbox_finds_its_node(_, cluster):
    assert "primary" in pgquorum("sandbox", "status", "--dir", cluster.directory, env=ENVIRONMENT).stdout


def a_node_joins(test, cluster):
    first, machine = cluster.nodes["node1"], Machine(test, "node2")
    token = pgquorum("cluster", "token", "--data", first.data).stdout.strip()
    raft = cluster.value("SELECT current_setting('raft_port')")
    pgquorum("cluster", "join", "--token", token, "--cluster-address", f"127.0.0.1:{raft}", *machine.options(), env=ENVIRONMENT)
    assert (machine.data / "PG_VERSION").exists()


main(a_backup_is_verified, a_backup_is_queried, another_site_is_asked_in_utc, the_sandbox_finds_its_node, a_node_joins,
     shared=started_from_that_shell)
