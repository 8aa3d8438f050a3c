"""Clients that append to lists on all instances and read them, and a checker of what they saw.

A transaction appends its number to two lists; a read is one snapshot of all lists. The final lists give the order of
the writes, so every anomaly of snapshot isolation, and every read that misses an earlier acknowledgement, can be named.
"""
import bisect
import collections
import graphlib
import itertools
import random
import threading
import time

import psycopg2

from .waiting import wait_for

KEYS = 8
Write = collections.namedtuple("Write", "number keys outcome ended")  # outcome: committed, aborted or unknown
Read = collections.namedtuple("Read", "node began ended lists")       # lists: {key: (length, last number)}
NOT_COMMITTED = ("40001", "40P01", "25006", "55000", "RX303")


def anomalies(writes, reads, final):
    """Sentences; none if the history is right. `final`: {key: list}."""
    return [*_of_writes(writes, final), *_of_snapshots(writes, reads, final), *_of_time(writes, reads, final)]


def _places(final):
    return {(number, key): place for key, numbers in final.items() for place, number in enumerate(numbers)}


def _of_writes(writes, final):
    counts = collections.Counter((number, key) for key, numbers in final.items() for number in numbers)
    for write in writes:
        found = {counts[write.number, key] for key in write.keys}
        if found not in {"committed": [{1}], "aborted": [{0}], "unknown": [{0}, {1}]}[write.outcome]:
            yield f"lost, repeated or partial write: {write} is there {found} times"
    before = collections.defaultdict(set)
    for numbers in final.values():
        for earlier, later in zip(numbers, numbers[1:]):
            before[later].add(earlier)
    try:
        graphlib.TopologicalSorter(before).prepare()
    except graphlib.CycleError as cycle:
        yield f"write cycle: {cycle.args[1]}"


def _of_snapshots(writes, reads, final):
    places, keys_of = _places(final), {write.number: write.keys for write in writes}
    seen = dict.fromkeys(final, 0)
    for read in sorted(reads, key=lambda read: sum(length for length, _ in read.lists.values())):
        for key, (length, last) in read.lists.items():
            if length and final[key][length - 1:length] != [last]:
                yield f"dirty read: {read} of list {key}"
            if length < seen[key]:
                yield f"long fork: {read} lacks what a smaller snapshot has of list {key}"
            for number in final[key][seen[key]:length]:
                if any(places.get((number, other), 0) >= read.lists[other][0] for other in keys_of[number]):
                    yield f"fractured read: {read} has a part of {number}"
            seen[key] = max(seen[key], length)


def _of_time(writes, reads, final):
    places = _places(final)
    for key in final:
        known = [(write.ended, places.get((write.number, key), -1) + 1) for write in writes if write.outcome == "committed"]
        known = sorted(known + [(read.ended, read.lists[key][0]) for read in reads])
        times, lengths = [at for at, _ in known], [0, *itertools.accumulate((length for _, length in known), max)]
        for read in reads:
            if read.lists[key][0] < lengths[bisect.bisect_left(times, read.began)]:
                yield f"stale read: {read} of list {key}"


class History:
    """Two clients on each node until stop(). They reconnect after any error.

    `indexes`: {definition: a condition that all rows meet}; each read then goes through one of them."""

    def __init__(self, cluster, table="lists", using="fusion", indexes=None):
        self.cluster, self.table = cluster, table
        self.writes, self.reads, self.errors = [], [], collections.Counter()
        self.commits = collections.Counter()  # by node
        cluster.sql(f"CREATE TABLE {table} (key int PRIMARY KEY, numbers int[] NOT NULL) USING {using};"
                    f"INSERT INTO {table} SELECT generate_series(0, {KEYS - 1}), '{{}}'")
        self._indexes = indexes or {}
        for definition in self._indexes:
            cluster.sql(f"CREATE INDEX ON {table} USING {definition}")
        self._numbers = itertools.count(1)
        self._stopping = threading.Event()
        self._threads = [threading.Thread(target=self._client, args=(node,), daemon=True) for node in cluster.data_nodes() * 2]
        for thread in self._threads:
            thread.start()

    def await_commits(self, nodes):
        before = dict(self.commits)
        wait_for(lambda: all(self.commits[node] > before.get(node, 0) + 5 for node in nodes), f"{nodes} commit", 90)

    def stop(self):
        self._stopping.set()
        for thread in self._threads:
            thread.join(120)
            assert not thread.is_alive(), "a client hangs"

    def anomalies(self):
        self.stop()
        return anomalies(self.writes, self.reads, dict(self.cluster.sql(f"SELECT key, numbers FROM {self.table}")))

    def _client(self, node):
        connection = None
        while not self._stopping.is_set():
            try:
                connection = connection or self.cluster.connect(node, sslmode="allow")
                with connection.cursor() as cursor:
                    self._read(node, cursor)
                    self._write(node, cursor)
            except psycopg2.Error as error:
                self.errors[error.pgcode] += 1
                if connection and error.pgcode in NOT_COMMITTED and not connection.closed and self._rolls_back(connection):
                    continue
                if connection:
                    connection.close()
                connection = None
                self._stopping.wait(0.1)  # a refused client does not spin
        if connection:
            connection.close()

    @staticmethod
    def _rolls_back(connection):
        try:
            connection.cursor().execute("ROLLBACK")
            return True
        except psycopg2.Error:
            return False

    def _read(self, node, cursor):
        began = time.monotonic()
        query = f"SELECT key, cardinality(numbers), numbers[cardinality(numbers)] FROM {self.table}"
        if self._indexes:
            query = f"SET enable_seqscan = off; {query} WHERE {random.choice(list(self._indexes.values()))}"
        cursor.execute(query)
        rows = cursor.fetchall()
        lists = dict.fromkeys(range(KEYS), (0, None)) | {key: (length, last) for key, length, last in rows}
        self.errors["rows"] += len(rows) != KEYS
        self.reads.append(Read(node, began, time.monotonic(), lists))

    def _write(self, node, cursor):
        number, keys, outcome = next(self._numbers), sorted(random.sample(range(KEYS), 2)), "aborted"
        try:
            # The second kind writes back what it has read, which loses an update unless the server refuses it.
            rewrites = number % 4 == 0
            cursor.execute("BEGIN ISOLATION LEVEL REPEATABLE READ" if rewrites else "BEGIN")
            for key in keys:
                old = f"(SELECT numbers FROM {self.table} WHERE key = {key})" if rewrites else "numbers"
                cursor.execute(f"UPDATE {self.table} SET numbers = {old} || {number} WHERE key = {key}")
            outcome = "unknown"
            cursor.execute("COMMIT")
            outcome = "committed"
            self.commits[node] += 1
        except psycopg2.Error as error:
            outcome = "aborted" if error.pgcode in NOT_COMMITTED else outcome
            raise
        finally:
            self.writes.append(Write(number, keys, outcome, time.monotonic()))
