#!/usr/bin/python3
"""A tenant's work goes to its group whole or in batches, and does what it does on ordinary tables."""
import io

from pgquorum_tap import main
from pgquorum_tap.backup import error_of
from pgquorum_tap.sharding import AdminSession, Session, await_lock_waits, in_background
from pgquorum_tap.tenants import logging_groups, requests, rows_sent, tickets
from pgquorum_tap.twins import Twins


def unneeded_functions_and_triggers_do_not_run(test, cluster):
    twins = tickets(cluster, "lazy")
    twins.script("""
        SELECT coalesce(id, never()), CASE WHEN id < 0 THEN never() END FROM tickets WHERE tenant = 1 ORDER BY id LIMIT 1
        SELECT never() FROM tickets WHERE tenant = 1 AND id < 0 LIMIT 1
        DELETE FROM notes WHERE coalesce(id, never()) IS NULL
        CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'fired'; END$$""")
    for level in ("STATEMENT", "ROW"):
        twins.script(f"""
        CREATE OR REPLACE TRIGGER fail AFTER INSERT ON tickets FOR EACH {level} EXECUTE FUNCTION fail()
        INSERT INTO tickets VALUES (1, 1) -- 23505
        WITH unread AS (INSERT INTO tickets VALUES (1, 1)) SELECT 1 -- 23505
        MERGE INTO tickets USING (SELECT) s ON false WHEN NOT MATCHED THEN INSERT VALUES (1, 1) -- 23505""")
        copy = twins.spread.connection.cursor().copy_expert
        assert "duplicate key" in str(error_of(copy, "COPY tickets (tenant, id) FROM STDIN", io.StringIO("1\t1\n")))
    twins.script("""
        CREATE OR REPLACE TRIGGER fail AFTER INSERT ON tickets EXECUTE FUNCTION fail()
        ALTER TABLE tickets ALTER opened SET DEFAULT clock_timestamp()""")
    for security in ("INVOKER", "DEFINER"):
        twins.script(f"ALTER FUNCTION fail SECURITY {security}")
        assert "duplicate key" in str(error_of(copy, "COPY tickets (tenant, id) FROM STDIN", io.StringIO("1\t1\n")))


def groups_send_only_the_page(test, cluster):
    twins = tickets(cluster, "pager")
    for most, query in (
            (5, "SELECT to_char(opened, 'DD Mon') FROM tickets WHERE tenant = 1 ORDER BY id DESC LIMIT 5 OFFSET 3"),
            (10, "SELECT to_char(opened, 'DD Mon') FROM tickets ORDER BY id, tenant LIMIT 5"),
            (5, "SELECT opened::text FROM tickets JOIN notes USING (tenant, id) WHERE tenant = 1 ORDER BY id LIMIT 5"),
            (3, "SELECT concat(id % 3, max(id), rank() OVER (ORDER BY id % 3)) FROM tickets WHERE tenant = 1 GROUP BY id % 3"),
            (7, "SELECT t FROM tickets t WHERE tenant = (SELECT 2) ORDER BY title NULLS FIRST LIMIT 5 OFFSET 2"),
            (12, "SELECT * FROM (SELECT -id n FROM tickets UNION ALL SELECT id FROM notes) u ORDER BY abs(n), n LIMIT 3"),
            (300, "SELECT t FROM tickets t WHERE tenant = 1 ORDER BY votes FETCH FIRST 2 ROWS WITH TIES"),
            (300, "SELECT id FROM tickets WHERE tenant = 1 AND to_char(opened, 'DD') = '09' ORDER BY id LIMIT 2")):
        assert rows_sent(twins, query) <= most, query


