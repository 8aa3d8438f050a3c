#!/usr/bin/python3
"""Foreign keys go in batches also with ordinary tables, users' types and partitioned parents."""
from pgquorum_tap import main
from pgquorum_tap.sharding import AdminSession
from pgquorum_tap.tap import Unfit
from pgquorum_tap.tenants import (EVENTS, KINDS, in_batches, logging_groups, requests, same_error, same_locks,
                                  second_sessions, tickets)
from pgquorum_tap.twins import Twins


def an_ordinary_child_is_checked_in_batches(test, cluster):
    twins = tickets(cluster, "linker", KINDS + """
        CREATE TABLE links (tenant bigint, id int, kind int REFERENCES kinds, pad char(200) DEFAULT '',
                            FOREIGN KEY (tenant, id) REFERENCES tickets MATCH FULL DEFERRABLE) PARTITION BY LIST (tenant);
        CREATE TABLE first PARTITION OF links FOR VALUES IN (1); CREATE TABLE rest PARTITION OF links DEFAULT""", kinds=None)
    twins.plain, twins.spread = second_sessions(cluster, "linker")
    fill = "INSERT INTO links SELECT 1, generate_series({})".format
    in_batches(cluster, twins,
               "INSERT INTO links SELECT i % 6 + 1, i % 250 + 1, nullif(i % 9, 0) FROM generate_series(1, 3000) i",
               "UPDATE links SET id = id + id % 2", f"{fill('1, 200')}; UPDATE links SET pad = 'own'",
               f"""SET CONSTRAINTS ALL DEFERRED;
                   DO $$BEGIN FOR i IN 1..200 LOOP {fill('i, i')}; END LOOP; END$$""")
    for statement in (fill("200, 310"), "UPDATE links SET id = CASE id WHEN 150 THEN 999 ELSE id + 1 END WHERE tenant = 1",
                      "INSERT INTO links SELECT 1, nullif(i, 50) FROM generate_series(1, 99) i",
                      "CREATE TABLE new (kind int REFERENCES kinds); INSERT INTO new SELECT generate_series(1, 50); "
                      "TRUNCATE new; INSERT INTO new SELECT generate_series(180, 220)"):
        same_error(twins, statement, "23503")
    deferred = f"SET CONSTRAINTS ALL DEFERRED; {fill('260, 290')}"
    for statement in (fill("20, 40"), "UPDATE links SET id = id + (id % 3 = 0)::int",
                      f"{deferred}; DELETE FROM links WHERE id > 280; SET CONSTRAINTS ALL IMMEDIATE",
                      f"{deferred}; SAVEPOINT s; SET CONSTRAINTS ALL IMMEDIATE; ROLLBACK TO s; SET CONSTRAINTS ALL IMMEDIATE"):
        same_locks(cluster, twins, statement, "tenant, id FROM tickets", "id FROM kinds")
    twins.script("TABLE links")
    cluster.sql("GRANT pg_read_server_files, pg_write_server_files TO linker")
    file = cluster.value("SHOW data_directory") + "/links.copy"
    in_batches(cluster, twins, f"COPY (TABLE links) TO '{file}'; COPY links FROM '{file}'")


