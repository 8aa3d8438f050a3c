"""What replication costs those who write."""
import cost
import rivals
from pgquorum_tap.cluster import children
from pgquorum_tap.waiting import wait_for
from rivals import ROWS
from streams import UPDATE, in_turns

CLIENTS = "-c", 8, "-T", 3


def quorum(servers, table, rounds):
    """Commits that wait until one other server has applied them durably."""
    def commits(pair):
        if isinstance(pair, rivals.Quorum):
            return pair.pgbench(UPDATE, *CLIENTS, options="-c pgquorum.write_quorum=2")
        pair.wait_for_it(True)
        rate = pair.pgbench(UPDATE, *CLIENTS, options="-c synchronous_commit=on")
        pair.wait_for_it(False)
        return rate
    ours, theirs = in_turns([servers[rivals.Quorum], servers[rivals.Logical]], rounds, commits).values()
    table.row("commits a second, 8 clients, each applied at another server", ("pgquorum", ours), ("synchronous slot", theirs),
              "≥2.0")
    alone = [servers[rivals.Quorum].pgbench(UPDATE, *CLIENTS, options="") for _ in range(rounds)]
    table.row("the same, durable here and waiting for no other server", ("pgquorum", alone), ("synchronous slot", theirs))


def _session_us(pair, table):
    """µs of the committing session a transaction."""
    postmaster = pair.postmaster("node1")

    def sessions():  # one that has ended and was not asked how has no title
        return any(not title or "127.0.0.1(" in title and " CALL" not in title and "walsender" not in title
                   for title in children(postmaster).values())
    wait_for(lambda: not sessions(), "earlier sessions have ended")
    before = cost.ended_seconds(postmaster)
    pair.pgbench(UPDATE.replace("items", table), "-c", 1, "-t", ROWS)
    wait_for(lambda: not sessions(), "its postmaster has seen it end")  # what a session has used up is counted then
    return 1e6 * (cost.ended_seconds(postmaster) - before) / ROWS


def writer(servers, table, rounds):
    """While nobody applies; all of it is decoded and kept meanwhile."""
    ours, merged, plain = (servers[kind] for kind in (rivals.Quorum, rivals.MergedColumns, rivals.Logical))
    sides = {"not replicated": (ours, "alone", "≤1.02"), "replicated": (ours, "items", "≤1.1"),
             "replicated, column_level": (merged, "items", "≤1.35"), "server without pgquorum": (plain, "alone", "")}
    seen = {title: [] for title in sides}
    for pair in (ours, merged, plain):
        pair.hold()
    for number in range(3 * rounds):
        for title in list(sides)[::1 if number % 2 else -1]:
            seen[title].append(_session_us(*sides[title][:2]))
    for pair in (ours, merged, plain):
        pair.hold(False)
        pair.await_applied()
    *replicated, base = seen.items()
    for title, values in replicated:
        table.row("µs of the writing session a transaction", (title, values), base, sides[title][2])
