-- Distributed tables: extensions that all groups have. Chunks store their types as bytea all the same, and indexes and
-- fragments decode the values (extension/sharding/plan/extension_calls.h).

CREATE FUNCTION pgquorum_internal.stored_value(bytes bytea, of_type anyelement) RETURNS anyelement IMMUTABLE PARALLEL SAFE
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_stored_value';

-- plan/group_objects.cpp has its twin.
CREATE FUNCTION pgquorum_internal.extension_signature(extension oid) RETURNS text
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT format('%s %s in schema %s', extname, extversion, nspname)
  FROM pg_extension e JOIN pg_namespace n ON n.oid = extnamespace WHERE e.oid = extension
$$;

CREATE FUNCTION pgquorum_internal.group_has_extension(group_id integer, signature text) RETURNS boolean
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT CASE WHEN pgquorum_internal.at_group(group_id, 'SELECT to_regproc(''pgquorum_internal.stored_value'')', false) IS NOT NULL
         THEN pgquorum_internal.at_group(group_id, format(
           'SELECT 1 FROM pg_extension WHERE pgquorum_internal.extension_signature(oid) = %L AND has_schema_privilege(extnamespace, %L)',
           signature, 'USAGE'), false) END IS NOT NULL
$$;

-- The signature of the object's extension, if all groups have that. One with configuration tables could answer otherwise there.
CREATE FUNCTION pgquorum_internal.shared_extension_of(catalog regclass, object oid) RETURNS text
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  signature CONSTANT text := (
    SELECT pgquorum_internal.extension_signature(e.oid) FROM pg_depend JOIN pg_extension e ON e.oid = refobjid
    WHERE classid = catalog AND objid = object AND deptype = 'e' AND extconfig IS NULL AND extname <> 'pgquorum');
BEGIN
  IF signature IS NULL OR EXISTS (SELECT FROM pgquorum_internal.shard_table WHERE definition -> 'extensions' ? signature) THEN
    RETURN signature;
  END IF;
  PERFORM pgquorum_internal.begin_chunk_change();  -- no group is added meanwhile
  RETURN (SELECT signature FROM pgquorum_internal.shard_group WHERE active HAVING bool_and(pgquorum_internal.group_has_extension(id, signature)));
END
$$;

-- What a group would decode values of this type as; NULL for one that is built in or not scalar.
CREATE FUNCTION pgquorum_internal.decoded_type(type oid) RETURNS regtype
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT CASE WHEN typtype = 'd' THEN pgquorum_internal.decoded_type(typbasetype)
                      WHEN typtype = 'b' AND typcategory <> 'A' THEN oid::regtype END FROM pg_type WHERE oid = type AND oid >= 16384);
END
$$;

-- The member "extensions" of a table's definition, if it needs one.
CREATE FUNCTION pgquorum_internal.shared_extensions(target oid) RETURNS jsonb
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (
    SELECT jsonb_strip_nulls(jsonb_build_object('extensions', jsonb_object_agg(signature, true)))
    FROM (SELECT 'pg_type'::regclass::oid, pgquorum_internal.decoded_type(atttypid)::oid
          FROM pg_attribute WHERE attrelid = target AND atttypid >= 16384
          UNION SELECT refclassid, refobjid FROM pg_index JOIN pg_depend ON classid = 'pg_class'::regclass AND objid = indexrelid
          WHERE indrelid = target AND deptype = 'n') used (catalog, object),
         pgquorum_internal.shared_extension_of(catalog, object) signature
    WHERE signature IS NOT NULL);
END
$$;

-- Whether an index is portable only thanks to shared extensions. Another access method could obey settings that a group lacks.
CREATE FUNCTION pgquorum_internal.is_extension_index(i pg_index) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  expressions CONSTANT text := concat(i.indexprs, i.indpred);
BEGIN
  IF pgquorum_internal.is_portable(i) OR expressions LIKE '%:varattno 0 %' THEN
    RETURN false;
  END IF;
  RETURN (SELECT relam < 16384 FROM pg_class WHERE oid = i.indexrelid) AND (
    SELECT bool_and(CASE WHEN refclassid IN ('pg_proc'::regclass, 'pg_operator'::regclass, 'pg_opclass'::regclass)
                    THEN pgquorum_internal.shared_extension_of(refclassid, refobjid) END IS NOT NULL) IS NOT false
    FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = i.indexrelid AND deptype = 'n' AND refobjid >= 16384) AND (
    SELECT bool_and(CASE WHEN NOT pgquorum_internal.is_opaque(a) THEN true
                         WHEN expressions LIKE '%:varattno ' || attnum::text || ' %' THEN false
                         WHEN attnum <> ALL (i.indkey) THEN true
                         ELSE attcollation < 16384
                              AND pgquorum_internal.shared_extension_of('pg_type', pgquorum_internal.decoded_type(atttypid)) IS NOT NULL END)
    FROM pg_attribute a WHERE attrelid = i.indrelid AND attnum > 0 AND NOT attisdropped);
