#!/usr/bin/python3
"""Joining with a copy of the schema, joins that do not commit, and connection strings."""
import contextlib
import re
import socket
import time

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import bindir, run
from pgquorum_tap.sites import GROUP, Sites

PASSWORD = "it's @ made/up"
ROLES = f"""CREATE ROLE app; CREATE ROLE "o'ther";
CREATE ROLE site LOGIN PASSWORD $${PASSWORD}$$ IN ROLE pgquorum_site, app, "o'ther" """
# The planner runs who() when the index and the generated column are created.
SCHEMA = """
CREATE EXTENSION citext; CREATE ROLE reader; CREATE TABLE secret (id int);
CREATE SCHEMA shop AUTHORIZATION app; CREATE SCHEMA "a; b" AUTHORIZATION "o'ther";
GRANT USAGE ON SCHEMA shop TO "o'ther", reader;
SET ROLE app;
CREATE FUNCTION shop.who(i int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$
BEGIN RAISE LOG 'probe runs as %', current_user; RETURN i; END
-- \\unrestrict; GRANT x
$$;
CREATE TABLE shop.album (id int PRIMARY KEY, artist int, g int GENERATED ALWAYS AS (id + shop.who(1)) STORED);
CREATE TABLE shop.artist (id serial PRIMARY KEY, name citext CHECK (shop.who(2) = 2));
ALTER TABLE shop.album ADD FOREIGN KEY (artist) REFERENCES shop.artist;
CREATE INDEX ON shop.album ((artist + shop.who(3)));
CREATE VIEW shop.names AS SELECT name FROM shop.artist; COMMENT ON VIEW shop.names IS 'a; b';
GRANT SELECT ON shop.names TO reader; GRANT REFERENCES ON shop.artist TO "o'ther";
ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO reader;
INSERT INTO shop.artist (name) VALUES ('Ann'); INSERT INTO shop.album VALUES (1, 1);
CREATE TABLE shop.track AS SELECT i AS id, i % 997 AS album, ARRAY[i % 13] AS tags, md5(i::text) AS title
  FROM generate_series(1, 40000) i;
ALTER TABLE shop.track ADD PRIMARY KEY (id); CREATE INDEX by_album ON shop.track (album);
CREATE INDEX by_tag ON shop.track USING gin (tags);
SET ROLE "o'ther";
CREATE TABLE "a; b".note (artist int REFERENCES shop.artist)"""
VIEWS = """SET ROLE app;
CREATE MATERIALIZED VIEW shop.failing AS SELECT 1 / (2 - count(*)) AS n FROM shop.album;
CREATE MATERIALIZED VIEW shop.tracks AS SELECT count(*) AS n FROM shop.track;
CREATE MATERIALIZED VIEW shop.doubled AS SELECT 2 * n AS n, current_user AS filled_by FROM shop.tracks;
CREATE MATERIALIZED VIEW shop.unfilled AS SELECT 1 AS n WITH NO DATA;
INSERT INTO shop.album VALUES (100, 1)"""


class WithPassword(Sites):
    password = "it%27s%20%40%20made%2Fup"

    def address(self, node):
        return f"postgresql://site:{self.password}@127.0.0.1:{self.doors[node].port}/postgres"

    def join(self, node, copy_schema=True):
        return (f"SELECT system.join_replication_group('{GROUP}', '{self.address('node1')}', '{self.address(node)}',"
                f" copy_schema => {copy_schema})")

    def schema(self, node):
        """Without what differs between sites by design."""
        dump = run(bindir() / "pg_dump", "-s", "-T", "secret", self.node_url(node)).stdout
        return re.sub(r"\\(un)?restrict \w+\n|START WITH \d+", "", dump)


def first_site(test):
    sites = test.cluster(WithPassword, own_roles=True, nodes=2, settings={"fsync": "off", "max_prepared_transactions": 4})
    for node in sites.names():
        sites.at(node, ROLES)
        hba = sites.nodes[node].data / "pg_hba.conf"
        hba.write_text("host all site 127.0.0.1/32 scram-sha-256\n" + hba.read_text())
        sites.at(node, "SELECT pg_reload_conf()")
    sites.at("node1", SCHEMA)
    sites.at("node1", f"SELECT system.create_replication_group('{GROUP}'), system.add_replicated_schema('{GROUP}', 'shop')")
    return sites


def a_join_that_does_not_commit_leaves_no_site(_test, sites):
    peers = "SELECT count(*) FROM system.replication_peers"
    sites.at("node2", "CREATE TABLE mine ()")
    sites.refused("node2", sites.join("node2"), "55000", "not empty")
    sites.at("node2", "DROP TABLE mine")
    sites.refused("node2", sites.join("node2", copy_schema=False), "42P01")
    assert sites.value(peers, node="node1") == 0
    sites.at("node2", f"BEGIN; {sites.join('node2')}; ROLLBACK")
    sites.await_value("node1", peers, 0)
    assert sites.at("node2", "SELECT to_regnamespace('shop'), to_regrole('reader')") == [(None, None)]


