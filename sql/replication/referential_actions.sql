-- Multi-master: referential actions for a row that was written while another site deleted or changed its parent
-- (docs/design/0019-rows-that-do-not-go-together.md).

CREATE TABLE pgquorum_internal.adjusted_row (
  relation oid,
  key bytea,
  reference bigint,
  PRIMARY KEY (relation, key, reference)
);
CREATE INDEX adjusted_row_reference ON pgquorum_internal.adjusted_row (reference);
COMMENT ON TABLE pgquorum_internal.adjusted_row IS 'rows that are in their tables, but not as they were written; row_state has the write';
COMMENT ON COLUMN pgquorum_internal.adjusted_row.reference IS
  'hash of a missing value for which the row shows null or a default; 0: the row lacks its own commit timestamp';

CREATE FUNCTION pgquorum_internal.keep_reference_cleared(relation oid, key bytea, reference bigint) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_keep_reference_cleared';

-- Before a schema change of quiesced tables. It may drop or replace the foreign key that has cleared a reference.
CREATE FUNCTION pgquorum_internal.keep_references_cleared(tables oid[]) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.keep_reference_cleared(relation, key, reference) FROM pgquorum_internal.adjusted_row
  WHERE relation = ANY (tables) AND reference <> 0;
END
$$;

-- Whether all sites answer that they have displaced the version which this one has.
CREATE FUNCTION pgquorum_internal.is_displaced_everywhere(target oid, row_key bytea) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET datestyle = 'ISO' SET timezone = 'UTC' SET bytea_output = 'hex' AS $$
DECLARE
  written timestamptz := (SELECT written_at FROM pgquorum_internal.displaced_row WHERE relation = target AND key = row_key);
BEGIN
  -- A connection to a site that is cut off might take long to fail.
  IF EXISTS (SELECT FROM pgquorum_internal.replication_site LEFT JOIN pgquorum_internal.replication_activity a USING (site_id)
             WHERE a.state IS NULL OR a.state = 'connecting') THEN
    RETURN false;
  END IF;
  RETURN '1' = ALL (pgquorum_internal.ask_all_sites(format(
    'SELECT count(*) FROM pgquorum_internal.displaced_row WHERE relation = %L::regclass AND key = %L AND written_at = %L',
    target::regclass, row_key, written)));
EXCEPTION WHEN OTHERS THEN
  RETURN false;
END
$$;

-- Whether a displaced row may be deleted with its rival. With three sites, it may be displaced only because the update that has
-- freed its value is late here. That is excluded once all sites have applied what was written before it was displaced.
CREATE FUNCTION pgquorum_internal.is_settled_rival(target oid, row_key bytea) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF (SELECT count(*) <= 1 FROM pgquorum_internal.replication_site)
     OR EXISTS (SELECT FROM pgquorum_internal.displaced_row, pgquorum_internal.replication_group
                WHERE relation = target AND key = row_key AND displaced_at < deletions_forgotten_before) THEN
    RETURN true;
  END IF;
  RETURN pgquorum_internal.is_displaced_everywhere(target, row_key);
END
$$;

CREATE FUNCTION pgquorum_internal.delete_cascaded_rows(before timestamptz) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_delete_cascaded_rows';

-- Deletes the displaced rows that ON DELETE CASCADE would have deleted. Every site has applied what was written before `line`, so the
-- parent of such a row is not on its way, unless it is a dead letter or has yet to be copied. Only rows that all sites have displaced go.
CREATE FUNCTION pgquorum_internal.finish_cascades(line timestamptz) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET lock_timeout = '500ms' AS $$
BEGIN
  IF EXISTS (SELECT FROM pgquorum_internal.displaced_row)
     AND NOT EXISTS (SELECT FROM pgquorum_internal.dead_letter) AND NOT EXISTS (SELECT FROM pgquorum_internal.pending_copy)
     AND NOT EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending)
     AND (SELECT takes_writes FROM pgquorum_internal.replication_group) THEN
    PERFORM pgquorum_internal.delete_cascaded_rows(line);
  END IF;
EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
  NULL;  -- the next round does it
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.keep_reference_cleared(oid, bytea, bigint), pgquorum_internal.keep_references_cleared(oid[]),
  pgquorum_internal.is_displaced_everywhere(oid, bytea), pgquorum_internal.is_settled_rival(oid, bytea),
  pgquorum_internal.delete_cascaded_rows(timestamptz), pgquorum_internal.finish_cascades(timestamptz) FROM PUBLIC;
