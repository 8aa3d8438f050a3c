"""Statements of several sessions in a given order, and what came of each: rows, an error, a wait."""
import select
import time

import psycopg2
import psycopg2.extensions as pg

DEADLOCK_MS = 20
SETTLED_MS = 3 * DEADLOCK_MS  # who has waited as long is in no deadlock: he has looked
DEADLINE_S = 30


class _Session:
    """One connection whose statement may wait while others work."""

    def __init__(self, dsn, name, schema):
        self.name = name
        self._connection = psycopg2.connect(dsn, async_=True)
        self._cursor = None
        self.finish()
        self.pid = self._connection.get_backend_pid()
        for setting in (f"search_path = {schema}", f"deadlock_timeout = '{DEADLOCK_MS}ms'"):
            self.start(f"SET {setting}")
            self.finish()

    def start(self, statement):
        self._cursor = self._connection.cursor()
        self._cursor.execute(statement)

    def poll(self, timeout_s):
        """What the statement came to, or None while it runs."""
        try:
            state = self._connection.poll()
            if state != pg.POLL_OK:
                ready = ([self._connection], []) if state == pg.POLL_READ else ([], [self._connection])
                select.select(*ready, [], timeout_s)
                state = self._connection.poll()
        except psycopg2.Error as error:
            return error.pgcode or "lost"
        if state != pg.POLL_OK:
            return None
        if self._cursor is None or self._cursor.description is None:
            return self._cursor.statusmessage if self._cursor else "connected"
        return sorted(self._cursor.fetchall())

    def finish(self):
        deadline = time.monotonic() + DEADLINE_S
        while (outcome := self.poll(0.1)) is None:
            assert time.monotonic() < deadline, f"session {self.name} does not answer"
        return outcome

    def failed(self):
        return self._connection.get_transaction_status() == pg.TRANSACTION_STATUS_INERROR

    def in_transaction(self):
        return self._connection.get_transaction_status() != pg.TRANSACTION_STATUS_IDLE

    def close(self):
        self._connection.close()


class Player:
    """Sessions of which each statement is carried through as far as it comes before the next one begins."""

    def __init__(self, server, schema, names):
        self._control = server.admin("node1")
        self.sessions = {name: _Session(server.node_url("node1", server.owner_role), name, schema) for name in names}
        self._running = set()
        self.seen = []  # of each step: session, statement, and what came of it and of those that had waited

    def free(self):
        return [session for session in self.sessions.values() if session.name not in self._running]

    def step(self, name, statement):
        if name in self._running:
            self.seen.append((name, statement, "still waits"))
            return
        self.sessions[name].start(statement)
        self._running.add(name)
        ended = self._settle()
        self.seen.append((name, statement, "waits" if name in self._running else ended.pop(name), sorted(ended.items())))

    def _settle(self):
        """Goes on until each session has ended its statement or waits for another one."""
        ended = {}
        deadline = time.monotonic() + DEADLINE_S
        while True:
            before = len(ended)
            for name in sorted(self._running):
                outcome = self.sessions[name].poll(0.002)
                if outcome is not None:
                    ended[name] = outcome
                    self._running.discard(name)
            if len(ended) == before and self._all_wait():
                return ended
            assert time.monotonic() < deadline, f"{self._running} neither end nor wait, after {self.seen}"

    def _all_wait(self):
        if not self._running:
            return True
        pids = [self.sessions[name].pid for name in self._running]
        with self._control.cursor() as cursor:
            cursor.execute("SELECT count(DISTINCT pid) FROM pg_locks WHERE pid = ANY (%s) AND NOT granted"
                           " AND waitstart < clock_timestamp() - %s * interval '1 ms'", (pids, SETTLED_MS))
            return cursor.fetchone()[0] == len(pids)

    def close(self):
        for session in self.sessions.values():
            session.close()
        with self._control.cursor() as cursor:  # nobody of them is left in a lock
            deadline = time.monotonic() + DEADLINE_S
            pids = [session.pid for session in self.sessions.values()]
            while True:
                cursor.execute("SELECT count(*) FROM pg_stat_activity WHERE pid = ANY (%s)", (pids,))
                if cursor.fetchone()[0] == 0:
                    break
                assert time.monotonic() < deadline, "a session does not end"
        self._control.close()
