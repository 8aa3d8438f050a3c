-- Multi-master: eager transactions. Before one commits, all sites are asked whether they have a version of a row that it has
-- written and had not seen.
--
-- Rows are locked among eager transactions at the site with the lowest number, in a branch: it is prepared before the commit and
-- ends after it. So of two that write one row the second asks when the first can be seen, and is told.

CREATE FUNCTION pgquorum_internal.key_bytes(relation regclass, key text[]) RETURNS bytea
LANGUAGE c STABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_key_bytes';
COMMENT ON FUNCTION pgquorum_internal.key_bytes(regclass, text[]) IS 'the key of a row as pgquorum_internal.tombstone has it';

CREATE FUNCTION pgquorum_internal.lock_rows(rows jsonb) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  before text := current_setting('lock_timeout');
  lock bigint;
BEGIN
  PERFORM set_config('lock_timeout', '10s', true);
  -- In one order, so that no two wait for each other.
  FOR lock IN SELECT DISTINCT hashtextextended('pgquorum row ' || (r ->> 'table') || (r ->> 'key'), 0) FROM jsonb_array_elements(rows) r ORDER BY 1 LOOP
    PERFORM pg_advisory_xact_lock(lock);
  END LOOP;
  PERFORM set_config('lock_timeout', before, true);
  RETURN 'locked';
END
$$;

-- A row of which this site has another version than the writer has overwritten, and a newer one; NULL: there is none.
CREATE FUNCTION pgquorum_internal.newer_row(rows jsonb) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  r record;
  t pgquorum_internal.verified_table;
  writer record;
  writers xid[];
  stable_line bigint := (SELECT coalesce(extract(epoch FROM deletions_forgotten_before - '2000-01-01 00:00:00+00') * 1000000, 0)
                         FROM pgquorum_internal.replication_group);
BEGIN
  FOR r IN SELECT e ->> 'table' AS name, e -> 'key' AS key, (e ->> 'time')::bigint AS time, (e ->> 'site')::integer AS site
           FROM jsonb_array_elements(rows) e LOOP
    t := pgquorum_internal.verified_table(pgquorum_internal.check_site_access(r.name::regclass));
    writers := ARRAY(SELECT w::xid FROM pgquorum_internal.query_as_owner(r.name::regclass, 'SELECT xmin FROM',
                                          format('WHERE (%s) = %s', t.key, pgquorum_internal.key_literal(r.key))) w);
    writers := writers || ARRAY(SELECT xmin FROM pgquorum_internal.tombstone d WHERE d.relation = r.name::regclass
                                AND d.key = pgquorum_internal.key_bytes(r.name::regclass, ARRAY(SELECT jsonb_array_elements_text(r.key))));
    FOR writer IN SELECT s.* FROM unnest(writers) w, LATERAL pgquorum_internal.stamp_of(w) s
                  WHERE s.time > 0 AND (r.time > 0 OR s.time >= stable_line) LOOP  -- the writer has it, and has forgotten its time
      IF (writer.time, writer.site) > (r.time, r.site) THEN
        RETURN format('%s %s', r.name, r.key);
      END IF;
    END LOOP;
  END LOOP;
  RETURN NULL;
END
$$;

-- Called when the transaction commits. Returns how many other sites there are.
CREATE FUNCTION pgquorum_internal.agree_on_rows(written jsonb) RETURNS integer
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.replication_group;
  rows jsonb;
  newer text;
BEGIN
  SELECT * INTO g FROM pgquorum_internal.replication_group;
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replication_site) THEN
    RETURN 0;
  END IF;
  -- Site 0 is this one.
  SELECT jsonb_agg(CASE WHEN r -> 'site' = '0' THEN r || jsonb_build_object('site', g.site_id) ELSE r END) INTO rows
  FROM jsonb_array_elements(written) r;
  PERFORM pgquorum_internal.open_branches_once(g);
  PERFORM pgquorum_internal.call_at_first_site(g, format('pgquorum_internal.lock_rows(%L)', rows));
  SELECT n INTO newer
  FROM unnest(pgquorum_internal.run_in_branches(format('SELECT pgquorum_internal.newer_row(%L) FROM pgquorum_internal.check_first_site(%s)',
                                                       rows, pgquorum_internal.first_site()), only_reads => true)) n
  WHERE n IS NOT NULL LIMIT 1;
  IF newer IS NOT NULL THEN
    RAISE EXCEPTION 'could not commit because another site has written the same row' USING ERRCODE = '40001',
      DETAIL = format('There is a newer version of %s, which this transaction has not seen.', newer), HINT = 'Try the transaction again.';
  END IF;
  RETURN (SELECT count(*) FROM pgquorum_internal.replication_site);
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.key_bytes(regclass, text[]), pgquorum_internal.lock_rows(jsonb),
  pgquorum_internal.newer_row(jsonb), pgquorum_internal.agree_on_rows(jsonb) FROM PUBLIC;
