#!/usr/bin/python3
"""Kills under load: success means exactly once, 40001 means never, and no outcome stays unknown."""
import collections
import concurrent.futures
import contextlib
import itertools
import os
import threading

from pgquorum_tap import main, wait_for
from pgquorum_tap.outcomes import INSERT, POSSIBLE_ROWS, ROUTER, extended, numbers, outcome_cluster, outcome_of
from pgquorum_tap.protocol import query

KILLS = int(os.environ.get("PGQUORUM_KILLS", "100"))
WORKLOADS = [("app", [INSERT]), ("app", ["BEGIN", INSERT, "COMMIT"]), ("app", [f"{INSERT} RETURNING n"]), ("replayed", [INSERT])]


class Writer:
    def __init__(self, user, steps, encode):
        self.user, self._steps, self._encode = user, steps, encode
        self.outcomes, self.commits = {}, 0

    def run(self, cluster, stop):
        client = None
        while not stop.is_set():
            client, number = client or cluster.client(ROUTER, user=self.user), next(numbers)
            for step in self._steps:
                answers = client.ask(self._encode(step.format(n=number)))
                if (outcome := outcome_of(answers)) != "ok":
                    break
            self.outcomes[number] = outcome
            self.commits += outcome == "ok"
            if answers[-1][0] != "Z" or (answers[-1][1] != b"I" and client.value("ROLLBACK")):
                client = None


@contextlib.contextmanager
def load(cluster, writers):
    """It runs when the block begins, and until every writer has committed after its end."""
    stop = threading.Event()
    with concurrent.futures.ThreadPoolExecutor(len(writers)) as pool:
        tasks = [pool.submit(writer.run, cluster, stop) for writer in writers]

        def await_commits():
            before = [writer.commits for writer in writers]
            wait_for(lambda: any(task.done() and task.result() for task in tasks)
                     or all(writer.commits > count + 1 for writer, count in zip(writers, before)), "every writer commits")
        try:
            await_commits()
            yield
            await_commits()
        finally:
            stop.set()


def outcomes_through(test, cluster, faults):
    """The pairs of role and outcome, after a check that each outcome is true."""
    writers = [Writer(user, steps, encode) for user, steps in WORKLOADS for encode in (query, extended)]
    for fault in faults:
        with load(cluster, writers):
            fault(cluster.await_primary())
        for node in cluster.nodes:
            if not cluster.runs(node):
                cluster.start(node)
        cluster.await_voters()
    stored, counts = cluster.stored(), collections.Counter()
    for writer in writers:
        for number, outcome in writer.outcomes.items():
            assert stored[number] in POSSIBLE_ROWS[outcome], (number, outcome, stored[number])
            counts[writer.user, outcome] += 1
    test.note(counts)
    return set(counts)


def a_hundred_kills_leave_no_outcome_unknown(test, cluster):
    def kill_postmaster(node):
        cluster.kill_postmaster(node)
        wait_for(lambda: not cluster.runs(node), "its children end")
    faults = itertools.islice(itertools.cycle((cluster.kill, cluster.kill_backend, kill_postmaster)), KILLS)
    assert outcomes_through(test, cluster, faults) == {("app", "ok"), ("app", "40001"), ("replayed", "ok")}


def the_successor_is_killed_around_its_promotion(test, cluster):
    def twice(line):
        def fault(old):
            successor = cluster.standbys()[0]
            since = cluster.log_size(successor)
            cluster.kill(old)
            cluster.await_log(successor, line, since)
            cluster.kill(successor)
            for node in (old, successor):
                cluster.start(node)
        return fault
    outcomes_through(test, cluster, map(twice, ("received promote request", "is ready to accept connections") * 3))


main(a_hundred_kills_leave_no_outcome_unknown, the_successor_is_killed_around_its_promotion, shared=outcome_cluster)
