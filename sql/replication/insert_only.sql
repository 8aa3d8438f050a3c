-- Multi-master: replicated tables without a primary key (bgworkers/replication/apply/insert_only.h).

-- Transactions whose rows a copy has brought, and which the stream must skip. Removed with the tombstones of their time.
CREATE TABLE pgquorum_internal.copied_transaction (
  relation oid,
  commit_time bigint, -- microseconds since 2000
  site_id integer,
  PRIMARY KEY (relation, commit_time, site_id)
);

CREATE FUNCTION pgquorum_internal.commit_time_of(writer xid) RETURNS bigint
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_commit_time_of';
CREATE FUNCTION pgquorum_internal.commit_site_of(writer xid) RETURNS integer
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_commit_site_of';
COMMENT ON FUNCTION pgquorum_internal.commit_time_of(xid) IS 'stamp_of().time, cheap enough for every row of a copy';
COMMENT ON FUNCTION pgquorum_internal.commit_site_of(xid) IS 'stamp_of().site, cheap enough for every row of a copy';

-- The transactions from `since` on whose rows are in the table, or are dead letters.
CREATE FUNCTION pgquorum_internal.present_transactions(target regclass, since bigint, OUT "time" bigint, OUT site integer) RETURNS SETOF record
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.commit_time_of(w::xid), pgquorum_internal.commit_site_of(w::xid)
  FROM pgquorum_internal.query_as_owner(target, 'SELECT DISTINCT xmin FROM', '') w WHERE pgquorum_internal.commit_time_of(w::xid) >= since
  UNION SELECT (extract(epoch FROM remote_time - '2000-01-01 00:00:00+00') * 1000000)::bigint, remote_site_id
  FROM pgquorum_internal.dead_letter WHERE to_regclass(table_name) = target
$$;

-- Compares the rows that were committed before the call, which later inserts do not change. A difference has the key {}.
CREATE FUNCTION pgquorum_internal.verify_insert_only(target regclass, patience interval) RETURNS pgquorum_internal.table_verdict
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET datestyle = 'ISO' AS $$
DECLARE
  t pgquorum_internal.verified_table := pgquorum_internal.verified_table(target);
  earlier text := format('WHERE coalesce(pg_xact_commit_timestamp(xmin) < %L, true)', clock_timestamp());
  answers text[];
  settled boolean;
BEGIN
  FOR attempt IN 1 .. 4 LOOP
    settled := attempt = 1 OR pgquorum_internal.all_have_applied(patience);
    answers := pgquorum_internal.ask_all_owners('min(r)', t.name, format('SELECT count(*) || '' '' || coalesce(sum(%s), 0) FROM', t.hash), earlier);
    EXIT WHEN pgquorum_internal.all_equal(answers) OR NOT settled;
  END LOOP;
  RETURN (split_part(answers[1], ' ', 1)::bigint, true, ARRAY(
    SELECT (target::text, '{}', s, hashtextextended(a, 0), NULL, settled)::pgquorum_internal.row_difference
    FROM unnest(pgquorum_internal.all_sites(), answers) u(s, a) WHERE NOT pgquorum_internal.all_equal(answers)));
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.commit_time_of(xid), pgquorum_internal.commit_site_of(xid),
  pgquorum_internal.present_transactions(regclass, bigint), pgquorum_internal.verify_insert_only(regclass, interval) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.commit_time_of(xid), pgquorum_internal.commit_site_of(xid) TO pgquorum_site;