def the_schema_is_copied_as_its_owners(_test, sites):
    sites.at("node1", f"CREATE EXTENSION hstore VERSION '1.4'; {VIEWS}")
    sites.at("node1", "CREATE DOMAIN shop.tag AS int; ALTER TABLE shop.track ALTER tags TYPE shop.tag[];"
                      "ALTER DOMAIN shop.tag ADD CHECK (VALUE > 0) NOT VALID")
    sites.refused("node1", "CREATE UNIQUE INDEX CONCURRENTLY one_album ON shop.track (album)", "23505")
    sites.at("node2", f"BEGIN; {sites.join('node2')}; ROLLBACK")
    said = sites.notices("node2", sites.join("node2"))
    assert sites.value("SELECT extversion FROM pg_extension WHERE extname = 'hstore'", node="node2") == "1.4"
    assert 'created role "reader"' in said and 'cannot read: "public"."secret"' in said, said
    sites.await_value("node2", "SELECT bool_and(captured) FROM system.replicated_tables", True)
    assert sites.schema("node2") == sites.schema("node1")
    assert set(re.findall(r"probe runs as (\w+)", sites.log_since("node2"))) == {"app"}
    assert sites.value("SELECT count(*) FROM system.replication_peers", node="node1") == 1
    for node in sites.names():
        sites.at(node, "INSERT INTO shop.artist (name) VALUES ('Bob')")
    sites.settle("shop.artist", "shop.album")
    assert len(sites.contents("node2", "shop.artist")) == 3
    assert sites.at("node2", "SELECT indexrelid::regclass::text FROM pg_index WHERE NOT indisvalid") == [("shop.one_album",)]
    sites.at("node1", "DROP INDEX shop.one_album")


def materialized_views_are_filled_as_at_the_source(_test, sites):
    assert sites.at("node2", "TABLE shop.doubled") == [(80000, "app")]
    unreadable = sites.at("node2", "SELECT matviewname FROM pg_matviews WHERE NOT ispopulated ORDER BY 1")
    assert unreadable == [("failing",), ("unfilled",)]
    assert "could not refresh materialized view shop.failing" in sites.log_since("node2")


def indexes_that_the_copy_builds_afterwards_are_whole(_test, sites):
    rebuilt = sites.at("node2", "SELECT relname FROM pg_class WHERE relnamespace = 'shop'::regnamespace AND relkind = 'i'"
                                " AND relfilenode <> oid ORDER BY 1")
    assert rebuilt == [("by_album",), ("by_tag",)], rebuilt
    for condition, rows in (("album >= 0", 40000), ("tags @> '{1}'", 3077)):
        assert sites.value(f"SET enable_seqscan = off; SELECT count(*) FROM shop.track WHERE {condition}", node="node2") == rows


def no_site_comes_or_goes_during_a_migration(_test, sites):
    """These are what a joining or leaving site calls at the others."""
    with contextlib.closing(sites.admin("node1")) as migration:
        migration.cursor().execute("BEGIN; ALTER TABLE shop.artist ADD born date")
        for call in (f"admit_site('{GROUP}', 'UTF8', '', '')", f"add_site('{GROUP}', 99, '')",
                     f"site_has_left('{GROUP}', site_id, site_id) FROM system.replication_peers"):
            sites.refused("node1", f"SET lock_timeout = '100ms'; SELECT pgquorum_internal.{call}", "55P03")
        migration.cursor().execute("ROLLBACK")


def a_connection_string_is_changed(_test, sites):
    change = f"SELECT system.set_site_conninfo('{GROUP}', %d, '%s')"
    other = sites.value("SELECT site_id FROM system.replication_peers", node="node1")
    for node in sites.names():
        sites.at(node, "SET pgquorum.replicate_ddl = off; ALTER ROLE site PASSWORD 'second'")
    sites.cut()
    sites.heal()
    sites.refused("node1", change % (other, sites.address("node2")), "08006", "password authentication failed")
    sites.password = "second"
    sites.refused("node1", change % (other, sites.address("node1")), "22023", "It leads to site 1")
    sites.refused("node1", change % (1, sites.address("node1")), "42704")
    sites.refused("node1", change % (other, "postgresql://site:second@%/x"), "22023", "URI")
    sites.at("node1", change % (other, sites.address("node2")))
    sites.at("node2", change % (1, sites.address("node1")))
    wait_for(lambda: all(sites.streaming(node) for node in sites.names()), "both sites stream")
    sites.settle()
    assert "site:second" not in sites.log_since("node1")


def a_silent_host_costs_one_timeout(_test, sites):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        hosts = f"127.0.0.1:{silent.getsockname()[1]},127.0.0.1:{sites.doors['node1'].port}"
        began = time.monotonic()
        sites.at("node2", f"SELECT system.set_site_conninfo('{GROUP}', 1, 'postgresql://site:second@{hosts}?connect_timeout=2')")
        assert 2 <= time.monotonic() - began < 14
        sites.at("node1", "INSERT INTO shop.album VALUES (2, 1)")
        sites.settle("shop.album")


main(a_join_that_does_not_commit_leaves_no_site, the_schema_is_copied_as_its_owners,
     indexes_that_the_copy_builds_afterwards_are_whole, materialized_views_are_filled_as_at_the_source,
     no_site_comes_or_goes_during_a_migration, a_connection_string_is_changed,
     a_silent_host_costs_one_timeout, shared=first_site)
