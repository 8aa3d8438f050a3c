#!/usr/bin/python3
"""Foreign keys go in batches also with ordinary tables, users' types and partitioned parents."""
from pgquorum_tap import main
from pgquorum_tap.sharding import AdminSession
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


main(an_ordinary_child_is_checked_in_batches, an_ordinary_parent_acts_in_batches, keys_may_have_users_types,
     a_partitioned_parent_is_read_with_the_latest_snapshot, shared=logging_groups)