def an_ordinary_parent_acts_in_batches(test, cluster):
    twins = Twins(cluster, "sweeper", """
        CREATE TABLE users (id int PRIMARY KEY); INSERT INTO users SELECT generate_series(1, 2000);
        CREATE TABLE posts (k int DEFAULT 0, author int REFERENCES users ON DELETE CASCADE ON UPDATE CASCADE);
        CREATE TABLE likes (k int, fan int REFERENCES users ON DELETE SET NULL);
        CREATE TABLE bills (payer int REFERENCES users); INSERT INTO bills VALUES (950);
        INSERT INTO posts (author) SELECT generate_series(1, 1000); INSERT INTO likes SELECT i, i FROM generate_series(1, 600) i;
        CREATE TABLE seen (n int);
        CREATE FUNCTION watch() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN
          INSERT INTO seen SELECT count(*) FROM posts; RETURN NULL; END$$""", {"posts": "k", "likes": "k", "bills": "payer"})
    twins.plain, twins.spread = second_sessions(cluster, "sweeper")
    for statement in ("DELETE FROM users WHERE id < 600 AND id % 3 > 0", "UPDATE users SET id = -id WHERE id > 1600"):
        assert requests(cluster, twins, statement) < 120, statement
    same_error(twins, "DELETE FROM users WHERE id BETWEEN 940 AND 960", "23503")
    twins.script("""
        UPDATE users SET id = -id WHERE id BETWEEN 990 AND 1010
        BEGIN; SAVEPOINT s; DELETE FROM users WHERE id < 90; ROLLBACK TO s; DELETE FROM users WHERE id BETWEEN 0 AND 40; COMMIT
        BEGIN; SELECT FROM users FOR UPDATE; DELETE FROM users WHERE id BETWEEN 100 AND 140; COMMIT
        CREATE TRIGGER watch AFTER UPDATE ON users FOR EACH ROW EXECUTE FUNCTION watch()""")
    twins.plain, twins.spread = second_sessions(cluster, "sweeper")
    twins.script("""
        MERGE INTO users USING generate_series(700, 720) i ON id = i WHEN MATCHED AND id % 2 = 0 THEN DELETE
          WHEN MATCHED THEN UPDATE SET id = id
        CREATE OR REPLACE TRIGGER watch AFTER DELETE ON users FOR EACH ROW EXECUTE FUNCTION watch()
        DELETE FROM users WHERE id BETWEEN 800 AND 810
        TABLE seen
        TABLE posts
        TABLE likes""")


def ordinary_partitions_cascade_in_batches(test, cluster):
    twins = tickets(cluster, "divider", EVENTS + """
        CREATE TABLE marks (tenant int, day int, FOREIGN KEY (tenant, day) REFERENCES events ON DELETE CASCADE ON UPDATE CASCADE);
        CREATE TABLE pins (LIKE marks, FOREIGN KEY (tenant, day) REFERENCES events ON DELETE SET NULL (day) ON UPDATE CASCADE);
        INSERT INTO marks SELECT tenant, day FROM events; INSERT INTO pins TABLE marks; CREATE TABLE seen (n int);
        CREATE FUNCTION watch() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN
          INSERT INTO seen SELECT count(*) FROM marks; RETURN NULL; END$$""", marks="tenant", pins="tenant")
    in_batches(cluster, twins, "DELETE FROM events WHERE tenant = 1")
    same_locks(cluster, twins, "DELETE FROM events WHERE tenant = 2 AND day % 9 = 0", "* FROM marks")
    twins.script("""
        UPDATE events SET day = day + 500 WHERE tenant = 2 AND day < 9
        CREATE TRIGGER watch AFTER DELETE ON even FOR EACH ROW EXECUTE FUNCTION watch()
        SET enable_hashjoin = off; SET enable_mergejoin = off; SET enable_material = off; SET enable_seqscan = off
        DELETE FROM events USING generate_series(1, 20) i WHERE tenant = 3 + i % 2 AND day = i + i % 2 * 100""")
    assert twins.same("SELECT max(n) - min(n) FROM seen") == [(18,)], "the partitions take turns"
    in_batches(cluster, twins, "DELETE FROM events WHERE tenant > 4 AND day < 100")
    twins.script("TABLE seen\nTABLE marks\nTABLE pins")


def ordinary_rows_may_lie_far_apart(test, cluster):
    twins = Twins(cluster, "scatterer", KINDS + """
        CREATE TABLE wide (id int PRIMARY KEY, kind int REFERENCES kinds, pad char(500) DEFAULT '') WITH (fillfactor = 10);
        INSERT INTO wide SELECT generate_series(1, 3400); SET enable_seqscan = off;
        CREATE TABLE parts (id int REFERENCES wide ON DELETE CASCADE); INSERT INTO parts SELECT id FROM wide""",
                  {"kinds": None, "parts": "id"})
    apart = "id = ANY (ARRAY(SELECT generate_series(34, 3400, 34)))"
    same_error(twins, f"UPDATE wide SET kind = id / 17 + 1 WHERE {apart}", "23503")
    same_locks(cluster, twins, f"UPDATE wide SET kind = id / 17 WHERE {apart}", "id FROM kinds")
    in_batches(cluster, twins, f"UPDATE wide SET kind = id / 17 WHERE {apart}", f"DELETE FROM wide WHERE {apart}",
               "SET enable_hashjoin = off; SET enable_mergejoin = off; "
               "DELETE FROM wide USING generate_series(200, 1, -1) i WHERE id = i")
    twins.script("TABLE parts")


