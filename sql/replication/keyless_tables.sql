-- Multi-master: replicated tables without a key (docs/design/0032).

-- Their recent updates and deletes: an Entry of multimaster/keyless/history.h, or a mark. bgworkers/replication/metadata/row_history.cpp
-- knows the order of the columns.
CREATE TABLE pgquorum_internal.row_history (
  relation oid,
  value bytea,
  id bigint,                                    -- random
  commit_time bigint, site_id integer,          -- microseconds since 2000; NULL: those of the transaction that wrote this
  arrival_time bigint, arrival_site_id integer, -- the same
  arrivals integer NOT NULL,
  old_value bytea, new_value bytea,             -- of a removal
  own boolean NOT NULL,
  found boolean NOT NULL,
  old_texts text[], new_texts text[],
  PRIMARY KEY (relation, value, id)
);

CREATE FUNCTION pgquorum_internal.drop_history(target regclass) RETURNS boolean
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_drop_history';
CREATE FUNCTION pgquorum_internal.sum_rows_before(target regclass, moment timestamptz) RETURNS text
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_sum_rows_before';
COMMENT ON FUNCTION pgquorum_internal.sum_rows_before(regclass, timestamptz) IS 'number and hash of the rows that the table had at that moment';

-- Transactions whose rows a copy has brought, and which the stream must skip. Removed with the tombstones of their time.
CREATE TABLE pgquorum_internal.copied_transaction (
  relation oid,
  commit_time bigint, -- microseconds since 2000
  site_id integer,
  PRIMARY KEY (relation, commit_time, site_id)
);

CREATE FUNCTION pgquorum_internal.commit_time_of(writer xid) RETURNS bigint
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_commit_time_of';
CREATE FUNCTION pgquorum_internal.commit_site_of(writer xid) RETURNS integer
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_commit_site_of';
COMMENT ON FUNCTION pgquorum_internal.commit_time_of(xid) IS 'stamp_of().time, cheap enough for every row of a copy';
COMMENT ON FUNCTION pgquorum_internal.commit_site_of(xid) IS 'stamp_of().site, cheap enough for every row of a copy';

-- The transactions from `since` on whose rows are in the table, displaced, or dead letters.
CREATE FUNCTION pgquorum_internal.present_transactions(target regclass, since bigint, OUT "time" bigint, OUT site integer) RETURNS SETOF record
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.commit_time_of(w::xid), pgquorum_internal.commit_site_of(w::xid)
  FROM pgquorum_internal.query_as_owner(target, 'SELECT DISTINCT xmin FROM', '') w WHERE pgquorum_internal.commit_time_of(w::xid) >= since
  UNION SELECT (extract(epoch FROM written_at - '2000-01-01 00:00:00+00') * 1000000)::bigint, site_id
  FROM pgquorum_internal.displaced_row WHERE relation = target
  UNION SELECT (extract(epoch FROM remote_time - '2000-01-01 00:00:00+00') * 1000000)::bigint, remote_site_id
  FROM pgquorum_internal.dead_letter WHERE to_regclass(table_name) = target
$$;

-- The transactions that a stream has brought, but partly as dead letters.
CREATE FUNCTION pgquorum_internal.held_transactions(target regclass, OUT "time" bigint, OUT site integer) RETURNS SETOF record
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT (extract(epoch FROM remote_time - '2000-01-01 00:00:00+00') * 1000000)::bigint, remote_site_id
  FROM pgquorum_internal.dead_letter WHERE to_regclass(table_name) = target
  EXCEPT SELECT commit_time, site_id FROM pgquorum_internal.copied_transaction WHERE relation = target
$$;

-- ---- displaced rows ------------------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.can_displace_keyless(target oid) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN NOT EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE is_outdated)
     AND NOT EXISTS (SELECT FROM pgquorum_internal.changeable_table WHERE relation = target AND NOT changeable)
     AND NOT EXISTS (SELECT FROM pg_constraint WHERE contype = 'f' AND confrelid IN (SELECT pgquorum_internal.parts_of(target)));
