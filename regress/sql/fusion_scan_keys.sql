-- Random conditions on indexes of every order find what a heap table finds, in the order asked for.
CREATE TABLE keyed_heap AS
  SELECT nullif(i % 7, 3) a, nullif(i / 7 % 11, 5)::int8 b, nullif(i / 77 % 13, 2)::numeric c FROM generate_series(1, 3000) i;
CREATE TABLE keyed USING fusion AS TABLE keyed_heap;
CREATE FUNCTION pg_temp.pick(VARIADIC choices text[]) RETURNS text LANGUAGE sql AS
  'SELECT choices[1 + floor(random() * cardinality(choices))]';
CREATE FUNCTION pg_temp.value() RETURNS text LANGUAGE sql AS
  $$ SELECT CASE WHEN random() < 0.05 THEN '(SELECT NULL::int)' ELSE floor(random() * 10) || pg_temp.pick('', '::int2', '::int8') END $$;
CREATE FUNCTION pg_temp.condition() RETURNS text LANGUAGE sql AS $$
  SELECT format(pg_temp.pick('%1$s = %5$s', '%1$s %4$s %5$s', '%1$s IS NULL', '%1$s IS NOT NULL', '%1$s = ANY (ARRAY[%5$s, %6$s, %7$s])',
                             '%1$s %4$s ANY (ARRAY[%5$s, %6$s])', '(%1$s, %2$s) %4$s (%5$s, %6$s)', '(%1$s, %2$s, %3$s) %4$s (%5$s, %6$s, %7$s)'),
                pg_temp.pick('a', 'b', 'c'), pg_temp.pick('a', 'b', 'b', 'c'), pg_temp.pick('a', 'c', 'c'), pg_temp.pick('<', '<=', '>', '>='),
                pg_temp.value(), pg_temp.value(), pg_temp.value()) $$;
CREATE FUNCTION pg_temp.compare(columns text, reversed text, OUT wrong text[], OUT mostly_found boolean) LANGUAGE plpgsql AS $$
DECLARE
  question text; by_index text; by_heap text; found int := 0;
BEGIN
  EXECUTE format('CREATE INDEX keyed_index ON keyed (%s)', columns);
  FOR i IN 1..300 LOOP
    question := format('SELECT array_agg(s)::text FROM (SELECT * FROM %%s WHERE %s ORDER BY %s) s',
                       (SELECT string_agg(pg_temp.condition(), ' AND ') FROM generate_series(0, i % 4)), pg_temp.pick(columns, reversed));
    EXECUTE format(question, 'keyed') INTO by_index;
    EXECUTE format(question, 'keyed_heap') INTO by_heap;
    wrong := wrong || ARRAY(SELECT question WHERE by_index IS DISTINCT FROM by_heap);
    found := found + (by_heap IS NOT NULL)::int;
  END LOOP;
  mostly_found := found > 100;
  DROP INDEX keyed_index;
END $$;
SELECT FROM setseed(0.5);
SET enable_seqscan = off;
SET enable_bitmapscan = off;
SET jit = off;
SELECT * FROM pg_temp.compare('a, b, c', 'a DESC, b DESC, c DESC');
SELECT * FROM pg_temp.compare('a DESC, b NULLS FIRST, c DESC NULLS LAST', 'a, b DESC NULLS LAST, c NULLS FIRST');
SET enable_bitmapscan = on;
SET enable_indexscan = off;
SELECT * FROM pg_temp.compare('c NULLS FIRST, a DESC NULLS LAST, b DESC', 'a, b, c');
DROP TABLE keyed, keyed_heap;