def policies_go_along_and_hide_their_rows(test, cluster):
    twins = tickets(cluster, "guarded")
    twins.script("""
        ALTER TABLE tickets ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; SET app.tenant = 2
        ALTER TABLE notes ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY
        CREATE POLICY own ON tickets USING (tenant = current_setting('app.tenant')::int AND id + 0 + 0 + 0 + 0 <> 7)
        CREATE POLICY shown ON notes USING (NOT hidden)""")
    for most, query in (
            (5, "SELECT * FROM tickets ORDER BY id DESC LIMIT 5"),
            (5, "SELECT * FROM tickets WHERE 1 / (id - 7) = 0 ORDER BY id LIMIT 5"),
            (1, "SELECT count(*) FROM tickets JOIN notes USING (tenant, id)"),
            (1, "SELECT count(*), count(hidden) FROM tickets LEFT JOIN notes USING (tenant, id)"),
            (1, "SELECT count(*) FROM tickets t WHERE EXISTS (SELECT FROM notes WHERE tenant = t.tenant AND id = t.id)")):
        assert rows_sent(twins, query) <= most, query
    assert twins.spread.scans("UPDATE tickets SET title = title")[0]["Remote SQL"].startswith("UPDATE")
    twins.script("""
        SELECT id FROM tickets GROUP BY id HAVING 1 / (id - 7) = 0
        SELECT count(*) FROM (SELECT 1 / (id - 7) q FROM tickets) s WHERE q = 0
        SELECT count(*) FROM notes n JOIN tickets t ON n.tenant = t.tenant AND 1 / (t.id - 7) = 1
        SELECT count(*) FROM notes LEFT JOIN tickets t USING (tenant) WHERE 1 / (t.id - 7) = 1
        SELECT count(*) FROM notes FULL JOIN tickets USING (tenant, id)
        UPDATE tickets SET title = 'seen' WHERE 1 / (id - 7) = 0
        UPDATE notes SET hidden = true -- 42501
        INSERT INTO tickets VALUES (2, 1), (3, 1) ON CONFLICT DO NOTHING -- 42501
        DELETE FROM notes WHERE id < 20
        SET plan_cache_mode = force_generic_plan; PREPARE own AS SELECT max(tenant) FROM tickets; EXECUTE own
        SET app.tenant = 3; EXECUTE own
        ALTER POLICY own ON tickets USING (tenant = (SELECT current_setting('app.tenant')::int))""")
    assert rows_sent(twins, "SELECT * FROM tickets ORDER BY id DESC LIMIT 5") == 5


def queues_lock_only_what_they_take(test, cluster):
    twins = tickets(cluster, "worker")
    first, second = twins.spread, Session(cluster, user="worker", options="-c search_path=worker_spread")
    queue = "SELECT id FROM tickets WHERE tenant = 1 AND votes = 0 ORDER BY id"
    take = f"{queue} LIMIT 2 FOR UPDATE SKIP LOCKED"
    assert rows_sent(twins, take) == 2
    assert requests(cluster, twins, f"{queue} FOR SHARE") < 5
    for statement, free in ((take, 3), (f"{queue} LIMIT 1 FOR UPDATE", 2), (f"{queue} LIMIT 1 OFFSET 2 FOR UPDATE", 4),
                            (f"DECLARE c CURSOR FOR {queue} LIMIT 9 FOR UPDATE; FETCH c", 2),
                            (f"DO 'DECLARE n int; BEGIN {queue} FOR UPDATE INTO n; END'", 2),
                            (f"SAVEPOINT s; {take}; ROLLBACK TO s", 1),
                            (f"WITH n AS ({take}) UPDATE tickets t SET votes = 1 FROM n WHERE tenant = 1 AND t.id = n.id", 3)):
        first(f"BEGIN; {statement}")
        assert second(take) == [(free,), (free + 1,)], statement
        first("ROLLBACK")
    vote = "UPDATE tickets SET votes = votes + 1 WHERE tenant = 1 AND id = 1 RETURNING votes"
    upsert = "INSERT INTO tickets AS t VALUES (1, 1) ON CONFLICT (tenant, id) DO UPDATE SET votes = t.votes + 1 RETURNING votes"
    for statement, outcome in ((f"{queue} LIMIT 1 FOR UPDATE", [(2,)]), (vote, [(3,)]), (upsert, [(5,)]),
                               (f"SET transaction_isolation = 'repeatable read'; {vote}", "40001"),
                               (f"SET transaction_isolation = 'repeatable read'; {upsert}", "40001")):
        first(f"BEGIN; {vote}")
        second.fails("SELECT FROM tickets WHERE tenant = 1 FOR UPDATE NOWAIT", "55P03")
        waiting = in_background(second.outcome, statement)
        await_lock_waits(cluster.groups["shard1" if cluster.key_at("worker_spread.tickets", "shard1") == 1 else "shard2"])
        first("COMMIT")
        assert waiting.result() == outcome, statement


