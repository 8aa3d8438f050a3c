#!/usr/bin/python3
"""Outcomes after a broken link, a resume, a second failure, recycled WAL and an accepted loss."""
import contextlib
import ctypes
import os
import pathlib
import signal
import socket

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.metrics import await_metrics
from pgquorum_tap.outcomes import HELD, INSERT, ROUTER, SLEEP, Request, frozen, outcome_cluster

RUNNING = f"{INSERT}; {SLEEP}"
PIDFD_GETFD = 438


def with_little_kept_wal(test):
    return outcome_cluster(test, wal_keep_size="64MB")


@contextlib.contextmanager
def socket_of(backend):
    """A copy of the backend's end of its connection."""
    number = next(int(fd.name) for fd in pathlib.Path(f"/proc/{backend}/fd").iterdir() if os.readlink(fd).startswith("socket:"))
    process = os.pidfd_open(backend)
    copy = ctypes.CDLL(None, use_errno=True).syscall(PIDFD_GETFD, process, number, 0)
    os.close(process)
    assert copy >= 0, os.strerror(ctypes.get_errno())
    with socket.socket(fileno=copy) as connection:
        yield connection


def cut_link(backend):
    """The router sees the end of the connection. The backend does not, and can still read."""
    with socket_of(backend) as connection:
        connection.shutdown(socket.SHUT_WR)


@contextlib.contextmanager
def cut_unnoticed(cluster, *requests):
    """The router notices at the end."""
    backends = [request.backend() for request in requests]
    with frozen(cluster.router_pid(ROUTER)):
        for backend in backends:
            cut_link(backend)
        yield


def await_told_to_exit(backend):
    def pending():
        return int(pathlib.Path(f"/proc/{backend}/status").read_text().split("ShdPnd:")[1].split()[0], 16)
    wait_for(lambda: pending() & 1 << signal.SIGTERM - 1, "SIGTERM is pending")


def committed_and_lost(cluster, user="app"):
    """Two requests that wait: the standbys have the commit of the first alone."""
    committed, lost = Request(cluster, HELD, INSERT), Request(cluster, INSERT, user=user)
    cluster.hold_answers()
    committed.send("SyncRep")
    cluster.await_standbys_have_wal()
    cluster.freeze_walsenders(cluster.await_primary())
    return committed, lost.send("SyncRep")


def only_the_link_breaks(_, cluster):
    holder = cluster.client(cluster.await_primary(), direct=True)
    holder.value("BEGIN; LOCK numbered IN SHARE MODE")
    blocked = Request(cluster, INSERT).send("relation")
    cut_link(blocked.backend())
    blocked.expect("40001")
    holder.value("COMMIT")

    late = Request(cluster, "BEGIN", INSERT, "COMMIT")
    with frozen(backend := late.backend()), socket_of(backend) as connection:
        late.send()
        wait_for(lambda: connection.recv(1, socket.MSG_PEEK | socket.MSG_DONTWAIT), "COMMIT arrives", errors=BlockingIOError)
        cut_link(backend)
        await_told_to_exit(backend)
    late.expect("40001", "ok")

    waiting = Request(cluster, HELD, INSERT)
    cluster.hold_answers()
    cut_link(backend := waiting.send("SyncRep").backend())
    await_told_to_exit(backend)
    cluster.hold_answers(False)
    waiting.expect("ok")
    assert cluster.stored()[blocked.number] == 0


def the_primary_resumes(_, cluster):
    primary = cluster.await_primary()
    cluster.sql("SELECT system.pause_failover()")
    running, flushed = Request(cluster, RUNNING).send("PgSleep"), Request(cluster, INSERT)
    cluster.freeze_walsenders(primary)
    flushed.send("SyncRep")
    cluster.kill(primary)
    cluster.start(primary)
    flushed.expect("ok")
    running.expect("40001")
    cluster.sql("SELECT system.resume_failover()")
    cluster.await_voters()


def a_deposed_primary_wakes_up(_, cluster):
    old = cluster.await_primary()
    committed, lost = committed_and_lost(cluster)
    with cut_unnoticed(cluster, committed, lost):
        cluster.pause(old)
        cluster.await_primary(other_than=old)
        cluster.resume(old)
    committed.expect("ok")
    lost.expect("40001")
    cluster.await_voters()


