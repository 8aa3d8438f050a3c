#!/usr/bin/python3
"""A database of fusion tables is dumped, and restored in one transaction: the copy's own dump is the same. pgbench makes its
tables, and works on them, as they are."""
from pgquorum_tap import main
from pgquorum_tap.cluster import bindir, run
from pgquorum_tap.fusion import FusionServer

SCHEMA = """
CREATE TABLE customer (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, name text NOT NULL UNIQUE, note text,
  name_length int GENERATED ALWAYS AS (length(name)) STORED) USING fusion;
INSERT INTO customer (name, note) SELECT 'customer ' || i, repeat(md5(i::text), i % 400) FROM generate_series(1, 1000) i;
CREATE TABLE purchase (customer bigint REFERENCES customer, day date, price numeric CHECK (price > 0)) PARTITION BY RANGE (day);
SET default_table_access_method = fusion;
CREATE TABLE purchase_first PARTITION OF purchase FOR VALUES FROM ('2026-01-01') TO ('2026-07-01');
CREATE TABLE purchase_second PARTITION OF purchase FOR VALUES FROM ('2026-07-01') TO ('2027-01-01');
RESET default_table_access_method;
CREATE INDEX ON purchase (day DESC, customer) INCLUDE (price);
CREATE INDEX named ON customer (lower(name)) WHERE id > 10;
CREATE INDEX ON customer USING gin (to_tsvector('simple', name));
CREATE INDEX ON customer USING hash (note) WITH (fillfactor = 60);
CREATE INDEX ON customer USING brin (id int8_minmax_multi_ops (values_per_range = 16));
ALTER TABLE customer ADD EXCLUDE USING gist (int8range(id, id + 1) WITH &&);
INSERT INTO purchase SELECT i % 1000 + 1, '2026-01-01'::date + i % 365, i FROM generate_series(1, 5000) i;
CREATE MATERIALIZED VIEW sums USING fusion AS SELECT customer, sum(price) FROM purchase GROUP BY 1;
CREATE UNIQUE INDEX ON sums (customer);
"""


def restored_in_one_transaction(test):
    server = test.cluster(FusionServer)
    server.sql(SCHEMA)
    server.sql("CREATE DATABASE restored TEMPLATE template0")
    node = server.nodes["node1"]
    where = ("-h", node.host, "-p", str(node.port), "-U", server.account)

    def dump(database, *words):
        return run(bindir() / "pg_dump", *where, *words, database).stdout
    archive = server.directory / "dump"
    dump("postgres", "-Fc", "-f", archive)
    run(bindir() / "pg_restore", *where, "--single-transaction", "--exit-on-error", "-d", "restored", archive)

    def text(database):  # without the lines that hold a random word
        return [line for line in dump(database).splitlines() if not line.startswith(("\\restrict", "\\unrestrict"))]
    before = text("postgres")
    assert len(before) > 6000 and text("restored") == before
    found = run(bindir() / "psql", *where, "-XAt", "-d", "restored", "-c",
                "SELECT amname, count(*) FROM pg_class JOIN pg_am ON pg_am.oid::bigint = relam::bigint "
                "WHERE relnamespace = 'public'::regnamespace GROUP BY 1 ORDER BY 1; "
                "SELECT count(*) FROM system.fusion_check()").stdout.split()
    assert found == ["btree|1", "fusion|4", "fusion_brin|1", "fusion_btree|6", "fusion_gin|1", "fusion_gist|1", "fusion_hash|1",
                     "0"], found


def pgbench(test):
    server = test.cluster(FusionServer)
    server.sql("ALTER DATABASE postgres SET default_table_access_method = fusion")
    node = server.nodes["node1"]
    where = ("-h", node.host, "-p", str(node.port), "-U", server.owner_role, "postgres")
    run(bindir() / "pgbench", "-i", "-q", *where)
    run(bindir() / "pgbench", "-n", "-c", "4", "-t", "50", *where)
    assert server.value("SELECT count(*) FROM pg_class JOIN pg_am ON pg_am.oid = relam"
                        " WHERE relname LIKE 'pgbench%' AND relkind = 'r' AND amname = 'fusion'") == 4
    assert server.sql("""
        SELECT count(*), sum(delta) = (SELECT sum(abalance) FROM pgbench_accounts),
          sum(delta) = (SELECT sum(bbalance) FROM pgbench_branches) FROM pgbench_history""") == [(200, True, True)]
    assert server.sql("SELECT * FROM system.fusion_check()") == []


main(restored_in_one_transaction, pgbench)