def changes_and_upserts_go_in_batches(test, cluster):
    twins = tickets(cluster, "writer")
    upsert = "INSERT INTO tickets AS t {} ON CONFLICT (tenant, id) DO UPDATE SET votes = t.votes + 1".format
    for statement in ("UPDATE tickets SET votes = id, title = to_char(opened, 'Dy') WHERE tenant = 1",
                      "UPDATE tickets SET votes = votes + 1", "DELETE FROM notes WHERE tenant = 1",
                      upsert("SELECT 1, generate_series(100, 500)") + " WHERE t.id <> 200 RETURNING *",
                      "INSERT INTO tickets SELECT 2, i / 2 FROM generate_series(400, 800) i ON CONFLICT DO NOTHING RETURNING id"):
        assert requests(cluster, twins, statement) < 10, statement
    twins.script(f"""
        {upsert("SELECT i % 6, i FROM generate_series(280, 320) i")}
        {upsert("VALUES (1, 1), (1, 1)")} -- 21000
        {upsert("VALUES (1, 1), (1, 1)")} WHERE false
        {upsert("VALUES (1, 900), (1, 900)")} -- 21000
        {upsert("VALUES (1, 900), (1, NULL)")} -- 23502
        {upsert("VALUES (1, 1), (1, 1)")}, id = 901
        CREATE FUNCTION total() RETURNS int LANGUAGE sql AS 'SELECT count(*) FROM tickets'
        {upsert("SELECT 1, i, total() FROM generate_series(910, 913) i")}
        CREATE FUNCTION meddle() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN
          DELETE FROM tickets WHERE tenant = 1 AND id <> OLD.id; RETURN NEW; END$$
        CREATE TRIGGER meddle BEFORE UPDATE ON tickets FOR EACH ROW EXECUTE FUNCTION meddle()
        UPDATE tickets SET votes = 0 WHERE tenant = 1 AND id < 9 -- 27000
        CREATE FUNCTION purge() RETURNS int LANGUAGE sql AS 'DELETE FROM tickets WHERE tenant = 1; SELECT 9'
        DROP TRIGGER meddle ON tickets; UPDATE tickets SET votes = 0 WHERE tenant = 1 AND id < (SELECT purge()) -- 27000
        TABLE tickets""")


def foreign_keys_are_checked_in_batches(test, cluster):
    twins = tickets(cluster, "linker", """
        CREATE TABLE kinds (kind text PRIMARY KEY); CREATE TABLE here (n int PRIMARY KEY);
        INSERT INTO kinds VALUES ('a'); INSERT INTO here VALUES (1);
        CREATE TABLE links (k int, tenant bigint, id int, kind varchar REFERENCES kinds, n int REFERENCES here,
                            FOREIGN KEY (tenant, id) REFERENCES tickets MATCH FULL)""", kinds=None, links="k")
    assert requests(cluster, twins, "INSERT INTO notes SELECT 1, nullif(i, 9) FROM generate_series(1, 300) i") < 6
    assert requests(cluster, twins, "INSERT INTO links SELECT i, 1 + i % 6, i, 'a', 1 FROM generate_series(1, 300) i") < 16
    for row in ("1, 999, 'a', 1", "1, NULL, 'a', 1", "1, 1, 'b', 1", "1, 1, 'a', 2"):
        twins.script(f"INSERT INTO links VALUES (1, 1, 1, 'a', 1), (1, {row}) -- 23503")
        assert twins.plain.error.diag.message_detail == twins.spread.error.diag.message_detail
    twins.script("""
        WITH new AS (INSERT INTO tickets VALUES (1, 400), (1, 401) RETURNING tenant, id) INSERT INTO notes TABLE new
        BEGIN; SET CONSTRAINTS ALL DEFERRED; INSERT INTO notes VALUES (1, 500), (1, 501), (1, 502)
        DELETE FROM notes WHERE id = 500; UPDATE notes SET id = 1 WHERE tenant = 1 AND id = 501
        INSERT INTO tickets VALUES (1, 502); COMMIT
        BEGIN; SET CONSTRAINTS ALL DEFERRED; INSERT INTO notes VALUES (1, 600), (1, 601)
        SAVEPOINT s; INSERT INTO tickets VALUES (1, 600), (1, 601); SET CONSTRAINTS ALL IMMEDIATE; ROLLBACK TO s
        COMMIT -- 23503
        TABLE notes""")
    twins.spread("BEGIN; INSERT INTO notes VALUES (2, 201), (2, 202)")
    AdminSession(cluster).fails("SELECT FROM linker_spread.tickets WHERE tenant = 2 AND id = 202 FOR UPDATE NOWAIT", "55P03")
    twins.spread("ROLLBACK")