def keys_may_be_arrays_and_ranges(test, cluster):
    twins = Twins(cluster, "ranger", """
        CREATE COLLATION own FROM "C";
        CREATE VIEW source AS SELECT i, i % 5 k, ARRAY[i, NULL]::numeric[] path, int4range(0, i) span, i::text word
          FROM generate_series(1, 1500) i;
        CREATE TABLE paths (k int, path numeric[], PRIMARY KEY (k, path)) PARTITION BY RANGE (path);
        CREATE TABLE low PARTITION OF paths FOR VALUES FROM (MINVALUE) TO ('{50}'); CREATE TABLE high PARTITION OF paths DEFAULT;
        CREATE TABLE spans (span int4range PRIMARY KEY, word text UNIQUE);
        INSERT INTO paths SELECT k, path::numeric(9, 2)[] FROM source; INSERT INTO spans SELECT span, word FROM source;
        CREATE TABLE uses (i int, k int, path numeric[], span int4range REFERENCES spans,
                           word text COLLATE own REFERENCES spans (word),
                           FOREIGN KEY (k, path) REFERENCES paths ON DELETE CASCADE);
        CREATE TABLE here (LIKE uses, FOREIGN KEY (k, path) REFERENCES paths)""", {"paths": "k", "spans": None, "uses": "k"})
    fill = "INSERT INTO uses SELECT * FROM source WHERE i < 60 AND i % 3 > 0"
    same_locks(cluster, twins, fill, "path::text FROM paths", "word FROM spans")
    for wrong in ("'[0:1]={1,NULL}', NULL, NULL", "'{{1,NULL}}', NULL, NULL", "NULL, 'empty', NULL", "NULL, NULL, 'x'"):
        same_error(twins, f"{fill} UNION ALL SELECT 1, 1, {wrong}", "23503")
    in_batches(cluster, twins, "INSERT INTO uses TABLE source", "INSERT INTO here SELECT * FROM source WHERE i < 200",
               "DELETE FROM paths WHERE path[1] > 1300", "DELETE FROM spans WHERE upper(span) > 1350")
    for statement in ("DELETE FROM spans WHERE upper(span) >= 1300", "DELETE FROM paths WHERE path[1] BETWEEN 199 AND 220"):
        same_error(twins, statement, "23503")
    twins.script("""
        CREATE TABLE sized (k int, path numeric(9, 2)[], FOREIGN KEY (k, path) REFERENCES paths INITIALLY DEFERRED)
        INSERT INTO paths SELECT 9, path FROM source WHERE i < 9
        DROP TABLE here; DELETE FROM paths WHERE k = 9; INSERT INTO paths SELECT 9, path FROM source WHERE i < 9""")
    twins.script("TABLE uses")


def only_the_coordinator_may_know_the_equality(test, cluster):
    if not cluster.value("SELECT count(*) FROM pg_collation WHERE collname = 'en-x-icu'"):
        raise Unfit("the server has no ICU")
    twins = Twins(cluster, "composer", KINDS + """
        CREATE COLLATION blind (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
        CREATE TYPE pair AS (a numeric, b text);
        CREATE TABLE pairs (n int, pair pair, PRIMARY KEY (n, pair)); CREATE TABLE words (word text COLLATE blind PRIMARY KEY);
        INSERT INTO pairs SELECT id % 7, (id, NULL)::pair FROM kinds; INSERT INTO words SELECT 'w' || id FROM kinds;
        CREATE TABLE uses (k int REFERENCES kinds, n int, pair pair, word text COLLATE blind REFERENCES words ON DELETE CASCADE,
                           FOREIGN KEY (n, pair) REFERENCES pairs ON DELETE SET NULL)""", {"kinds": None, "uses": "k"})
    fill = "INSERT INTO uses SELECT i, i % 7, (i * 1.0, NULL)::pair, 'W' || i FROM generate_series(1, 190) i"
    same_locks(cluster, twins, fill, "* FROM pairs", "* FROM words")
    for wrong in ("'(1,b)', NULL", "'(,)', NULL", "NULL, 'x'"):
        same_error(twins, f"{fill} UNION ALL SELECT 1, 1, {wrong}", "23503")
    in_batches(cluster, twins, fill)
    for statement in ("DELETE FROM pairs WHERE (pair).a % 3 > 0", "DELETE FROM words WHERE length(word) = 4"):
        same_locks(cluster, twins, statement, "k FROM uses")
        in_batches(cluster, twins, statement)
    twins.script("TABLE uses")


