#!/usr/bin/python3
"""pgquorum cluster upgrade. `make check` upgrades to the same major version, and `make check-versions` to each newer one."""
import copy
import json
import pathlib
import subprocess

from pgquorum_tap import main
from pgquorum_tap.cluster import bindir, major_version, pgquorum
from pgquorum_tap.machine import Machine, append, as_account
from pgquorum_tap.upgrade import newer_installation, using

NEW_BINDIR = pathlib.Path(newer_installation()["PGQUORUM_BINDIR"])
with using(newer_installation()):
    NEW_VERSION = major_version()
VERSION = "SELECT current_setting('server_version_num')::int / 10000"
IDENTITY = "SELECT system_identifier FROM pg_control_system()"
WRITABLE = "SELECT gate_open FROM system.write_gate"


def successor(node):
    new = copy.copy(node)
    new.data = new.config = node.home / "new"
    return new


def machine(test, name):
    node = Machine(test, name)
    test.on_end(lambda: as_account(NEW_BINDIR / "pg_ctl", "-D", successor(node).data, "stop", "-m", "immediate", check=False))
    return node


def upgrade(node, *words, check=True, programs=NEW_BINDIR):
    return pgquorum("cluster", "upgrade", "--data", node.data, "--new-data", successor(node).data, "--bindir", programs, *words,
                    check=check, timeout=400)


def roll_back(node, *words, check=True):
    return pgquorum("cluster", "upgrade", "--data", node.data, "--rollback", *words, check=check)


def refusal(done):
    assert done.returncode != 0, done.stdout
    return done.stderr


def configuration(node):
    return [line for line in pgquorum("config", "save", "--data", node.data).stdout.splitlines() if not line.startswith("--")]


def three_nodes(test):
    """An adopted primary and standby, each with a tablespace in a place of its own if the versions differ, and a witness."""
    first, second, witness = (machine(test, f"node{number}") for number in (1, 2, 3))
    first.initdb()
    append(first.data / "postgresql.conf", "include 'conf.d/tuning.conf'\n")
    append(first.data / "conf.d/tuning.conf", "work_mem = 5MB\n" + "vacuum_defer_cleanup_age = 0\n" * (major_version() == 15))
    first.pg_ctl("start")
    first.sql("CREATE ROLE app LOGIN", "CREATE DATABASE shop OWNER app")
    first.sql("SET ROLE app", "CREATE TABLE orders (id int PRIMARY KEY)", "INSERT INTO orders SELECT generate_series(1, 100)",
              database="shop")
    if NEW_VERSION != major_version():
        as_account("mkdir", first.home / "space")
        first.sql(f"CREATE TABLESPACE space LOCATION '{first.home}/space'", "ALTER TABLE orders SET TABLESPACE space",
                  database="shop")
    second.follow(first, "-T", f"{first.home}/space={second.home}/space").sql("ALTER SYSTEM SET work_mem = '7MB'")
    for node in (first, second):
        node.pg_ctl("stop")
    first.init()
    first.start()
    second.join(first, "--adopt")
    second.start(2)
    witness.join(first, "--witness")
    witness.start(3)
    return first, second, witness


