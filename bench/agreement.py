"""How soon servers agree after they could not reach each other, and how fast they see that they do."""
import threading
import time

import rivals
from effort import effort
from rivals import BODY
from streams import UPDATE

PARTITION_S = effort(60, 3)
RATE = 500  # updates a second at each server
VERIFIED = effort(400_000, 20_000)  # rows


def _timed(work):
    began = time.monotonic()
    work()
    return time.monotonic() - began


def _agree(pair):
    """Until each has what the other one has now."""
    for node in pair.names():
        pair.await_applied(node)


def _heal(pair):
    pair.heal()
    pair.reconnect()
    _agree(pair)


def _differing(pair):
    """Rows of items that are not the same at both."""
    first, second = (set(pair.at(node, "SELECT id, body, n FROM items")) for node in ("node1", "node2"))
    return len({row[0] for row in first ^ second})


def partition(servers, table, _rounds):
    """Both pairs are cut at almost the same time, and everybody goes on writing; one after the other is healed, and the time
    counts until each server has what the other one had when the cut ended."""
    pairs = [servers[kind] for kind in (rivals.CutQuorum, rivals.CutPglogical)]
    load = [threading.Thread(target=pair.pgbench, args=(UPDATE, "-c", 1, "-R", RATE, "-T", PARTITION_S + 25),
                             kwargs={"node": node}) for pair in pairs for node in pair.names()]
    for thread in load:
        thread.start()
    cut_at = {}
    for pair in pairs:
        pair.cut()
        cut_at[pair] = time.monotonic()
        time.sleep(0 if pair is pairs[-1] else 10)
    took = {}
    for pair in pairs:
        time.sleep(max(0, cut_at[pair] + PARTITION_S - time.monotonic()))
        took[pair.title] = [_timed(lambda healed=pair: _heal(healed))]
    for thread in load:
        thread.join()
    ours, theirs = took.items()
    table.row(f"seconds until both have everything after a cut of {PARTITION_S} s under load", ours, theirs, "≤1.0")
    for pair in pairs:
        _agree(pair)
    print("rows that differ afterwards: " + ", ".join(f"{pair.title} {_differing(pair)}" for pair in pairs), flush=True)


def verification(servers, table, rounds):
    """Both sites add up the hashes of their rows, beside one server that does so in one statement."""
    pair = servers[rivals.Quorum]
    for node in pair.names():
        pair.at(node, f"CREATE TABLE wide ({rivals.TABLES['items']})")
    pair.at("node1", f"SELECT system.add_replicated_table('{rivals.GROUP}', 'wide');"
                     f" INSERT INTO wide SELECT i, {BODY} FROM generate_series(1, {VERIFIED}) i")
    pair.await_applied()
    for node in pair.names():
        pair.at(node, "VACUUM ANALYZE wide")
    seen = {"SELECT sum(hash_record_extended(t, 0)) FROM wide t": [],
            f"SELECT * FROM system.verify_convergence('{rivals.GROUP}', 'wide')": []}
    for _ in range(max(rounds, 3)):
        for query, rates in seen.items():
            rates.append(VERIFIED / _timed(lambda todo=query: pair.at("node1", todo)))
    one, both = seen.values()
    table.row("rows compared a second, at two sites", ("verify_convergence", both), ("sum(hash_record_extended)", one), "≥0.7")