END
$$;

-- The text of such an index from USING on, over the decoded values or the stored bytes.
CREATE FUNCTION pgquorum_internal.extension_index_text(i pg_index, decoded boolean) RETURNS text
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT format('USING %I (%s)%s%s', min(amname), string_agg(CASE WHEN type IS NOT NULL AND NOT decoded THEN key ELSE concat(
           CASE WHEN type IS NULL THEN format('(%s)', key) ELSE format('pgquorum_internal.stored_value(%s, NULL::%s)', key, type) END,
           ' COLLATE ' || nullif(i.indcollation[n], 0)::regcollation::text,
           CASE WHEN opcintype <> 'anyenum'::regtype THEN format(' %s.%I', opcnamespace::regnamespace, opcname) END,
           (ARRAY[' DESC NULLS LAST', ' NULLS FIRST', ' DESC'])[i.indoption[n]]) END, ', ' ORDER BY n),
         CASE WHEN i.indnullsnotdistinct THEN ' NULLS NOT DISTINCT' END, ' WHERE ' || pg_get_expr(i.indpred, i.indrelid))
  FROM generate_series(0, i.indnkeyatts - 1) n JOIN pg_opclass o ON o.oid = i.indclass[n] JOIN pg_am m ON m.oid = opcmethod
  LEFT JOIN pg_attribute ON attrelid = i.indrelid AND attnum = i.indkey[n],
       pg_get_indexdef(i.indexrelid, n + 1, false) key, pgquorum_internal.decoded_type(atttypid) type
$$;

-- As members of "indexes" in a table's definition. A unique one is also built on the bytes: only plain columns can be a primary key,
-- or make an update conflict with FOR KEY SHARE.
CREATE FUNCTION pgquorum_internal.extension_indexes(target oid) RETURNS jsonb
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (
    WITH indexes AS MATERIALIZED (SELECT i, i.* FROM pg_index i WHERE indrelid = target AND indisready)
    SELECT coalesce(jsonb_object_agg(
      format('i%s_%s%s', oid, relfilenode, CASE WHEN decoded THEN 'x' WHEN indisprimary THEN 'p' END),
      jsonb_build_object('verb', concat('CREATE ', CASE WHEN indisunique THEN 'UNIQUE ' END, 'INDEX'), 'primary', indisprimary AND NOT decoded,
                         'using', pgquorum_internal.extension_index_text(i, decoded))), '{}')
    FROM indexes JOIN pg_class ON oid = indexrelid, unnest(ARRAY[true, false]) decoded
    WHERE (decoded OR indisunique) AND pgquorum_internal.is_extension_index(i));
END
$$;

CREATE FUNCTION pgquorum_internal.require_shared_extensions(g pgquorum_internal.shard_group) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  signature text;
BEGIN
  FOR signature IN SELECT DISTINCT pgquorum_internal.extension_signature(e.oid)
                   FROM pgquorum_internal.shard_table, jsonb_object_keys(definition -> 'extensions') recorded
                   JOIN pg_extension e ON starts_with(recorded, extname || ' ') LOOP
    IF NOT pgquorum_internal.group_has_extension(g.id, signature) THEN
      RAISE object_not_in_prerequisite_state USING MESSAGE = format('shard group "%s" lacks extension %s', g.name, signature),
        DETAIL = 'Queries and indexes of distributed tables use it at the other groups.',
        HINT = 'Create it there, and let pgquorum_shard use its schema. The group needs this version of pgquorum too.';
    END IF;
  END LOOP;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.stored_value, pgquorum_internal.extension_signature, pgquorum_internal.group_has_extension,
  pgquorum_internal.shared_extension_of, pgquorum_internal.decoded_type, pgquorum_internal.shared_extensions,
  pgquorum_internal.is_extension_index, pgquorum_internal.extension_index_text, pgquorum_internal.extension_indexes,
  pgquorum_internal.require_shared_extensions FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.stored_value, pgquorum_internal.extension_signature TO pgquorum_shard;
