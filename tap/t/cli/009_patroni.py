#!/usr/bin/python3
"""The migration from Patroni of docs/adoption.md, with Debian's Patroni and its built-in Raft on the loopback interface."""
import json
import os
import shutil
import subprocess

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import bindir, pgquorum
from pgquorum_tap.machine import ACCOUNT, AS_ACCOUNT, Machine, append, as_account
from pgquorum_tap.ports import free_ports


def start_patroni(test, node, port, partners):
    """Its Raft is at `port` and its HTTP interface at the next. The parameters follow Debian's template."""
    parameters = {"shared_buffers": "16MB", "max_connections": 120}
    address, api = f"127.0.0.1:{node.port}", f"127.0.0.1:{port + 1}"
    append(node.home / "patroni.yml", json.dumps({
        "scope": "15-main", "name": node.name,
        "restapi": {"listen": api, "connect_address": api},
        "raft": {"data_dir": str(node.home / "raft"), "self_addr": f"127.0.0.1:{port}",
                 "partner_addrs": [f"127.0.0.1:{partner}" for partner in partners]},
        "bootstrap": {"initdb": ["no-sync", {"auth": "trust"}],
                      "dcs": {"ttl": 60, "loop_wait": 1, "retry_timeout": 20, "synchronous_mode": True,
                              "postgresql": {"use_pg_rewind": True, "use_slots": True, "parameters": parameters}}},
        "postgresql": {"listen": address, "connect_address": address, "use_unix_socket": True, "data_dir": str(node.data),
                       "bin_dir": str(bindir()), "pgpass": str(node.home / "pgpass"), "basebackup": {"checkpoint": "fast"},
                       "authentication": {"replication": {"username": "replicator", "password": "secret"},
                                          "superuser": {"username": ACCOUNT}},
                       "parameters": {"unix_socket_directories": str(node.home)}}}))
    with open(node.home / "patroni.log", "w", encoding="utf-8") as log:
        process = subprocess.Popen([*AS_ACCOUNT, "patroni", node.home / "patroni.yml"], cwd="/", stdin=subprocess.DEVNULL,
                                   stdout=log, stderr=log)
    test.on_end(lambda: (process.kill(), process.wait()))
    return process


def a_patroni_cluster_is_migrated(test):
    if not shutil.which("patroni"):
        test.skip("needs Debian's patroni and python3-pysyncobj")
    nodes = [Machine(test, f"db{i}") for i in (1, 2, 3)]
    ports = [free_ports(2) for _ in nodes]
    patronis = [start_patroni(test, node, port, set(ports) - {port}) for node, port in zip(nodes, ports)]

    def find_leader():
        for node in nodes:
            if node.sql("SELECT count(*) FROM pg_stat_replication JOIN pg_replication_slots ON active_pid = pid "
                        "WHERE NOT temporary AND current_setting('synchronous_standby_names') <> ''") == "2":
                return node
        return None
    leader = wait_for(find_leader, "Patroni has a leader with a synchronous and another replica", 180, (AssertionError,))
    replicas = [node for node in nodes if node is not leader]
    file = leader.sql("CREATE TABLE t AS SELECT 1 AS i", "SELECT pg_relation_filepath('t')")

    leader.init("--dry-run")
    as_account("patronictl", "-c", leader.home / "patroni.yml", "pause", "--wait")
    for process in patronis:
        process.terminate()
    for process in patronis:
        process.wait(120)
    for node in [leader, *replicas]:
        node.pg_ctl("stop", "-m", "fast")
    said = leader.init().stderr
    assert "synchronous_standby_names is overridden" in said and all(node.name in said for node in replicas), said
    leader.start()
    for count, node in enumerate(replicas, 2):
        os.link(node.data / file, node.home / "table")
        node.join(leader, "--adopt")
        node.start(healthy=count)
    dropped = leader.sql("SELECT count(pg_drop_replication_slot(slot_name)) FROM pg_replication_slots "
                         "WHERE slot_name IN ('db1', 'db2', 'db3')")
    assert dropped == "2", dropped

    leader.await_healthy(3)
    leader.await_value("SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'", 2)
    leader.sql("INSERT INTO t VALUES (2)")
    pgquorum("cluster", "failover", "--to", replicas[0].name, "--data", leader.data)
    replicas[0].sql("INSERT INTO t VALUES (3)")
    for node in nodes:
        node.await_value("SELECT sum(i) FROM t", 6)
        assert node.sql("SHOW max_connections") == "120"
    assert all((node.data / file).samefile(node.home / "table") for node in replicas), "a replica was copied anew"


main(a_patroni_cluster_is_migrated)