END
$$;

-- The rows that lack a parent which row `r` references. The parents that exist stay locked.
CREATE FUNCTION pgquorum_internal.orphans_like(target oid, r json, OUT child oid, OUT place tid, OUT reason text) RETURNS SETOF record
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT l.*, format('foreign key constraint "%s": table %s has no row with %s', (c).conname, (c).confrelid::regclass, condition)
  FROM pgquorum_internal.missing_parents(target, r), pgquorum_internal.locate_rows((c).conrelid,
    format('WHERE %s FOR UPDATE', pgquorum_internal.reference_condition((c).conrelid, (c).conkey, (c).conffeqop, (c).conrelid, (c).conkey, r))) l
$$;

CREATE FUNCTION pgquorum_internal.renew_displaced_image(relation oid, key bytea) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_renew_displaced_image';

-- After a statement on a table that had no key. The others are the names of its columns by their numbers.
CREATE FUNCTION pgquorum_internal.adapt_displaced_keyless(target regclass, old_columns jsonb, new_columns jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT EXISTS (SELECT FROM pgquorum_internal.displaced_row WHERE relation = target) THEN
    RETURN;
  ELSIF pgquorum_internal.has_key(target) THEN
    RAISE EXCEPTION 'table "%" cannot get a key while it has displaced rows', target USING ERRCODE = '55000',
      HINT = 'system.displaced_rows lists them. Insert the rows that they reference, and they return.';
  END IF;
  UPDATE pgquorum_internal.displaced_row
  SET column_names = ARRAY(SELECT coalesce(new_columns ->> o.key, '')
                           FROM unnest(column_names) WITH ORDINALITY n(name, place) LEFT JOIN jsonb_each_text(old_columns) o ON o.value = n.name
                           ORDER BY n.place)
  WHERE relation = target;
  PERFORM pgquorum_internal.renew_displaced_image(relation, key) FROM pgquorum_internal.displaced_row WHERE relation = target;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.can_displace_keyless(oid), pgquorum_internal.orphans_like(oid, json),
  pgquorum_internal.renew_displaced_image(oid, bytea), pgquorum_internal.adapt_displaced_keyless(regclass, jsonb, jsonb) FROM PUBLIC;

-- ---- forgetting ----------------------------------------------------------------------------------------------

-- For a table that a schema change quiesces. Its rows and columns may then change in ways that the history does not show.
CREATE FUNCTION pgquorum_internal.settle_history(target regclass) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF pgquorum_internal.drop_history(target) THEN
    PERFORM pgquorum_internal.require_no_dead_letters(target::text);
  END IF;
END
$$;

CREATE FUNCTION pgquorum_internal.tables_with_dead_letters() RETURNS text[]
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$ SELECT ARRAY(SELECT DISTINCT table_name FROM pgquorum_internal.dead_letter) $$;

-- Before and after a round of collect_tombstones(). The writers at a site with a dead letter have not seen that change, so all sites
-- must keep the table's history. NULL: a site has an older release, and nobody has a history.
CREATE FUNCTION pgquorum_internal.histories_to_keep() RETURNS text[]
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT pgquorum_internal.all_sites_are_current() THEN
    RETURN NULL;
  END IF;
  RETURN ARRAY(SELECT DISTINCT unnest(a::text[])
               FROM unnest(pgquorum_internal.ask_all_sites('SELECT pgquorum_internal.tables_with_dead_letters()')) a);
END
$$;

-- At each site after that round. `earlier`: the stable line before it. Also lets tables of an older release be changed from now on.
CREATE FUNCTION pgquorum_internal.forget_history(earlier timestamptz, kept text[]) RETURNS void
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending) THEN
    RETURN;
  END IF;
  INSERT INTO pgquorum_internal.changeable_table
  SELECT relation, true FROM pgquorum_internal.replicated_table r
  WHERE NOT EXISTS (SELECT FROM pg_index WHERE indrelid = relation AND indisprimary)
    AND NOT EXISTS (SELECT FROM pgquorum_internal.changeable_table c WHERE c.relation = r.relation)
  FOR KEY SHARE SKIP LOCKED ON CONFLICT DO NOTHING;
  DELETE FROM pgquorum_internal.row_history WHERE ctid IN (
    SELECT ctid FROM pgquorum_internal.row_history
    WHERE coalesce(commit_time, pgquorum_internal.commit_time_of(xmin)) < extract(epoch FROM earlier - '2000-01-01 00:00:00+00') * 1000000
      AND relation NOT IN (SELECT t FROM unnest(kept) name, to_regclass(name) t WHERE t IS NOT NULL)
    FOR UPDATE SKIP LOCKED);
