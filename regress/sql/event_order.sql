-- The order in which the capabilities get each event (extension/hooks/order.cpp), as it runs. The router has more handlers
-- on a member (tap/t/router/007_rules.py).
LOAD '$libdir/pgquorum_replication';
LOAD '$libdir/pgquorum_sharding';
CREATE FUNCTION pg_temp.trace(boolean) RETURNS text LANGUAGE c STRICT AS '$libdir/pgquorum', 'pgquorum_trace_events';
-- Events in the order of their first call, each with its capabilities.
CREATE FUNCTION pg_temp.events(trace text) RETURNS TABLE (event text, capabilities text) LANGUAGE sql AS $$
  SELECT event, string_agg(capability, ', ' ORDER BY first)
  FROM (SELECT split_part(line, ' ', 1), split_part(line, ' ', 2), min(n)
        FROM string_to_table(trim(E'\n' FROM trace), E'\n') WITH ORDINALITY t(line, n) GROUP BY 1, 2) calls(event, capability, first)
  GROUP BY event ORDER BY min(first)
$$;
CREATE TABLE event_t (i int);
SELECT pg_temp.trace(true) AS ignored \gset
BEGIN;
SAVEPOINT a;
TRUNCATE event_t;
INSERT INTO event_t VALUES (1);
COMMIT;
SELECT pg_temp.trace(false) AS trace \gset
SELECT * FROM pg_temp.events(:'trace') WHERE event ~ '_commit$|transaction$';
SELECT * FROM pg_temp.events(:'trace') WHERE event ~ '_utility$';
SELECT * FROM pg_temp.events(:'trace') WHERE event ~ 'plan$|query|admit';
DROP TABLE event_t;
