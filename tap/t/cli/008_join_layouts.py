#!/usr/bin/python3
"""Nodes of different layouts in one cluster: Debian's, volumes, a WAL directory. Each is fit to replace the primary."""
import os
import pathlib
import signal

from pgquorum_tap import main
from pgquorum_tap.cluster import bindir, pgquorum, run
from pgquorum_tap.machine import ROOT, Machine, append, as_account, enter_private_mounts


def use_debians_layout(node):
    node.config = pathlib.Path(f"/etc/postgresql/15/{node.name}")
    run("install", "-d", "-o", "postgres", node.config, node.config / "conf.d")
    append(node.config / "postgresql.conf",
           f"data_directory = '{node.data}'\nhba_file = '{node.config}/pg_hba.conf'\n"
           f"ident_file = '{node.config}/pg_ident.conf'\ncluster_name = '15/{node.name}'\ninclude_dir = 'conf.d'\n")
    append(node.config / "pg_hba.conf", "local all all peer\n")
    append(node.config / "pg_ident.conf", "")


def mount_volume(test, path):
    """As mkfs leaves it: root's, with lost+found."""
    path.mkdir(exist_ok=True)
    run("mount", "-t", "tmpfs", "-o", "mode=0755", "tmpfs", path)
    test.on_end(run, "umount", "--lazy", path)
    (path / "lost+found").mkdir(mode=0o700)


def a_debian_primary(test):
    if not ROOT:
        test.skip("needs root")
    node = Machine(test).initdb()
    for name in ("postgresql.conf", "pg_hba.conf", "pg_ident.conf"):
        (node.data / name).unlink()
    use_debians_layout(node)
    append(node.config / "conf.d/only_includes.conf", f"include '../../../../..{node.home}/tuning.conf'")
    append(node.home / "tuning.conf", "max_connections = 150\nshared_buffers = 16MB\nwork_mem = 5MB\n")
    with open(node.home / "tuning.conf", "ab") as file:
        file.write("# Größe\n".encode("latin-1"))
    append(node.config / "pg_hba.conf", "# ask @ops\nhost all @users 127.0.0.0/8 trust\n")
    append(node.config / "users", "app\n")
    node.init("--set", "listen_addresses=127.0.0.2")
    node.start()
    node.sql("CREATE ROLE app LOGIN", "CREATE ROLE reports LOGIN", "REVOKE CONNECT ON DATABASE postgres FROM PUBLIC",
             "GRANT CONNECT ON DATABASE postgres TO app, reports", "ALTER ROLE pgquorum_replicator SET statement_timeout = 1")
    return node


def the_extension_is_an_ordinary_one(_, primary):
    dump = as_account(bindir() / "pg_dump", "-h", primary.home, "-p", primary.port, "postgres").stdout
    assert "CREATE EXTENSION IF NOT EXISTS pgquorum" in dump, dump
    assert primary.sql("SELECT min(oid) >= 16384 FROM pg_roles WHERE rolname LIKE 'pgquorum%'") == "t"
    assert primary.sql("SELECT has_function_privilege('app', 'system.configuration_files()', 'EXECUTE')") == "f"


def an_interrupted_join_is_undone(test, primary):
    node = Machine(test, "node4")
    token = primary.token()
    # The base backup waits for a checkpoint.
    checkpointer = int(primary.sql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'"))
    os.kill(checkpointer, signal.SIGSTOP)
    try:
        running = node.spawn("cluster", "join", "--token", token, "--cluster-address", f"127.0.0.1:{primary.port + 1}")
        primary.await_value("SELECT count(*) FROM pg_stat_progress_basebackup", 1)
        running.terminate()
        said = running.communicate(timeout=60)[1]
    finally:
        os.kill(checkpointer, signal.SIGCONT)
    assert running.returncode == 1 and "interrupted" in said and "cluster remove node4" in said, said
    assert not any(node.home.iterdir()), list(node.home.iterdir())
    pgquorum("cluster", "remove", "node4", "--data", primary.data)


def a_node_on_volumes_gets_the_configuration(test, primary):
    node = Machine(test, "node2")
    mount_volume(test, node.data)
    mount_volume(test, node.data / "pg_wal")
    token = primary.token()
    for words, options, port in (("is a PostgreSQL port", (), primary.port), ("work_mem", ("--set", "work_mem=much"), None),
                                 ("--waldir cannot be used", ("--waldir", node.home / "wal"), None),
                                 ("not an authentication method", ("--hba", "local all all nobody"), None)):
        refused = node.join(primary, *options, token=token, port=port, check=False)
        assert refused.returncode == 2 and words in refused.stderr, refused.stderr
        left = sorted(str(path.relative_to(node.home)) for path in node.home.rglob("*"))
        assert left == ["data", "data/lost+found", "data/pg_wal", "data/pg_wal/lost+found"] and node.data.owner() == "root", left
    said = node.join(primary, "--set", "max_connections=50", "--set", "temp_buffers=9MB", "--hba",
                     "host all reports 127.0.0.1/32 trust", token=token).stderr
    assert "max_connections = 150 (was 50)" in said and "warning" not in said, said
    node.start(healthy=2)
    shown = node.sql("SHOW work_mem", "SHOW temp_buffers", "SHOW listen_addresses", "SHOW data_directory")
    assert shown.split() == ["5MB", "9MB", "127.0.0.1", str(node.data)], shown
    assert node.admits("app") and node.admits("reports") and not primary.admits("reports")
    primary.sql("SELECT system.remove_member('node2')")
    node.pg_ctl("stop", "-m", "immediate")


def a_debian_node_keeps_its_places(test, primary):
    node = Machine(test, "node3")
    use_debians_layout(node)
    mount_volume(test, node.home / "wal")
    node.join(primary, "--waldir", node.home / "wal")
    node.start(healthy=2)
    assert (node.data / "pg_wal").resolve() == node.home / "wal"
    assert (node.config / "pg_hba.conf.before-join").read_text() == "local all all peer\n"
    primary.await_value("SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'", 1)
    primary.await_healthy(2)
    pgquorum("cluster", "failover", "--to", "node3", "--data", primary.data)
    assert node.sql("SHOW cluster_name", "SHOW max_connections").split() == ["15/node3", "150"]
    assert node.admits("app")
    node.await_healthy(2)
    primary.pg_ctl("stop", "-m", "immediate")


def a_first_node_on_a_volume(test, _):
    node = Machine(test)
    run("chown", "root", node.home)
    mount_volume(test, node.data)
    run("chown", "postgres", node.data)

    def init(*more):
        return as_account(bindir() / "pgquorum", "node", "init", "--cluster", "prod", *node.options()[:-2], *more, check=False)
    assert "--state-directory" in init().stderr
    state = Machine(test).home / "state"
    (node.data / "lost+found/#12").touch()
    assert "lost+found" in init("--state-directory", state).stderr and not state.exists()
    (node.data / "lost+found/#12").unlink()
    done = init("--state-directory", state)
    assert done.returncode == 0 and (node.data / "pgquorum.member").exists(), done.stderr


enter_private_mounts()
main(the_extension_is_an_ordinary_one, an_interrupted_join_is_undone, a_node_on_volumes_gets_the_configuration,
     a_debian_node_keeps_its_places, a_first_node_on_a_volume, shared=a_debian_primary)
