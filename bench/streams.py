"""What replication costs, how fast it is and how far behind: one site writes, the others apply."""
import random
import time
from collections import namedtuple

import rivals
from rivals import BODY, ROWS

INSERT = f"INSERT INTO items VALUES (nextval('ids') + {ROWS}, {BODY})"
UPDATE = f"\\set id random(1, {ROWS})\nUPDATE items SET n = n + 1 WHERE id = :id"
MANY = f"INSERT INTO items SELECT nextval('ids') + {ROWS}, {BODY} FROM generate_series(1, %d)"
MIXED = (f"\\set id 5 * random(0, {ROWS // 5 - 1})\nBEGIN;\n{MANY % 5};\n"
         "UPDATE items SET n = n + 1 WHERE id > :id AND id <= :id + 5;\nEND")
Load = namedtuple("Load", "script clients transactions rows")  # transactions of each client, rows of each transaction
SMALL = {"inserts, 1 a transaction": Load(INSERT, 4, ROWS // 4, 1),
         "updates, 1 a transaction": Load(UPDATE, 4, ROWS // 4, 1)}
LARGE = {"5 inserts and 5 updates a transaction": Load(MIXED, 4, 1000, 10),
         "inserts, 10000 a transaction": Load(MANY % 10_000, 1, 5, 10_000),
         f"updates, {ROWS} a transaction": Load(f"UPDATE items SET n = n + 1 WHERE id <= {ROWS}", 1, 3, ROWS)}
Cost = namedtuple("Cost", "rate receiving sending size")  # rows a second; µs of processor and bytes on the wire, a row


def _written(pair, load):
    """Writes while node2 applies nothing; returns what lets it apply, and says the Cost."""
    total = load.clients * load.transactions * load.rows
    pair.at("node2", "CHECKPOINT")
    pair.await_applied()
    before, sent = pair.seconds(), pair.wire_bytes()
    pair.hold()
    pair.pgbench(load.script, "-c", load.clients, "-t", load.transactions)

    def apply():
        began = time.monotonic()
        pair.hold(False)
        pair.await_applied()
        took = time.monotonic() - began
        receiving, sending = (1e6 * (after - was) / total for after, was in zip(pair.seconds(), before))
        return Cost(total / took, receiving, sending, (pair.wire_bytes() - sent) / total)
    return apply


def backlogs(pairs, rounds, load):
    """{title: Costs}. All are written before the first is applied: a virtual machine's speed changes within seconds."""
    seen = {pair.title: [] for pair in pairs}
    for _ in range(rounds):
        written = {pair.title: _written(pair, load) for pair in random.sample(pairs, len(pairs))}
        for title, apply in written.items():
            seen[title].append(apply())
    return seen


def in_turns(pairs, rounds, measure):
    """{title: results}; who begins changes."""
    seen = {pair.title: [] for pair in pairs}
    for number in range(rounds):
        for pair in pairs if number % 2 else pairs[::-1]:
            seen[pair.title].append(measure(pair))
    return seen


def _compare(servers, table, rounds, loads):
    kinds = rivals.Quorum, rivals.Pglogical, rivals.MergedColumns, rivals.Logical
    for name, load in loads.items():
        seen = backlogs([servers[kind] for kind in kinds], rounds, load)
        ours, theirs, merged, plain = (seen[kind.title] for kind in kinds)

        def figures(field, title, costs):
            return title, [getattr(found, field) for found in costs]
        table.row(f"{name}: µs of processor to apply a row", figures("receiving", "pgquorum", ours),
                  figures("receiving", "pglogical", theirs), "≤1.0")
        table.row("the same with metadata beside each row", figures("receiving", "column_level", merged),
                  figures("receiving", "pglogical", theirs), "≤1.3")
        table.row("µs of processor to decode and send a row", figures("sending", "pgquorum", ours),
                  figures("sending", "pglogical", theirs))
        table.row("rows applied a second", figures("rate", "pgquorum", ours), figures("rate", "pglogical", theirs), "≥1.0")
        table.row("bytes on the wire a row", figures("size", "pgquorum, zstd", ours), figures("size", "pgoutput", plain), "≤0.3")


def small(servers, table, rounds):
    _compare(servers, table, rounds, SMALL)


def large(servers, table, rounds):
    _compare(servers, table, rounds, LARGE)


def appliers(servers, table, rounds):
    """What four of them cost where applying waits for nothing, and what they bring where each row waits for 1 ms."""
    kinds = rivals.SeveralAppliers, rivals.Quorum
    pairs = [servers[kind] for kind in kinds]
    update = SMALL["updates, 1 a transaction"]
    four, one = backlogs(pairs, rounds, update).values()
    table.row("updates, 1 a transaction: µs of processor to apply a row", ("4 appliers", [c.receiving for c in four]),
              ("1 applier", [c.receiving for c in one]))
    table.row("rows applied a second", ("4 appliers", [c.rate for c in four]), ("1 applier", [c.rate for c in one]))
    for pair in pairs:
        pair.at("node2", "CREATE FUNCTION nap() RETURNS trigger LANGUAGE plpgsql AS"
                         " 'BEGIN PERFORM pg_sleep(0.001); RETURN NULL; END';"
                         " CREATE TRIGGER nap AFTER UPDATE ON items FOR EACH ROW EXECUTE FUNCTION nap();"
                         " ALTER TABLE items ENABLE ALWAYS TRIGGER nap")
    few = update._replace(transactions=500)
    four, one = ([c.rate for c in costs] for costs in backlogs(pairs, rounds, few).values())
    table.row("the same, each row waits for 1 ms", ("4 appliers", four), ("1 applier", one), "≥3.0")
    for pair in pairs:
        pair.at("node2", "DROP TRIGGER nap ON items; DROP FUNCTION nap()")


def peers(servers, table, rounds):
    """A further peer costs its sender; the decoder works once for all."""
    pairs = [servers[rivals.ThreeSites], servers[rivals.Logical]]
    for name, load in {**SMALL, **LARGE}.items():
        ours, theirs = ([c.sending for c in costs] for costs in backlogs(pairs, rounds, load).values())
        table.row(f"{name}: µs of processor that a further peer costs the sending server a row",
                  ("pgquorum", [both / 2 for both in ours]), ("walsender", theirs), "≤0.25")


def lag(servers, table, rounds):
    def median(pair):
        pair.at("node2", "TRUNCATE seen")
        pair.pgbench("INSERT INTO ticks VALUES (nextval('ids'))", "-c", 1, "-R", 500, "-T", 3, options="")
        pair.await_applied()
        return pair.at("node2", "SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY lag_ms) FROM seen")[0][0]
    kinds = rivals.Quorum, rivals.Pglogical, rivals.Logical
    ours, *others = in_turns([servers[kind] for kind in kinds], rounds, median).items()
    for other in others:
        table.row("median lag at 500 inserts a second, ms", ours, other, "≤1.5")