def a_cluster_is_upgraded_and_rolled_back(test):
    first, second, witness = three_nodes(test)
    first.sql("ALTER SYSTEM SET pgquorum.max_failover_attempts = 9", "SELECT system.set_priority('node2', 42)",
              "SELECT system.set_parameter('random_page_cost', '1.5')", "SELECT system.set_node_tag('node2', 'rack', 'b')",
              "SELECT system.add_region('west', '{node1,node2}')")
    before, identity = configuration(first), first.sql(IDENTITY)
    secrets = ("backup/passphrase", "backup/second/passphrase")
    for secret in secrets:
        append(first.state / secret, secret)
    assert "Upgrade node1 first" in refusal(upgrade(second, check=False))

    answer = json.loads(upgrade(first, "--json", "--jobs", 2).stdout)
    assert second.sql(WRITABLE) == "f"
    first.await_value(WRITABLE, "t")
    first.sql("INSERT INTO orders VALUES (101)", database="shop")
    for node in (second, witness):
        upgrade(node, "--cluster-address", answer["cluster_address"], "--token", answer["token"])
    first.await_healthy(3)
    first.await_value("SELECT count(*) FROM system.node_tags, system.cluster_members m WHERE m.data_voter", 2)
    assert configuration(successor(first)) == before and first.sql(IDENTITY) != identity
    assert [node.sql(VERSION) for node in (first, second, witness)] == [str(NEW_VERSION)] * 3
    assert [node.sql("SHOW work_mem") for node in (first, second)] == ["5MB", "7MB"]
    first.await_value("SELECT nodes FROM system.regions WHERE region = 'west'", "{node1,node2}")
    second.await_value("SHOW random_page_cost", 1.5)
    assert (first.state / "pki/ca.crt").read_text() == (successor(second).state / "pki/ca.crt").read_text()
    assert tuple((successor(first).state / secret).read_text() for secret in secrets) == secrets

    first.await_value("SELECT count(*) FROM system.replication_stats WHERE synchronous", 1)
    first.await_value("SELECT count(*) FROM system.failover('node2', dry_run => true)", 1)
    second.sql("SELECT system.failover('node2')")
    second.await_value(WRITABLE, "t")
    assert second.admits("app") and second.sql("SELECT count(*) FROM orders", database="shop") == "101"

    assert "was retired" in refusal(pgquorum("node", "start", "--data", first.data, check=False))
    assert "only with --confirm-data-loss" in refusal(roll_back(second, check=False))
    assert "Roll back the other nodes first" in refusal(roll_back(first, "--confirm-data-loss", check=False))
    as_account(NEW_BINDIR / "pg_ctl", "-D", successor(witness).data, "stop")
    moved = successor(witness).data.rename(witness.home / "moved")
    assert "could both start" in refusal(roll_back(witness, "--confirm-data-loss", check=False))
    moved.rename(successor(witness).data)
    for node in (witness, second):
        roll_back(node, "--confirm-data-loss")
    witness.pg_ctl("stop")  # as if it were still starting
    with subprocess.Popen([bindir() / "pgquorum", "cluster", "upgrade", "--data", first.data, "--rollback",
                           "--confirm-data-loss"], stderr=subprocess.PIPE, stdout=subprocess.DEVNULL, text=True) as last:
        assert any("waiting for node3" in line for line in last.stderr)
        pgquorum("node", "start", "--data", witness.data)
        assert last.wait(180) == 0, last.stderr.read()
    first.await_healthy(3)
    first.await_value(WRITABLE, "t")
    assert first.sql(IDENTITY) == identity and first.sql("SELECT count(*) FROM orders", database="shop") == "100"
    first.await_value("SHOW pgquorum.automatic_failover", "on")
    assert "was retired" in refusal(pgquorum("node", "start", "--data", successor(second).data, check=False))


def failing_programs(node, failure='echo "no space left"'):
    """Their pg_upgrade passes its check, and fails afterwards."""
    programs = node.home / "bin"
    as_account("cp", "-rs", NEW_BINDIR, programs)
    (programs / "pg_upgrade").unlink()
    append(programs / "pg_upgrade", f'#!/bin/sh\ncase "$*" in *--check*) ;; *) {failure}; exit 1 ;; esac\n')
    (programs / "pg_upgrade").chmod(0o755)
    return programs


def a_refused_or_failed_upgrade_leaves_the_cluster(test):
    node = machine(test, "node1")
    node.init("--set", "archive_mode=on", "--set", "archive_command=true old")
    node.start()
    archive = ("--set", "archive_command=true new")
    started = node.sql("CREATE TABLE calls (target regproc)", "SELECT pg_postmaster_start_time()")
    assert "needs its own archive_command" in refusal(upgrade(node, check=False))
    assert "reg* data types" in refusal(upgrade(node, *archive, "--quiet", check=False))
    assert "calls" in next(node.state.glob("pg_upgrade_output.d/*/tables_using_reg.txt")).read_text()
    node.sql("ALTER TABLE calls ALTER target TYPE text")
    if major_version() < 17:
        node.sql("CREATE SUBSCRIPTION feed CONNECTION '' PUBLICATION p WITH (connect = false, slot_name = NONE)")
    checked = upgrade(node, *archive, "--check")
    assert "can be upgraded" in checked.stdout and ("positions: feed" in checked.stderr) == (major_version() < 17)
    assert node.sql("SELECT pg_postmaster_start_time()") == started and not [*node.home.glob("new*")]

    assert "no space left" in refusal(upgrade(node, *archive, programs=failing_programs(node), check=False))
    node.await_value(WRITABLE, "t")
    assert node.sql("SELECT setting FROM pg_config WHERE name = 'BINDIR'") == str(bindir()) and not [*node.home.glob("new*")]
    assert "has not been upgraded" in refusal(roll_back(node, check=False))

    upgrade(node, *archive, "--transfer", "link")
    node.await_value(WRITABLE, "t")
    assert node.sql("INSERT INTO calls VALUES ('x')", "SHOW archive_command") == "true new"
    assert "shares its files" in refusal(roll_back(node, "--confirm-data-loss", check=False))


def a_killed_upgrade_is_rolled_back_and_repeated(test):
    first, observer = machine(test, "node1"), machine(test, "node2")
    first.init()
    first.start()
    observer.join(first, "--observer")
    observer.start(2)
    first.sql("CREATE TABLE notes AS SELECT 7")
    killer = failing_programs(first, f'{NEW_BINDIR}/pg_upgrade --no-sync "$@"; kill -9 $PPID')
    assert upgrade(first, programs=killer, check=False).returncode == -9
    roll_back(first, "--confirm-data-loss")
    first.await_healthy(2)
    first.await_value("SHOW pgquorum.automatic_failover", "on")

    as_account("rm", "-r", successor(first).data, successor(first).state)
    answer = json.loads(upgrade(first, "--json").stdout)
    upgrade(observer, "--cluster-address", answer["cluster_address"], "--token", answer["token"])
    first.await_healthy(2)
    assert [observer.sql(query) for query in (VERSION, "TABLE notes")] == [str(NEW_VERSION), "7"]
    assert first.sql("SELECT count(*) FROM system.cluster_members WHERE raft_voter") == "1"


