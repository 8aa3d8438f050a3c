#!/usr/bin/python3
"""The connections that pgquorum composes work whatever libpq's variables, a backup's defaults and a name's addresses are."""
import contextlib
import os
import socket

from pgquorum_tap import main
from pgquorum_tap.backup import BackedUp
from pgquorum_tap.cluster import major_version, pgquorum, run
from pgquorum_tap.machine import ROOT, Machine, append, enter_private_mounts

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


def the_timeouts_in_a_backup_do_not_apply(_, cluster):
    with contextlib.closing(cluster.admin()) as session, session.cursor() as cursor:
        for name in ("statement_timeout", "transaction_timeout") if major_version() >= 17 else ("statement_timeout",):
            cursor.execute(f"ALTER DATABASE postgres SET {name} = 1")
        cursor.execute("SELECT system.wait_job(system.backup('incremental'))")
        label = cursor.fetchone()[0]
        cursor.execute("ALTER DATABASE postgres RESET statement_timeout")
        if major_version() >= 17:
            cursor.execute("ALTER DATABASE postgres RESET transaction_timeout")
    slow = "SELECT note FROM notes, pg_sleep(0.05)"
    assert cluster.value("SELECT system.flashback_sql(%s, %s)", (slow, f"backup:{label}")) == "kept"
    assert cluster.value("SELECT system.wait_job(system.verify_backup(%s))", (label,)) == label


def another_site_is_asked_in_utc(_, cluster):
    site = f"{cluster.node_url('node1')}&hostaddr=127.0.0.1&channel_binding=disable&gssencmode=disable"
    assert cluster.value("SELECT pgquorum_internal.ask_site(%s, 'SHOW TimeZone')", (site,)) == "UTC"


def the_sandbox_finds_its_node(_, cluster):
    assert "primary" in pgquorum("sandbox", "status", "--dir", cluster.directory, env=ENVIRONMENT).stdout


def a_command_finds_the_server_of_its_directory(_, cluster):
    assert "primary" in pgquorum("cluster", "status", "--data", cluster.nodes["node1"].data, env=ENVIRONMENT).stdout


def a_node_joins(test, cluster):
    first, machine = cluster.nodes["node1"], Machine(test, "node2")
    token = pgquorum("cluster", "token", "--data", first.data).stdout.strip()
    raft = cluster.value("SELECT current_setting('raft_port')")
    pgquorum("cluster", "join", "--token", token, "--cluster-address", f"127.0.0.1:{raft}", *machine.options(), env=ENVIRONMENT)
    assert (machine.data / "PG_VERSION").exists()


def a_node_joins_a_primary_that_has_a_host_name(test, _):
    first, second = Machine(test), Machine(test, "node2")
    options = [f"localhost:{first.port}" if word == f"127.0.0.1:{first.port}" else word for word in first.options()]
    pgquorum("node", "init", "--cluster", "prod", *options)
    first.start()
    pgquorum("cluster", "join", "--token", first.token(), "--cluster-address", f"127.0.0.1:{first.port + 1}", *second.options(),
             env=ENVIRONMENT)
    assert (second.data / "PG_VERSION").exists()


def a_silent_address_of_a_name_is_skipped(test, cluster):
    if not ROOT:
        test.skip("it needs root for a hosts file of its own")
    hosts = test.directory() / "hosts"
    hosts.write_text("127.0.0.1 localhost\n127.0.0.2 twofold.test\n127.0.0.3 twofold.test\n")
    hosts.chmod(0o644)
    run("mount", "--bind", hosts, "/etc/hosts")
    test.on_end(run, "umount", "/etc/hosts")
    silent, serving = (found[4][0] for found in socket.getaddrinfo("twofold.test", None, type=socket.SOCK_STREAM))
    other = Machine(test).initdb()
    append(other.data / "postgresql.conf", f"listen_addresses = '{serving}'\n")
    other.pg_ctl("start")
    place = (f"host=twofold.test hostaddr='' port={other.port} user={cluster.account} dbname=postgres connect_timeout=2 "
             "target_session_attrs=any channel_binding=disable gssencmode=disable")
    with socket.create_server((silent, other.port)):
        assert cluster.value("SELECT pgquorum_internal.member_fetch(%s, 'SHOW listen_addresses')", (place,)) == serving


enter_private_mounts()
main(a_backup_is_verified, a_backup_is_queried, the_timeouts_in_a_backup_do_not_apply, another_site_is_asked_in_utc,
     the_sandbox_finds_its_node, a_command_finds_the_server_of_its_directory, a_silent_address_of_a_name_is_skipped, a_node_joins,
     a_node_joins_a_primary_that_has_a_host_name, shared=started_from_that_shell)