def the_successor_reuses_the_transaction_id_and_dies(_, cluster):
    committed, lost = committed_and_lost(cluster)
    (xid,), = cluster.sql("SELECT backend_xid FROM pg_stat_activity WHERE pid = %s", (lost.client.pid,), user=cluster.account)
    with frozen(cluster.router_pid(ROUTER)):
        with cluster.primary_killed():
            cluster.await_primary()
            wait_for(lambda: cluster.value("SELECT txid_current()") % 2**32 >= int(xid), "the id is used again")
        with cluster.primary_killed():
            pass
    committed.expect("ok")
    lost.expect("40001")


def the_successor_dies_in_the_replayed_commit(_, cluster):
    request = Request(cluster, HELD, INSERT, user="replayed")
    cluster.freeze_walsenders(cluster.await_primary())
    request.send("SyncRep")
    with frozen(cluster.router_pid(ROUTER)):
        with cluster.primary_killed():
            pass
        cluster.hold_answers()
    request.await_event("SyncRep")
    cluster.await_standbys_have_wal()
    with cluster.primary_killed():
        request.expect("ok")


def a_replay_needs_its_rights_again(_, cluster):
    _, lost = committed_and_lost(cluster, user="replayed")
    with frozen(cluster.router_pid(ROUTER)), cluster.primary_killed():
        cluster.await_primary()
        cluster.sql("REVOKE INSERT ON numbered FROM app", user=cluster.account)
    lost.expect("42501", rows=0)
    cluster.sql("GRANT INSERT ON numbered TO app", user=cluster.account)


def a_write_that_the_gate_refuses_is_replayed(_, cluster):
    old = cluster.await_primary()
    holder = cluster.client(old, direct=True)
    holder.value("BEGIN; LOCK numbered IN SHARE MODE")
    request = Request(cluster, INSERT, user="replayed").send("relation")
    since = cluster.log_size(old)
    with frozen(cluster.router_pid(ROUTER)), contextlib.ExitStack() as stack:
        for node in cluster.standbys():
            stack.enter_context(frozen(*cluster.server_processes(node, "pgquorum consensus")))
        await_metrics(cluster.nodes[old], lambda m: m.value("write_gate_open") == 0, "its lease has lapsed")
        holder.close()
        cluster.await_log(old, "this node may not write now", since)
    request.expect("ok")
    cluster.await_voters()


def recycled_wal_leaves_only_the_old_request_open(_, cluster):
    old = Request(cluster, RUNNING).send("PgSleep")
    name = cluster.value("SELECT pg_walfile_name(pg_current_wal_lsn())")
    segment = cluster.nodes[cluster.await_primary()].data / "pg_wal" / name

    def recycled():
        cluster.sql("SELECT pg_switch_wal(); CHECKPOINT", user=cluster.account)
        return not segment.exists()
    wait_for(recycled, "the WAL is recycled")
    cluster.await_told()
    recent = Request(cluster, RUNNING).send("PgSleep")
    with cut_unnoticed(cluster, old, recent):
        pass  # so both are in one batch
    old.expect("08007")
    recent.expect("40001")


def a_failover_that_may_lose_commits_proves_nothing(_, cluster):
    request, target = Request(cluster, RUNNING).send("PgSleep"), cluster.standbys()[0]
    cluster.sql("SELECT system.pause_failover()")
    with cluster.primary_killed():
        wait_for(lambda: cluster.sql("SELECT system.force_failover(%s, accept_loss => true)", (target,), target), "it is forced",
                 errors=psycopg2.Error)
        request.expect("08007")
    cluster.sql("SELECT system.resume_failover()")
    request = Request(cluster, RUNNING).send("PgSleep")
    cluster.sql("ALTER SYSTEM SET replication_mode = async")
    wait_for(lambda: not cluster.value("SHOW synchronous_standby_names"), "commits wait for no standby")
    cluster.kill(cluster.await_primary())
    request.expect("08007")


main(only_the_link_breaks, the_primary_resumes, a_deposed_primary_wakes_up, the_successor_reuses_the_transaction_id_and_dies,
     the_successor_dies_in_the_replayed_commit, a_replay_needs_its_rights_again, recycled_wal_leaves_only_the_old_request_open,
     a_write_that_the_gate_refuses_is_replayed, a_failover_that_may_lose_commits_proves_nothing,
     shared=with_little_kept_wal)
