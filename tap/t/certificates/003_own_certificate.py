#!/usr/bin/python3
"""Clients keep the user's server certificate, client authority and revocation list; members do not depend on them."""
import shutil

import psycopg2
from pgquorum_tap import main, pki, wait_for
from pgquorum_tap.by_hand import ByHand
from pgquorum_tap.cluster import bindir, pgquorum
from pgquorum_tap.machine import ACCOUNT, Machine, append, as_account

SETTINGS = {"ssl_cert_file": "server.crt", "ssl_key_file": "server.key", "ssl_ca_file": "ca.crt", "ssl_crl_file": "ca.crl"}


class ByName(ByHand):
    """Members reach each other by a DNS name."""

    def _place(self, name, index):
        super()._place(name, index)
        self.nodes[name] = self.nodes[name]._replace(host="localhost")


def install(company, directory):
    for name in SETTINGS.values():
        shutil.copy(company / name, directory / name)
        shutil.chown(directory / name, ACCOUNT)


def refusal(port, authority, host="127.0.0.1", user=ACCOUNT, keys=None, **options):
    """Of a client that verifies the server in full; '' if it is let in."""
    if keys:
        options |= {"sslcert": f"{keys}.crt", "sslkey": f"{keys}.key"}
    try:
        psycopg2.connect(host=host, port=port, user=user, dbname="postgres",
                         **{"sslmode": "verify-full", "sslrootcert": str(authority), **options}).close()
    except psycopg2.OperationalError as error:
        return str(error)
    return ""


def check_clients(machine, company):
    assert refusal(machine.port, company / "ca.crt") == ""
    assert refusal(machine.port, company / "ca.crt", user="alice", keys=company / "alice") == ""
    assert "revoked" in refusal(machine.port, company / "ca.crt", user="mallory", keys=company / "mallory")


def adoption_join_and_detach_keep_the_users_tls(test):
    company = pki.company(test.directory())
    first, second, copy = Machine(test).initdb(), Machine(test, "node2"), Machine(test, "copy")
    install(company, first.data)
    append(first.data / "postgresql.conf", "ssl = on\n" + "".join(f"{name} = '{file}'\n" for name, file in SETTINGS.items()))
    hba = first.data / "pg_hba.conf"
    hba.write_text("hostssl all alice,mallory,node2 all cert\n" + hba.read_text())
    assert "warning" not in first.init().stderr
    first.start()
    first.sql("CREATE USER alice", "CREATE USER mallory", "CREATE USER node2")
    second.join(first)
    second.start(healthy=2)
    for machine in (first, second):
        check_clients(machine, company)

    # The cluster's authority does not vouch for a role, however the client asks.
    node_keys = second.state / "pki" / "node"
    for owned in ("node.crt", "node.key"):
        shutil.copy(node_keys.parent / owned, company / owned)
    assert "unknown ca" in refusal(first.port, company / "ca.crt", user="node2", keys=company / "node")
    assert "reserved for" in refusal(first.port, second.state / "pki" / "member-node1.crt", host="node1.member.pgquorum",
                                     hostaddr="127.0.0.1", sslmode="verify-ca", user="node2", keys=company / "node")

    as_account(bindir() / "pg_basebackup", "-D", copy.data, "-h", first.home, "-p", first.port, "-N", "-c", "fast")
    pgquorum("node", "detach", "--data", copy.data)
    append(copy.data / "postgresql.conf", f"port = {copy.port}\n")
    copy.pg_ctl("start")
    check_clients(copy, company)


def a_file_that_is_missing_is_refused(test):
    node = Machine(test)
    done = node.init("--set", "ssl_cert_file=/nonexistent/server.crt", check=False)
    assert done.returncode != 0 and "cannot read ssl_cert_file /nonexistent/server.crt" in done.stderr, done.stderr
    assert not node.state.exists()


def a_certificate_set_later_survives_failover_rewind_and_clone(test):
    company = pki.company(test.directory())
    cluster = test.cluster(ByName, fresh=True, settings={"shared_buffers": "16MB"})  # without a certificate
    cluster.join("node2")
    cluster.join("node3")
    cluster.await_healthy()

    def verifies(node, authority):
        return refusal(cluster.nodes[node].port, authority, host="localhost") == ""
    for name, node in cluster.nodes.items():
        assert verifies(name, node.state / "pki" / "ca.crt"), "the generated certificate names the host"
        install(company, node.data)
        for setting in ("ssl_cert_file", "ssl_key_file"):
            cluster.sql(f"ALTER SYSTEM SET {setting} = '{SETTINGS[setting]}'", node=name)
        cluster.sql("ALTER SYSTEM SET ssl_ca_file = ''", node=name)
        cluster.sql("SELECT pg_reload_conf()", node=name)
        wait_for(lambda name=name: verifies(name, company / "ca.crt"), f"{name} shows the company's certificate")

    for rewind_attempts, repair in ((3, "rewinding"), (0, "taking a new base backup")):
        cluster.sql(f"ALTER SYSTEM SET pgquorum.rewind_attempts = {rewind_attempts}")
        old = cluster.await_primary()
        cluster.write_without_standbys(old, "CREATE TABLE diverged ()")
        cluster.kill(old)
        cluster.await_primary(other_than=old)
        since = cluster.log_size(old)
        cluster.start(old)
        cluster.await_log(old, repair, since)
        cluster.await_healthy()
        assert verifies(old, company / "ca.crt")
        assert rewind_attempts == 0 or "new base backup" not in cluster.log_since(old, since)


main(adoption_join_and_detach_keep_the_users_tls, a_file_that_is_missing_is_refused,
     a_certificate_set_later_survives_failover_rewind_and_clone)
