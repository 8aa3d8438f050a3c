-- Finds damaged blocks, and replaces one with another node's copy.

CREATE FUNCTION system.damaged_blocks(relation regclass)
RETURNS SETOF bigint LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET ignore_checksum_failure = off SET zero_damaged_pages = off
AS '$libdir/pgquorum_flashback', 'pgquorum_damaged_blocks';
COMMENT ON FUNCTION system.damaged_blocks(regclass) IS 'the blocks of a relation whose header or checksum is wrong on this node''s disk';

CREATE FUNCTION system.read_block(tablespace oid, database oid, filenode oid, block bigint, timeline bigint, lsn pg_lsn)
RETURNS bytea LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET ignore_checksum_failure = off SET zero_damaged_pages = off
AS '$libdir/pgquorum_flashback', 'pgquorum_read_block';
COMMENT ON FUNCTION system.read_block(oid, oid, oid, bigint, bigint, pg_lsn) IS
  'for other members: a verified block, empty if it holds zeros; unless timeline is 0, it first waits for replay up to lsn';

CREATE FUNCTION pgquorum_internal.block_sources(OUT node_id text, OUT is_self boolean, OUT conninfo text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.block_sources() IS 'the data nodes; one that is delayed or does not answer has no conninfo';

CREATE FUNCTION pgquorum_internal.member_fetch(conninfo text, query text)
RETURNS SETOF text LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_flashback', 'pgquorum_member_fetch';
COMMENT ON FUNCTION pgquorum_internal.member_fetch(text, text) IS 'the one column of a query on another member';

CREATE FUNCTION pgquorum_internal.lock_block(
  relation regclass, block bigint, OUT tablespace oid, OUT database oid, OUT filenode oid, OUT timeline bigint, OUT lsn pg_lsn)
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_flashback', 'pgquorum_lock_block';
COMMENT ON FUNCTION pgquorum_internal.lock_block(regclass, bigint) IS
  'locks the relation against writers, and gives its file and the WAL position of the lock';

CREATE FUNCTION pgquorum_internal.write_block(relation regclass, block bigint, page bytea, as_of pg_lsn)
RETURNS void LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_flashback', 'pgquorum_write_block';
COMMENT ON FUNCTION pgquorum_internal.write_block(regclass, bigint, bytea, pg_lsn) IS 'replaces a block, and logs its image';

CREATE FUNCTION pgquorum_internal.log_block(relation regclass, block bigint)
RETURNS void LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_flashback', 'pgquorum_log_block';
COMMENT ON FUNCTION pgquorum_internal.log_block(regclass, bigint) IS 'logs the image of a block';

CREATE FUNCTION pgquorum_internal.block_copies(relation regclass, block bigint, nodes text[])
RETURNS TABLE (node_id text, is_self boolean, state text, detail text, page bytea, as_of pg_lsn)
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  file CONSTANT record := pgquorum_internal.lock_block(relation, block);
  conninfo text;
BEGIN
  -- The own block comes first, as the preferred source.
  FOR node_id, is_self, conninfo IN
    SELECT * FROM pgquorum_internal.block_sources() s WHERE nodes IS NULL OR s.node_id = ANY (nodes) ORDER BY 2 DESC, 1
  LOOP
    SELECT NULL, NULL, file.lsn INTO page, detail, as_of;
    BEGIN
      IF is_self THEN
        page := system.read_block(file.tablespace, file.database, file.filenode, block, 0, as_of);
      ELSIF conninfo IS NULL THEN
        detail := 'it is delayed, or does not answer';
      ELSE
        page := decode(pgquorum_internal.member_fetch(conninfo || ' dbname=postgres connect_timeout=10', format(
          'SELECT encode(system.read_block(%L, %L, %L, %L, %L, %L), ''hex'')',
          file.tablespace, file.database, file.filenode, block, file.timeline, as_of)), 'hex');
      END IF;
      state := CASE WHEN page IS NULL THEN 'unknown' WHEN page = '' THEN 'empty' ELSE 'intact' END;
    EXCEPTION WHEN data_corrupted THEN
      SELECT 'damaged', SQLERRM INTO state, detail;
    WHEN OTHERS THEN
      IF is_self THEN
        RAISE;
      END IF;
      SELECT 'unknown', SQLERRM INTO state, detail;
    END;
    RETURN NEXT;
  END LOOP;
END
$$;
COMMENT ON FUNCTION pgquorum_internal.block_copies(regclass, bigint, text[]) IS 'a block as these nodes have it; NULL: all';

CREATE FUNCTION system.repair_block(relation regclass, block bigint, dry_run boolean DEFAULT false)
RETURNS TABLE (node_id text, state text, detail text)
LANGUAGE plpgsql VOLATILE STRICT PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  copy record;
  source record;
  damaged text[];
  own_state text;
  summary text;
BEGIN
  IF pg_is_in_recovery() OR NOT EXISTS (SELECT FROM pgquorum_internal.block_sources()) THEN
    RAISE EXCEPTION 'this server is not the primary of a cluster'
      USING ERRCODE = 'read_only_sql_transaction', HINT = 'Call it on the primary, which also repairs the standbys.';
  END IF;
  FOR copy IN SELECT * FROM pgquorum_internal.block_copies(relation, block, NULL) LOOP
    own_state := coalesce(own_state, copy.state);
    summary := concat_ws('; ', summary, copy.node_id || ': ' || coalesce(copy.detail, copy.state));
    IF copy.state = 'intact' AND source IS NULL THEN
      source := copy;
    END IF;
    IF copy.state = 'damaged' AND NOT dry_run THEN
      damaged := damaged || copy.node_id;
    ELSE
      RETURN QUERY SELECT copy.node_id, copy.state, copy.detail;
    END IF;
  END LOOP;
  IF damaged IS NULL THEN
    RETURN;
  ELSIF source IS NULL OR own_state = 'empty' THEN
    RAISE EXCEPTION 'found no usable copy of block % of relation %', block, relation USING ERRCODE = 'data_corrupted',
      DETAIL = summary || '.', HINT = 'Rebuild an index with REINDEX, or get the rows back with system.flashback_query().';
  ELSIF own_state = 'intact' THEN
    PERFORM pgquorum_internal.log_block(relation, block);
  ELSE
    PERFORM pgquorum_internal.write_block(relation, block, source.page, source.as_of);
  END IF;
  RAISE LOG 'pgquorum: "%" repaired block % of relation % on % from %', session_user, block, relation, damaged, source.node_id;
  RETURN QUERY
    SELECT c.node_id, CASE c.state WHEN 'intact' THEN 'repaired' ELSE c.state END, coalesce(c.detail, 'from ' || source.node_id)
    FROM pgquorum_internal.block_copies(relation, block, damaged) c;
END
$$;
COMMENT ON FUNCTION system.repair_block(regclass, bigint, boolean) IS
  'on the primary: replaces a block on the nodes where it is damaged with an intact copy, and returns its state on each node';

REVOKE ALL ON FUNCTION system.damaged_blocks(regclass), system.read_block(oid, oid, oid, bigint, bigint, pg_lsn),
  pgquorum_internal.block_sources(), pgquorum_internal.member_fetch(text, text), pgquorum_internal.lock_block(regclass, bigint),
  pgquorum_internal.write_block(regclass, bigint, bytea, pg_lsn), pgquorum_internal.log_block(regclass, bigint),
  pgquorum_internal.block_copies(regclass, bigint, text[]), system.repair_block(regclass, bigint, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.damaged_blocks(regclass), system.repair_block(regclass, bigint, boolean) TO pgquorum_admin;

-- The command line grants it when it sets a cluster up. This is for one that 0.1.0 set up.
DO $$
BEGIN
  IF pg_catalog.current_database() = 'postgres' AND pg_catalog.to_regrole('pgquorum_replicator') IS NOT NULL THEN
    GRANT EXECUTE ON FUNCTION system.read_block(oid, oid, oid, bigint, bigint, pg_lsn) TO pgquorum_replicator;
  END IF;
END
$$;
