#!/usr/bin/python3
"""A command that succeeds has done what it says, and one that cannot names the real reason."""
import os

from pgquorum_tap import main
from pgquorum_tap.cluster import bindir, pgquorum
from pgquorum_tap.machine import Machine, as_account


def two_nodes(test):
    first, second = Machine(test), Machine(test, "node2")
    first.init("--set", "shared_buffers=16MB", "--hba", "host all dba 127.0.0.1/32 scram-sha-256")
    first.start()
    first.sql("CREATE ROLE dba LOGIN PASSWORD 'secret' IN ROLE pgquorum_admin")
    second.join(first)
    second.start(healthy=2)
    return first, second


def node_start_tells_a_refused_login_from_a_missing_majority(_, nodes):
    first, second = nodes
    dba = {**os.environ, "PGDATA": str(second.data), "PGHOST": "127.0.0.1", "PGPORT": str(second.port), "PGUSER": "dba",
           "PGPASSWORD": "secret"}
    pgquorum("node", "drain", "node2", "--timeout", "1", env=dba)
    pgquorum("node", "stop", env=dba)
    refused = pgquorum("node", "start", "node2", env={**dba, "PGPASSWORD": "wrong"}, check=False)
    assert refused.returncode != 0 and "could not log in" in refused.stderr and "authentication" in refused.stderr, refused
    assert "its drain has ended" in pgquorum("node", "start", "node2", env=dba).stdout
    for node in (second, first):
        pgquorum("node", "stop", "--data", node.data)
    alone = pgquorum("node", "start", "node2", "--data", second.data, check=False)
    assert alone.returncode != 0 and "reaches no majority" in alone.stderr, alone
    first.start(healthy=2)


def the_name_of_a_lost_node_leads_to_its_removal(test, nodes):
    refused = Machine(test, "node2").join(nodes[0], check=False)
    assert refused.returncode != 0 and "pgquorum cluster remove node2" in refused.stderr, refused


def dropping_the_extension_warns(_, nodes):
    primary = next(node for node in nodes if node.sql("SELECT pg_is_in_recovery()") == "f")
    said = as_account(bindir() / "psql", "-X", "-h", primary.home, "-p", primary.port, "-d", "postgres",
                      "-c", "BEGIN; DROP EXTENSION pgquorum; ROLLBACK").stderr
    assert "stays a member" in said, said


def the_start_of_a_closed_node_warns(_, nodes):
    node = nodes[1]
    pgquorum("node", "stop", "--data", node.data)
    (node.state / "identity").unlink()
    assert "the node is closed" in pgquorum("node", "start", "--data", node.data).stderr


main(node_start_tells_a_refused_login_from_a_missing_majority, the_name_of_a_lost_node_leads_to_its_removal,
     dropping_the_extension_warns, the_start_of_a_closed_node_warns, shared=two_nodes)
