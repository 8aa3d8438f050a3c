-- Fusion tables whose rows go into new files.
CREATE TABLE moved (id int PRIMARY KEY, place int, v text, gone int DEFAULT 1) USING fusion;
INSERT INTO moved SELECT i, i * 7 % 100, CASE WHEN i % 25 = 0 THEN (SELECT string_agg(md5(i || ' ' || j), '') FROM generate_series(1, 600) j) END
  FROM generate_series(0, 99) i;
CREATE INDEX moved_place ON moved (place);
CREATE FUNCTION content() RETURNS text LANGUAGE sql AS
  $$ SELECT concat_ws(' ', count(*), sum(id), sum(length(v)), md5(string_agg(v, '' ORDER BY id))) FROM moved $$;
CREATE TABLE before AS SELECT content(), system.fusion_table_size('moved') AS size;
INSERT INTO moved SELECT i, i, repeat('x', 1000) FROM generate_series(100, 1000) i;
DELETE FROM moved WHERE id >= 100;
ALTER TABLE moved DROP gone;
ALTER TABLE moved ADD added int DEFAULT 5;
VACUUM FULL moved;
SELECT content = content() AS same, system.fusion_table_size('moved') <= size AS small FROM before;
SELECT sum(added) FROM moved;
SET enable_seqscan = off;
SELECT id FROM moved WHERE place = 14;
RESET enable_seqscan;
-- in the order of an index
SELECT string_agg(place::text, ' ' ORDER BY ctid) FROM moved WHERE place < 10;
CLUSTER moved USING moved_place;
SELECT string_agg(place::text, ' ' ORDER BY ctid) FROM moved;
SELECT indexrelid::regclass FROM pg_index WHERE indisclustered AND indrelid = 'moved'::regclass;
BEGIN;
UPDATE moved SET place = -place WHERE id < 10;
DELETE FROM moved WHERE id = 50;
SAVEPOINT s;
UPDATE moved SET place = 1000;
ROLLBACK TO s;
CLUSTER moved;
SELECT string_agg(place::text, ' ' ORDER BY ctid) FROM moved WHERE place < 10;
UPDATE moved SET added = 6 WHERE id = 1;
ROLLBACK;
SELECT content = content() AS same FROM before;
CLUSTER moved USING moved_pkey;
SELECT * FROM system.fusion_check();
-- to heap and back, with indexes and long values
ALTER TABLE moved ADD UNIQUE (place);
CREATE TABLE refers (id int REFERENCES moved) USING fusion;
INSERT INTO refers VALUES (3);
ALTER TABLE moved SET ACCESS METHOD heap;
SELECT c.relname, a.amname FROM pg_class c JOIN pg_am a ON a.oid = relam
  WHERE c.oid = 'moved'::regclass OR c.oid IN (SELECT indexrelid FROM pg_index WHERE indrelid = 'moved'::regclass) ORDER BY 1;
SELECT content = content() AS same FROM before;
INSERT INTO moved VALUES (3);
DELETE FROM moved WHERE id = 3;
UPDATE moved SET v = v || v WHERE id = 25 RETURNING length(v);
UPDATE moved SET v = left(v, length(v) / 2) WHERE id = 25 RETURNING length(v);
CREATE INDEX moved_other ON moved USING spgist ((place::text));
ALTER TABLE moved SET ACCESS METHOD fusion;
DROP INDEX moved_other;
ALTER TABLE moved SET ACCESS METHOD fusion, ALTER added TYPE bigint;
SELECT c.relname, a.amname FROM pg_class c JOIN pg_am a ON a.oid = relam
  WHERE c.oid = 'moved'::regclass OR c.oid IN (SELECT indexrelid FROM pg_index WHERE indrelid = 'moved'::regclass) ORDER BY 1;
SELECT content = content() AS same FROM before;
INSERT INTO moved VALUES (3);
INSERT INTO moved VALUES (300, 3);
DELETE FROM moved WHERE id = 3;
SELECT * FROM system.fusion_check();
-- a view that is brought up to date beside its readers
CREATE MATERIALIZED VIEW seen USING fusion AS SELECT id, place FROM moved WHERE id BETWEEN 4 AND 9;
REFRESH MATERIALIZED VIEW CONCURRENTLY seen;
CREATE UNIQUE INDEX ON seen (id);
UPDATE moved SET place = 500 WHERE id = 5;
DELETE FROM moved WHERE id = 6;
REFRESH MATERIALIZED VIEW CONCURRENTLY seen;
SELECT * FROM seen ORDER BY id;
CREATE TEMPORARY TABLE passing (id int) USING fusion;
SELECT * FROM system.fusion_check();
DROP TABLE moved, refers, before CASCADE;
DROP FUNCTION content;