def a_locked_reference_row_gets_no_children(test, cluster):
    keeper, buyer = Session(cluster), Session(cluster)
    for key in ("PRIMARY KEY", "UNIQUE"):
        keeper(f"""CREATE TABLE products (id int {key}); INSERT INTO products VALUES (1), (2);
                   CREATE TABLE orders (customer int, product int REFERENCES products (id));
                   SELECT system.create_reference_table('products'), system.distribute_table('orders', 'customer', 2)""")
        for customer in [cluster.key_at("orders", group) for group in cluster.groups]:
            insert = f"INSERT INTO orders VALUES ({customer}, 1), ({customer}, 1)"
            keeper("BEGIN; SELECT FROM products WHERE id = 1 FOR UPDATE")
            buyer.fails(f"SET lock_timeout = 50; {insert}", "55P03")
            keeper("ROLLBACK")
            buyer(f"BEGIN; {insert}")
            assert keeper("TABLE products FOR UPDATE SKIP LOCKED") == [(2,)]
            keeper.fails("TABLE products FOR UPDATE NOWAIT", "55P03")
            buyer("ROLLBACK")
        keeper("DROP TABLE orders, products")


def text_search_runs_at_the_groups(test, cluster):
    twins = tickets(cluster, "seeker", """CREATE INDEX ON tickets USING gin (to_tsvector('english', title));
                                          CREATE TEXT SEARCH CONFIGURATION own (COPY = simple)""")
    search = "SELECT id FROM tickets WHERE tenant = 1 AND to_tsvector('{}', title) @@ to_tsquery({})".format
    for words in ("'english', 'topic77'", "'topic77'", "'own', 'topic77'"):
        assert rows_sent(twins, search("english", words)) == 1
        assert twins.spread.scans(search("english", words))[0]["Rows Scanned"] < 9
    assert twins.same(search("english", "'the'")) == []
    assert twins.same(search("own", "'topic77'")) == [(77,)]
    twins.script("PREPARE dutch AS " + search("dutch", "'topic77'") + "; EXECUTE dutch")
    alter = "ALTER TEXT SEARCH DICTIONARY dutch_stem (language = english)"
    for group in cluster.groups.values():
        AdminSession(group)(alter)
    twins.spread.fails("EXECUTE dutch", "55000")
    AdminSession(cluster)(alter)
    assert twins.same("EXECUTE dutch") == [(77,)]


