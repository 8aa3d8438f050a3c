"""Requests through a router that are held at a chosen step of their commit, while their server fails."""
import collections
import contextlib
import itertools
import os
import signal

from .cluster import NOT_YET, is_stopped
from .protocol import SYNC, bind, describe, execute, parse, query
from .routing import Routed
from .waiting import wait_for

ROUTER = "node3"  # never the primary
INSERT = "INSERT INTO numbered VALUES ({n})"
SLEEP = "SELECT pg_sleep(50)"
HELD = "SET synchronous_commit = remote_apply"
POSSIBLE_ROWS = {"ok": (1,), "40001": (0,), "08007": (0, 1)}
SCHEMA = """CREATE TABLE numbered (n int); CREATE USER app; CREATE USER replayed IN ROLE app; GRANT ALL ON numbered TO app;
            GRANT CREATE ON SCHEMA public TO app; ALTER ROLE replayed SET pgquorum.router_replay = on"""
numbers = itertools.count(1)


def extended(*statements, name=""):
    return b"".join(parse(name, sql) + bind(name) + describe("", "P") + execute() for sql in statements) + SYNC


def outcome_of(answers):
    return next((content for kind, content in answers if kind == "E"), "ok" if answers[-1][0] == "Z" else "closed")


class Request:
    """Of a client of its own. It runs all steps but the last; {n} in them stands for a new number."""

    def __init__(self, cluster, *steps, encode=query, user="app"):
        self.cluster, self.number, self.answers = cluster, next(numbers), None
        self.client = cluster.client(ROUTER, user=user, application_name=f"request {self.number}")
        *earlier, self.sql = (step.format(n=self.number) for step in steps)
        self._bytes = encode(self.sql)
        for sql in earlier:
            assert outcome_of(answers := self.client.ask(query(sql))) == "ok", (sql, answers)

    def await_event(self, wait_event):
        waits = "SELECT 1 FROM pg_stat_activity WHERE pid = %s AND wait_event = %s"
        wait_for(lambda: self.cluster.sql(waits, (self.client.pid, wait_event), user=self.cluster.account),
                 f"{self.sql} waits for {wait_event}")

    def backend(self):
        """Its process id, which the router knows."""
        return self.cluster.sql("SELECT backend_pid FROM system.router_clients WHERE application_name = %s",
                                (f"request {self.number}",), ROUTER, self.cluster.account)[0][0]

    def send(self, until=None):
        self.client.send(self._bytes)
        if until:
            self.await_event(until)
        return self

    def expect(self, *outcomes, rows=None):
        """Also checks that the outcome is true."""
        self.answers = [answer for answer in self.client.read() if answer[0] not in ("N", "S")]
        outcome = outcome_of(self.answers)
        assert outcome in outcomes, (self.sql, self.answers)
        stored = self.cluster.stored()[self.number]
        assert stored in (POSSIBLE_ROWS[outcome] if rows is None else (rows,)), (self.sql, outcome, stored)


class Outcomes(Routed):
    def up(self):
        super().up()
        self.sql(SCHEMA, user=self.account)
        self.sql("SELECT system.set_priority(%s, 0)", (ROUTER,))
        self.configure(router_pool_size=60, router_queue_timeout="50s")
        return self

    def stored(self):
        rows = wait_for(lambda: [self.sql("TABLE numbered", user=self.account)], "a primary answers", errors=NOT_YET)[0]
        return collections.Counter(number for number, in rows)

    def hold_answers(self, held=True):
        """With synchronous_commit = remote_apply, commits then reach the standbys and wait."""
        for node in self.standbys():
            self.sql(f"SELECT pg_wal_replay_{'pause' if held else 'resume'}()", node=node, user=self.account)
            wait_for(lambda n=node: not held or self.value("SELECT pg_get_wal_replay_pause_state()", node=n) == "paused",
                     "replay pauses")

    def await_standbys_have_wal(self):
        lsn = self.value("SELECT pg_current_wal_flush_lsn()")
        for node in self.standbys():
            wait_for(lambda n=node: self.value("SELECT pg_last_wal_receive_lsn() >= %s", (lsn,), n), f"{node} has the WAL")

    def await_voters(self):
        self.await_healthy()
        wait_for(lambda: self.value("SELECT bool_and(data_voter) FROM system.cluster_members"), "all vote", errors=NOT_YET)

    @contextlib.contextmanager
    def primary_killed(self):
        old = self.await_primary()
        self.kill(old)
        yield old
        self.await_primary()
        self.start(old)
        self.await_voters()


@contextlib.contextmanager
def frozen(pid):
    os.kill(pid, signal.SIGSTOP)
    try:
        wait_for(lambda: is_stopped(pid), "the process stops")
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


def outcome_cluster(test, **settings):
    return test.cluster(Outcomes, settings={"max_connections": 200, "max_prepared_transactions": 5, **settings})