END
$$;

-- ---- verification --------------------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.sum_keyless(name text, moment timestamptz) RETURNS text
LANGUAGE sql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$ SELECT pgquorum_internal.sum_rows_before(pgquorum_internal.replicated_named(name), moment) $$;

-- Compares the table as it was before the call, which later changes do not alter. A difference has the key {}.
CREATE FUNCTION pgquorum_internal.verify_keyless(target regclass, patience interval) RETURNS pgquorum_internal.table_verdict
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET datestyle = 'ISO' SET timezone = 'UTC' AS $$
DECLARE
  t pgquorum_internal.verified_table := pgquorum_internal.verified_table(target);
  has_history boolean := pgquorum_internal.all_sites_are_current();  -- else it is insert-only
  moment timestamptz;
  answers text[];
  settled boolean;
BEGIN
  FOR attempt IN 1 .. 4 LOOP
    moment := CASE WHEN attempt % 2 = 1 THEN clock_timestamp() ELSE moment END;  -- the history of the first may be gone by the third
    settled := attempt = 1 OR pgquorum_internal.all_have_applied(patience);
    IF has_history THEN
      answers := pgquorum_internal.ask_all_sites(format('SELECT pgquorum_internal.sum_keyless(%L, %L)', t.name, moment));
    ELSE
      answers := pgquorum_internal.ask_all_owners('min(r)', t.name, format('SELECT count(*)::text || '' '' || coalesce(sum(%s), 0)::text FROM', t.hash),
                                                  format('WHERE coalesce(pg_xact_commit_timestamp(xmin) < %L, true)', moment));
    END IF;
    EXIT WHEN pgquorum_internal.all_equal(answers) OR NOT settled;
  END LOOP;
  RETURN (split_part(answers[1], ' ', 1)::bigint, true, ARRAY(
    SELECT (target::text, '{}', s, hashtextextended(a, 0), NULL, settled)::pgquorum_internal.row_difference
    FROM unnest(pgquorum_internal.all_sites(), answers) u(s, a) WHERE NOT pgquorum_internal.all_equal(answers)));
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.commit_time_of(xid), pgquorum_internal.commit_site_of(xid),
  pgquorum_internal.present_transactions(regclass, bigint), pgquorum_internal.held_transactions(regclass),
  pgquorum_internal.drop_history(regclass), pgquorum_internal.sum_rows_before(regclass, timestamptz), pgquorum_internal.settle_history(regclass),
  pgquorum_internal.tables_with_dead_letters(), pgquorum_internal.histories_to_keep(),
  pgquorum_internal.forget_history(timestamptz, text[]), pgquorum_internal.sum_keyless(text, timestamptz),
  pgquorum_internal.verify_keyless(regclass, interval) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.commit_time_of(xid), pgquorum_internal.commit_site_of(xid) TO pgquorum_site;
GRANT EXECUTE ON FUNCTION pgquorum_internal.tables_with_dead_letters(), pgquorum_internal.forget_history(timestamptz, text[]),
  pgquorum_internal.sum_keyless(text, timestamptz) TO pgquorum_site;
GRANT SELECT ON pgquorum_internal.row_history TO pgquorum_site;