def extensions_run_where_the_groups_have_them(test, cluster):
    AdminSession(cluster)("CREATE EXTENSION citext; CREATE EXTENSION pg_trgm")
    twins = Twins(cluster, "mailer", """SELECT set_config('search_path', current_schema || ', public', false);
        CREATE TABLE members AS SELECT 1 tenant, id, ('Member' || id)::citext address, md5(id::text)
          FROM generate_series(1, 3000) id;
        CREATE INDEX ON members (tenant, address DESC);
        CREATE TABLE invited AS SELECT tenant, upper(address)::citext address FROM members WHERE id < 6""",
                  {"members": "tenant", "invited": "tenant"}, chunks=2)
    join = "SELECT id, address FROM invited JOIN members USING (tenant, address)"
    assert len(twins.same(join)) == 5
    assert all(scan["Actual Loops"] == 1 for scan in twins.spread.scans(join))
    unique = "ALTER TABLE members ADD PRIMARY KEY (tenant, address)"
    for group in cluster.groups.values():
        twins.spread.fails(unique, "0A000")
        AdminSession(group)("CREATE EXTENSION citext; CREATE EXTENSION pg_trgm")
    twins.script(f"{unique}; CREATE INDEX ON members USING gin (md5 gin_trgm_ops); ANALYZE members")
    for query in (join, "SELECT * FROM members WHERE tenant = 1 AND address = 'MEMBER7'",
                  "SELECT id FROM members WHERE md5 LIKE '%c4ca42%'"):
        assert 0 < rows_sent(twins, query) <= 5 and twins.spread.scans(query)[0]["Rows Scanned"] < 50, query
    twins.script("""
        CREATE TYPE rank AS ENUM ('low'); ALTER TABLE invited ADD note text DEFAULT 'a, b', ADD rank rank DEFAULT 'low'
        CREATE UNIQUE INDEX ON invited (note, rank, address, tenant)""")
    for row in ("members VALUES (1, 0, 'mEMBER7')", "members VALUES (1, 0, 'Member7')", "invited VALUES (1, 'MEMBER1')"):
        twins.script(f"INSERT INTO {row} -- 23505")
        assert twins.plain.error.diag.message_detail == twins.spread.error.diag.message_detail, twins.spread.error
    twins.script("""
        INSERT INTO members VALUES (1, 0, 'mEMBER7'), (1, 0, 'a') ON CONFLICT (tenant, address) DO UPDATE SET id = -1 RETURNING *
        UPDATE members SET id = -2 WHERE address = 'member8' RETURNING address
        SELECT count(*) FROM members WHERE tenant = 1 AND address IN (SELECT address FROM invited WHERE tenant = 1)
        SELECT count(*) FROM members WHERE address IN ('MEMBER1', 'A') OR address LIKE 'mem%99' OR address::text = 'member2'
        SELECT count(*), count(j.id) FROM (invited NATURAL LEFT JOIN members) j
        SELECT count(*), max(address) FROM invited FULL JOIN members USING (tenant, address)
        SELECT address FROM members WHERE tenant = 1 ORDER BY address LIMIT 2""")
    late = cluster.groups["shard1"]
    AdminSession(late)("CREATE DATABASE late")
    AdminSession(late, dbname="late")("CREATE EXTENSION IF NOT EXISTS pgquorum")
    add = "SELECT system.add_shard_group('late', conninfo || ' dbname=late') FROM pgquorum_internal.shard_group WHERE id = 0"
    assert "lacks extension" in AdminSession(cluster).fails(add, "55000").message_primary
    AdminSession(late, dbname="late")("CREATE EXTENSION citext; CREATE EXTENSION pg_trgm")
    AdminSession(cluster)(add)
    cluster.await_available()
    cluster.sql("SELECT system.move_chunk(system.chunk_of('mailer_spread.members', '1'), 'late', 'aggressive')")
    cluster.await_moves()
    assert rows_sent(twins, join) == 5


def a_plan_on_a_view_is_reused(test, cluster):
    twins = tickets(cluster, "reuser", "CREATE VIEW shown AS TABLE tickets;")
    twins.script("PREPARE q AS SELECT count(*) FROM shown JOIN notes USING (tenant, id) WHERE tenant = 1")
    assert rows_sent(twins, "EXECUTE q") == 1
    twins.script("""
        CREATE OR REPLACE VIEW shown AS SELECT * FROM tickets WHERE id < 9
        EXECUTE q
        EXECUTE q
        REVOKE SELECT ON shown FROM reuser
        EXECUTE q -- 42501""")


main(a_plan_on_a_view_is_reused,
     unneeded_functions_and_triggers_do_not_run, groups_send_only_the_page, policies_go_along_and_hide_their_rows,
     queues_lock_only_what_they_take, changes_and_upserts_go_in_batches, foreign_keys_are_checked_in_batches,
     a_locked_reference_row_gets_no_children, text_search_runs_at_the_groups, extensions_run_where_the_groups_have_them,
     shared=logging_groups)
