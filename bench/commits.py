"""What replication costs those who write."""
import functools
import random
import signal
import time

import cost
import rivals
from pgquorum_tap.waiting import wait_for
from streams import UPDATE, in_turns

TURNS, TURN_S = 100, 0.02  # of each writing session in a round: short, as a machine's speed changes within seconds


def quorum(servers, table, rounds):
    """Commits that wait until one other server has applied them durably."""
    def commits(pair, clients):
        if isinstance(pair, rivals.Quorum):
            return pair.pgbench(UPDATE, "-c", clients, "-T", 3, options="-c pgquorum.write_quorum=2")
        pair.wait_for_it(True)
        rate = pair.pgbench(UPDATE, "-c", clients, "-T", 3, options="-c synchronous_commit=on")
        pair.wait_for_it(False)
        return rate
    pairs = [servers[rivals.Quorum], servers[rivals.Logical]]
    for clients, goal in ((32, ""), (8, "≥2.0")):
        ours, theirs = in_turns(pairs, rounds, functools.partial(commits, clients=clients)).values()
        table.row(f"commits a second, {clients} clients, each applied at another server", ("pgquorum", ours),
                  ("synchronous slot", theirs), goal)
    alone = [pairs[0].pgbench(UPDATE, "-c", 8, "-T", 3, options="") for _ in range(rounds)]
    table.row("the same, durable here and waiting for no other server", ("pgquorum", alone), ("synchronous slot", theirs))


class Session:
    """A client that updates rows of a table when it is its turn."""

    def __init__(self, pair, table, durable="off"):
        self._pair, self._table = pair, table
        self.client = pair.start_pgbench(UPDATE.replace("items", table), "-c", 1, "-T", 600,
                                         options=f"-c synchronous_commit={durable}")
        writing = f"SELECT max(pid) FROM pg_stat_activity WHERE query LIKE 'UPDATE {table} %'"
        self._pid = wait_for(lambda: pair.value(writing, node="node1"), "it writes")
        self._so_far = 0, 0
        self.take_turn()
        self.microseconds()

    def take_turn(self):
        self.client.send_signal(signal.SIGCONT)
        time.sleep(TURN_S)
        self.client.send_signal(signal.SIGSTOP)

    def microseconds(self):
        """Of the server's process a transaction, since the last call."""
        now = cost.own_seconds(self._pid), self._pair.value(f"SELECT sum(n)::float8 FROM {self._table}", node="node1")
        seconds, transactions = (after - before for after, before in zip(now, self._so_far))
        self._so_far = now
        return 1e6 * seconds / transactions


def writer(servers, table, rounds):
    """While nobody applies; all of it is decoded and kept meanwhile."""
    for durable in ("on", "off"):
        _writer(servers, table, rounds, durable)


def _writer(servers, table, rounds, durable):
    ours, merged, plain = (servers[kind] for kind in (rivals.Quorum, rivals.MergedColumns, rivals.Logical))
    sides = {"not replicated": (ours, "alone", "≤1.02"), "replicated": (ours, "twin", "≤1.1"),
             "replicated, column_level": (merged, "twin", "≤1.35"), "server without pgquorum": (plain, "alone", "")}
    seen = {title: [] for title in sides}
    for pair in (ours, merged, plain):
        pair.hold()
    for _ in range(rounds):
        sessions = {title: Session(*side[:2], durable) for title, side in sides.items()}
        for _ in range(TURNS):
            for session in random.sample(list(sessions.values()), len(sessions)):
                session.take_turn()
        for title, session in sessions.items():
            seen[title].append(session.microseconds())
            session.client.kill()
            session.client.wait()
    for pair in (ours, merged, plain):
        pair.hold(False)
        pair.await_applied()
    *replicated, base = seen.items()
    for title, values in replicated:
        table.row(f"µs of the writing session a transaction, synchronous_commit = {durable}", (title, values), base,
                  sides[title][2])
