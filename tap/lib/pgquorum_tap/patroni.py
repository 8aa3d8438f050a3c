"""Debian's Patroni with its built-in Raft, on the loopback interface."""
import json
import pathlib
import subprocess

from .cluster import Cluster, Node, bindir
from .machine import ACCOUNT, AS_ACCOUNT, append, as_account
from .ports import free_ports
from .waiting import wait_for


def _in_debians_layout(node, configuration):
    """As the package's template has it. Its scripts name the server after the scope, which needs a machine for each."""
    node.config = pathlib.Path("/etc/postgresql/15") / node.name
    for verb in ("create", "clone"):
        append(node.home / verb, f'#!/bin/sh\nexec /usr/share/patroni/pg_{verb}cluster_patroni "$@" --scope=15-{node.name}\n')
        (node.home / verb).chmod(0o755)
    configuration["bootstrap"].update(method="pg_createcluster", pg_createcluster={"command": str(node.home / "create")})
    configuration["bootstrap"]["dcs"]["postgresql"]["pg_hba"] = [
        "local all all peer", "host all all 127.0.0.1/32 trust", "local replication all peer",
        "host replication all 127.0.0.1/32 md5"]
    configuration["postgresql"].update(config_dir=str(node.config), create_replica_method=["pg_clonecluster"],
                                       pg_clonecluster={"command": str(node.home / "clone")})


def _start_member(test, node, port, partners, dcs, debian):
    """Its Raft is at `port` and its HTTP interface at the next. The parameters follow Debian's template."""
    parameters = {"shared_buffers": "16MB", "max_connections": 120}
    address, api = f"127.0.0.1:{node.port}", f"127.0.0.1:{port + 1}"
    configuration = {
        "scope": "15-main", "name": node.name,
        "restapi": {"listen": api, "connect_address": api},
        "raft": {"data_dir": str(node.home / "raft"), "self_addr": f"127.0.0.1:{port}",
                 "partner_addrs": [f"127.0.0.1:{partner}" for partner in partners]},
        "bootstrap": {"initdb": ["no-sync", {"auth": "trust"}],
                      "dcs": {**dcs, "synchronous_mode": True,
                              "postgresql": {"use_pg_rewind": True, "use_slots": True, "parameters": parameters}}},
        "postgresql": {"listen": address, "connect_address": address, "use_unix_socket": True, "data_dir": str(node.data),
                       "bin_dir": str(bindir()), "pgpass": str(node.home / "pgpass"), "basebackup": {"checkpoint": "fast"},
                       "authentication": {"replication": {"username": "replicator", "password": "secret"},
                                          "superuser": {"username": ACCOUNT}},
                       "parameters": {"unix_socket_directories": str(node.home)}}}
    if debian:
        _in_debians_layout(node, configuration)
    append(node.home / "patroni.yml", json.dumps(configuration))
    with open(node.home / "patroni.log", "w", encoding="utf-8") as log:
        process = subprocess.Popen([*AS_ACCOUNT, "patroni", node.home / "patroni.yml"], cwd="/", stdin=subprocess.DEVNULL,
                                   stdout=log, stderr=log)
    test.on_end(lambda: (process.kill(), process.wait()))
    return process


def start_patroni(test, nodes, debian=False, **dcs):
    """One cluster on these Machines; returns its processes. `debian`: with the configuration below /etc/postgresql."""
    ports = [free_ports(2) for _ in nodes]
    return [_start_member(test, node, port, set(ports) - {port}, dcs, debian) for node, port in zip(nodes, ports)]


def await_leader(nodes):
    def find_leader():
        for node in nodes:
            if node.sql("SELECT count(*) FROM pg_stat_replication JOIN pg_replication_slots ON active_pid = pid "
                        "WHERE NOT temporary AND (pg_is_in_recovery() "
                        "OR current_setting('synchronous_standby_names') <> '')") == "2":
                return node
        return None
    return wait_for(find_leader, "Patroni has a leader with two replicas", 180, (AssertionError,))


def patronictl(node, *words):
    return as_account("patronictl", "-c", node.home / "patroni.yml", *words)


def await_sync_standby(nodes):
    """The name of the one member that Patroni would promote, once all three run on the leader's timeline."""
    def find_standby():
        members = json.loads(patronictl(await_leader(nodes), "list", "--format", "json").stdout)
        if len(members) == len(nodes) and len({(member["State"], member.get("TL")) for member in members}) == 1:
            return next((member["Member"] for member in members if member["Role"] == "Sync Standby"), None)
        return None
    return wait_for(find_standby, "Patroni has a synchronous standby", 180, (AssertionError,))


def as_cluster(nodes):
    """For clients of these Machines."""
    cluster = Cluster()
    cluster.account = ACCOUNT
    cluster.nodes = {n.name: Node(n.name, "127.0.0.1", n.port, n.data, *[None] * 6) for n in nodes}
    return cluster
