-- Multi-master: row metadata and dead letters hold values as text. Renaming an enum's label, or changing the attributes
-- of a composite type, changes what that text means, although no table is rewritten.

-- The text of a type's values keeps its meaning while later results contain this one.
CREATE FUNCTION pgquorum_internal.type_form(type oid) RETURNS jsonb
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT jsonb_build_object(
    'labels', ARRAY(SELECT e.oid::text || ' ' || enumlabel FROM pg_enum e WHERE enumtypid = t.oid),
    'attributes', ARRAY(SELECT attnum FROM pg_attribute WHERE attrelid = t.typrelid AND attnum > 0 AND NOT attisdropped ORDER BY 1)::text)
  FROM pg_type t WHERE t.oid = type
$$;

-- The forms of all types in the texts that are stored for a table, by OID. Those below 16384 are PostgreSQL's own.
CREATE FUNCTION pgquorum_internal.value_forms(target regclass) RETURNS jsonb
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT pgquorum_internal.has_custom_types(target) THEN
    RETURN '{}';
  ELSIF NOT EXISTS (SELECT FROM pgquorum_internal.row_state WHERE relation = target)
        AND NOT EXISTS (SELECT FROM pgquorum_internal.displaced_row WHERE relation = target)
        AND NOT pgquorum_internal.has_dead_letters(target::text) THEN
    RETURN '{}';
  END IF;
  RETURN (
    WITH RECURSIVE used(type) AS (
      SELECT atttypid FROM pg_attribute WHERE attrelid = target AND atttypid >= 16384
      UNION
      SELECT part FROM used JOIN pg_type t ON t.oid = used.type,
        LATERAL (VALUES (t.typelem), (t.typbasetype)
                 UNION ALL SELECT atttypid FROM pg_attribute WHERE attrelid = t.typrelid
                 UNION ALL SELECT rngsubtype FROM pg_range WHERE t.oid IN (rngtypid, rngmultitypid)) p(part)
      WHERE part >= 16384)
    SELECT coalesce(jsonb_object_agg(type, pgquorum_internal.type_form(type)), '{}') FROM used);
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.type_form(oid), pgquorum_internal.value_forms(regclass) FROM PUBLIC;