def the_way_back_from_linked_files_leads_through_a_standby(test):
    first, second, witness = three_nodes(test)
    first.await_value("SELECT count(*) FROM system.failover('node2', dry_run => true)", 1)
    first.await_value("SELECT count(*) FROM system.cluster_members WHERE data_voter", 2)
    answer = json.loads(upgrade(first, "--json", "--transfer", "link").stdout)
    upgrade(second, "--cluster-address", answer["cluster_address"], "--token", answer["token"])
    as_account(NEW_BINDIR / "pg_ctl", "-D", successor(first).data, "stop")
    roll_back(second, "--confirm-data-loss")
    second.await_value("SELECT count(*) FROM system.resume_failover()", 1)
    second.await_value("SELECT pg_is_in_recovery()", "f")
    second.await_value(WRITABLE, "t")
    assert second.sql(VERSION) == str(major_version()) and second.sql("SELECT count(*) FROM orders", database="shop") == "100"


def what_pg_upgrade_would_lose_is_refused(test):
    node = machine(test, "node1")
    as_account("mkdir", "-m", "700", node.home / "fusion", node.home / "fusion2")
    node.init("--set", "wal_level=logical", "--set", "track_commit_timestamp=on",
              "--set", "pgquorum.replication_databases=postgres", "--set", f"pgquorum.fusion_storage={node.home}/fusion")
    node.start()
    check = ("--check", "--set", f"pgquorum.fusion_storage={node.home}/fusion2")
    node.sql("CREATE TABLE t (id int) USING fusion")
    assert "fusion table public.t" in refusal(upgrade(node, *check, check=False))
    node.sql("ALTER TABLE t SET ACCESS METHOD heap")
    upgrade(node, *check)

    node.sql("SELECT system.create_replication_group('shop', 'last_writer_wins')")
    assert "multi-master site" in refusal(upgrade(node, *check, check=False))


def a_sharded_system_is_upgraded(test):
    coordinator, group = machine(test, "node1"), machine(test, "node1")
    for node in (coordinator, group):
        node.init("--set", "max_prepared_transactions=10", "--hba", "host all link 127.0.0.1/32 trust")
        node.start()
        node.sql("CREATE ROLE link LOGIN IN ROLE pgquorum_shard", "CREATE DATABASE shard")
        node.sql("CREATE EXTENSION pgquorum", database="shard")
    for name, node in (("near", coordinator), ("far", group)):
        coordinator.sql(f"SELECT system.add_shard_group('{name}', 'host=127.0.0.1 port={node.port} dbname=shard user=link')")
    coordinator.sql("CREATE TYPE mood AS ENUM ('good', 'bad')", "CREATE TABLE rates (id int PRIMARY KEY)",
                    "INSERT INTO rates VALUES (1)",
                    "CREATE TABLE orders (id serial PRIMARY KEY, gone int, rate int DEFAULT 1 REFERENCES rates, mood mood)",
                    "SELECT system.create_reference_table('rates')", "SELECT system.distribute_table('orders', 'id', 4)",
                    "CREATE INDEX ON orders (rate)", "ALTER TABLE orders DROP gone, ADD added int DEFAULT 7",
                    "INSERT INTO orders (mood) SELECT 'bad' FROM generate_series(1, 100)")
    assert "far; they come first" in upgrade(coordinator, "--check").stderr
    assert "not upgraded: far" in refusal(upgrade(coordinator, check=False))
    upgrade(group)
    coordinator.await_value("SELECT count(*) FROM system.shard_groups WHERE reason ~ '^the .*shard group'", 1)
    assert "adopt_shard_groups" not in upgrade(coordinator).stderr
    query = "SELECT count(*), sum(added), max(orders.id) FROM orders JOIN rates ON rates.id = rate WHERE mood = 'bad'"
    assert coordinator.sql("ALTER TABLE orders ADD later int", "INSERT INTO orders (mood) VALUES ('bad')", query) == "101|707|101"
    assert [node.sql(VERSION) for node in (coordinator, group)] == [str(NEW_VERSION)] * 2

    for node in (coordinator, group):
        roll_back(node, "--confirm-data-loss")
    coordinator.await_value(query, "100|700|100")


main(a_cluster_is_upgraded_and_rolled_back, a_refused_or_failed_upgrade_leaves_the_cluster,
     a_killed_upgrade_is_rolled_back_and_repeated, the_way_back_from_linked_files_leads_through_a_standby,
     what_pg_upgrade_would_lose_is_refused, a_sharded_system_is_upgraded)
