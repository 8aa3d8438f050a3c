"""How long a site takes to join with a copy of the schema and all rows, beside pg_dump | psql of the same database."""
import time
from collections.abc import Callable

from comparison import Comparison
from effort import effort
from pgquorum_tap.cluster import bindir, run
from pgquorum_tap.sites import GROUP, Sites
from pgquorum_tap.waiting import wait_for
from psycopg2.errors import ObjectNotInPrerequisiteState
from rivals import BODY, SETTINGS, Rivals

ORDERS = effort(300_000, 5_000)  # and ten times as many; a tenth as many customers
SCHEMA = f"""
CREATE SCHEMA shop;
CREATE TABLE shop.customers AS SELECT i::bigint AS id, {BODY} AS name FROM generate_series(1, %(rows)s / 10) i;
CREATE TABLE shop.orders AS SELECT i::bigint AS id, 1 + (random() * (%(rows)s / 10 - 1))::bigint AS customer,
  (random() * 1000)::numeric(8, 2) AS amount, now() AS placed, {BODY} AS note FROM generate_series(1, %(rows)s) i;
ALTER TABLE shop.customers ADD PRIMARY KEY (id);
ALTER TABLE shop.orders ADD PRIMARY KEY (id), ADD FOREIGN KEY (customer) REFERENCES shop.customers;
CREATE INDEX ON shop.orders (customer)"""


def _timed(sites: Sites, work: Callable[[Sites], None]) -> float:
    sites.at("node2", "DROP SCHEMA IF EXISTS shop CASCADE")
    sites.at("node2", "CHECKPOINT")
    began = time.monotonic()
    work(sites)
    return time.monotonic() - began


def _dump(sites: Sites) -> None:
    source, target = (f"-h 127.0.0.1 -p {sites.nodes[node].port} -U postgres postgres" for node in sites.names())
    dump = f"{bindir()}/pg_dump -n shop {source} | grep -v zz_pgquorum_guard"
    run("bash", "-o", "pipefail", "-c", f"{dump} | {bindir()}/psql -q -v ON_ERROR_STOP=1 {target}", timeout=1800)


def _join(sites: Sites) -> None:
    place = f"host=127.0.0.1 port={sites.nodes['node1'].port} user=postgres"
    wait_for(lambda: sites.at("node2", "SELECT system.join_replication_group(%s, %s, copy_schema => true)", (GROUP, place)),
             "its former group is gone", errors=ObjectNotInPrerequisiteState)
    sites.await_value("node2", "SELECT count(*) FROM pg_trigger WHERE tgname = 'zz_pgquorum_joining'", 0, timeout=1800)


def _measure(rows: int, rounds: int) -> tuple[list[float], list[float]]:
    """Seconds of each round: joining, and dumping."""
    joins, dumps = [], []
    with Sites(settings=SETTINGS | {"max_parallel_maintenance_workers": 0}) as sites:
        sites.up()
        sites.at("node1", SCHEMA, {"rows": rows})
        sites.at("node1", "VACUUM ANALYZE")
        sites.at("node1", f"SELECT system.create_replication_group('{GROUP}'), system.add_replicated_schema('{GROUP}', 'shop')")
        for _ in range(rounds):
            dumps.append(_timed(sites, _dump))
            joins.append(_timed(sites, _join))
            assert sites.value("SELECT count(*) FROM shop.orders", node="node2") == rows
            sites.at("node2", f"SELECT system.leave_replication_group('{GROUP}')")
    return joins, dumps


def initial_copy(_servers: Rivals, table: Comparison, rounds: int) -> None:
    joins = {}
    for rows in (ORDERS, 10 * ORDERS):
        joins[rows], dumps = _measure(rows, rounds)
        table.row(f"initial copy of {rows} orders: seconds", ("pgquorum", joins[rows]), ("pg_dump, psql", dumps), "≤2")
    large, small = ((f"{rows} orders", [1e6 * took / rows for took in joins[rows]]) for rows in (10 * ORDERS, ORDERS))
    table.row("initial copy: µs a row", large, small, "≤1.3")