def keys_may_have_users_types(test, cluster):
    for server in (cluster, *cluster.groups.values()):
        AdminSession(server)("CREATE EXTENSION citext")
    twins = Twins(cluster, "typist", """
        CREATE TYPE side AS ENUM ('left', 'right'); CREATE DOMAIN number AS int; CREATE DOMAIN word AS public.citext;
        CREATE TABLE sides (side side PRIMARY KEY); INSERT INTO sides VALUES ('left'), ('right');
        CREATE TABLE words (word word PRIMARY KEY); INSERT INTO words SELECT 'w' || generate_series(1, 500);
        CREATE TABLE tags (k number, side side REFERENCES sides, word public.citext REFERENCES words,
                           PRIMARY KEY (k, side, word));
        CREATE TABLE uses (k number, side side, word word REFERENCES words,
                           FOREIGN KEY (k, side, word) REFERENCES tags ON DELETE CASCADE);
        CREATE TABLE here (LIKE uses, FOREIGN KEY (k, side, word) REFERENCES tags)""",
                  {"words": None, "tags": "k", "uses": "k"})
    rows = "SELECT i % 7, (ARRAY['left', 'right'])[i % 2 + 1]::side, '{}' || i FROM generate_series(1, {}) i".format
    in_batches(cluster, twins, f"INSERT INTO tags {rows('w', 300)}", f"INSERT INTO uses {rows('W', 300)}",
               f"INSERT INTO here {rows('W', 99)}", "DELETE FROM tags WHERE length(word) = 4",
               "DELETE FROM words WHERE length(word) = 4")
    for statement in (f"INSERT INTO uses {rows('W', 9)} UNION ALL SELECT 1, 'left', 'w1'",
                      f"INSERT INTO here {rows('W', 100)}",
                      "INSERT INTO words VALUES ('a'), ('b'), ('c'); INSERT INTO uses (k, word) VALUES (1, 'C'); "
                      "DELETE FROM words WHERE length(word) = 1"):
        same_error(twins, statement, "23503")
    twins.script("TABLE uses")


def a_partitioned_parent_is_read_with_the_latest_snapshot(test, cluster):
    twins = tickets(cluster, "repeater", EVENTS + """
        CREATE TABLE marks (tenant int, day int, FOREIGN KEY (tenant, day) REFERENCES events);
        CREATE TABLE here (LIKE marks, FOREIGN KEY (tenant, day) REFERENCES events)""", events="tenant", marks="tenant")
    fill = "INSERT INTO {} SELECT {}, generate_series({})".format
    in_batches(cluster, twins, *(f"SET transaction_isolation = '{level}'; {fill(table, 1, '1, 199')}" for level, table in
                                 (("repeatable read", "marks"), ("repeatable read", "here"), ("serializable", "marks"))))
    for change in (fill("events", 2, "200, 210"), "DELETE FROM events WHERE day = 205"):
        twins.script("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM events")
        for other in second_sessions(cluster, "repeater"):
            other(change)
        twins.same(fill("marks", 2, "190, 210"))
        twins.script("ROLLBACK")


main(an_ordinary_child_is_checked_in_batches, an_ordinary_parent_acts_in_batches, ordinary_partitions_cascade_in_batches,
     ordinary_rows_may_lie_far_apart, keys_may_be_arrays_and_ranges, only_the_coordinator_may_know_the_equality,
     keys_may_have_users_types, a_partitioned_parent_is_read_with_the_latest_snapshot, shared=logging_groups)
