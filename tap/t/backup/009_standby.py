#!/usr/bin/python3
"""With backup_port a standby copies the files, and the primary steps in when it cannot."""
import socket
import ssl

from pgquorum_tap import main, wait_for
from pgquorum_tap.backup import BackedUp
from pgquorum_tap.cluster import NOT_YET, bindir
from pgquorum_tap.machine import as_account
from pgquorum_tap.ports import free_ports

PORT = free_ports(1)
CONTENT = "SELECT count(*), sum(n) FROM t"


def backed_up(test):
    cluster = test.cluster(BackedUp)
    cluster.sql("CREATE TABLE t AS SELECT generate_series(1, 20000) n")
    cluster.set(backup_port=PORT)
    return cluster.configure()


def outcome(cluster):
    """Of the last job: whether the primary has done it, and in which attempt."""
    query = "SELECT state, node_id, attempts, error FROM system.backup_jobs ORDER BY job_id DESC LIMIT 1"
    wait_for(lambda: cluster.value(query) not in ("queued", "running"), "the job ends", 240, NOT_YET)
    ((state, node, attempts, error),) = cluster.sql(query)
    assert state == "succeeded", error
    return node == cluster.await_primary(), attempts


def is_listening():
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", PORT)) == 0


def begin_slow_backup(cluster):
    """Returns its standby. A second attempt is fast."""
    cluster.await_healthy()
    cluster.set(backup_max_rate="200kB")
    job = cluster.value("SELECT system.backup('full')")
    copying = f"SELECT node_id FROM system.backup_jobs WHERE job_id = {job} AND phase = 'copying files'"
    ((node,),) = wait_for(lambda: cluster.sql(copying), "it copies")
    wait_for(lambda: cluster.sql("SELECT 1 FROM pg_stat_activity WHERE application_name ~* 'backrest'"), "it is at the primary")
    cluster.set(backup_max_rate=0)
    assert node != cluster.await_primary()
    return node


def a_standby_takes_every_kind(_, cluster):
    for kind in ("full", "differential", "incremental"):
        cluster.sql("UPDATE t SET n = n + 1")
        label = cluster.value("SET ROLE pgquorum_admin; SELECT system.wait_job(system.backup(%s))", (kind,))
        assert outcome(cluster) == (False, 1)
        manifest = (cluster.repository / "backup" / cluster.stanza / label / "backup.manifest").read_text()
        assert "option-backup-standby=true" in manifest and "option-delta=true" in manifest
    assert cluster.restored(f"backup:{label}", CONTENT) == cluster.sql(CONTENT)
    cluster.sql("SELECT system.wait_job(system.verify_backup())")
    wait_for(lambda: not is_listening(), "the port is closed")


def the_primary_steps_in_if_its_port_is_taken(_, cluster):
    with socket.create_server(("127.0.0.1", PORT)):
        cluster.backup()
        wait_for(lambda: cluster.sql("SELECT problem FROM system.taken_ports")
                 == [(f"another program has port {PORT} (pgquorum.backup_port)",)] * 3, "all nodes name the port")
    wait_for(lambda: not cluster.sql("SELECT * FROM system.taken_ports"), "the port is free again")
    assert outcome(cluster) == (True, 2)
    cluster.await_log(cluster.await_primary(), "could not listen on pgquorum.backup_port")


def a_members_own_certificate_is_refused(_, cluster):
    pki = cluster.nodes[begin_slow_backup(cluster)].state / "pki"
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.load_cert_chain(pki / "node.crt", pki / "node.key")
    try:
        with context.wrap_socket(socket.create_connection(("127.0.0.1", PORT), 30)) as link:
            assert link.recv(100) == b"", "the server has greeted it"
    except (ssl.SSLError, ConnectionResetError):
        pass
    cluster.sql("SELECT system.cancel_job(max(job_id)) FROM system.backup_jobs")
    wait_for(lambda: not is_listening(), "the port is closed")


def a_backup_survives_the_death_of_either_end(_, cluster):
    for of_primary in (False, True):
        cluster.sql("UPDATE t SET n = n + 1")
        standby = begin_slow_backup(cluster)
        victim = cluster.await_primary() if of_primary else standby
        cluster.kill(victim)
        assert outcome(cluster)[0]
        assert cluster.restored("latest", CONTENT) == cluster.sql(CONTENT)
        cluster.start(victim)
        wait_for(lambda: not is_listening(), "the port is closed")


def a_standby_without_the_primarys_checksums_is_not_chosen(test, _):
    cluster = test.cluster(BackedUp, nodes=2)
    (standby,) = cluster.standbys()
    cluster.stop(standby)
    as_account(bindir() / "pg_checksums", "--disable", "--no-sync", cluster.nodes[standby].data)
    cluster.start(standby)
    cluster.await_healthy()
    cluster.sql("CREATE TABLE t AS SELECT generate_series(1, 20000) n")
    cluster.set(backup_port=free_ports(1))
    cluster.configure().backup("full")
    assert outcome(cluster) == (True, 1)
    assert cluster.restored("latest", CONTENT) == cluster.sql(CONTENT)


main(a_standby_takes_every_kind, the_primary_steps_in_if_its_port_is_taken, a_members_own_certificate_is_refused,
     a_backup_survives_the_death_of_either_end, a_standby_without_the_primarys_checksums_is_not_chosen, shared=backed_up)
