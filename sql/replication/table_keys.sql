-- Multi-master: what identifies the rows of a table, and when a table without a primary key can be updated (docs/design/0032).

CREATE FUNCTION pgquorum_internal.key_index(target regclass) RETURNS oid
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_key_index';
COMMENT ON FUNCTION pgquorum_internal.key_index(regclass) IS
  'the primary key, or else the unique index over NOT NULL columns that every site chooses; NULL: the table has no key';

CREATE FUNCTION pgquorum_internal.has_key(target regclass) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN pgquorum_internal.key_index(target) IS NOT NULL;
END
$$;

CREATE FUNCTION pgquorum_internal.has_primary_key(target regclass) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN EXISTS (SELECT FROM pg_index WHERE indrelid = target AND indisprimary);
END
$$;

-- Whether a table can be updated and deleted from while it has no primary key. Release 0.2.0 cannot apply such changes, so a table
-- gets its row once all sites are newer. No older site can join from then on (describe_table).
CREATE TABLE pgquorum_internal.changeable_table (
  relation oid PRIMARY KEY,
  changeable boolean NOT NULL -- false: it was added as insert-only
);

-- Asks the other sites only as long as no table is changeable.
CREATE FUNCTION pgquorum_internal.allow_changes(target oid) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF EXISTS (SELECT FROM pgquorum_internal.changeable_table WHERE relation = target) THEN
    RETURN;
  END IF;
  IF NOT EXISTS (SELECT FROM pgquorum_internal.changeable_table WHERE changeable) THEN
    IF NOT pgquorum_internal.all_sites_are_current() THEN
      RETURN;
    END IF;
  END IF;
  INSERT INTO pgquorum_internal.changeable_table VALUES (target, true) ON CONFLICT DO NOTHING;
END
$$;

-- When a table is added or altered, so that its first update needs no other site.
CREATE FUNCTION pgquorum_internal.try_allow_changes(target oid) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT pgquorum_internal.has_primary_key(target) THEN
    BEGIN
      PERFORM pgquorum_internal.allow_changes(target);
    EXCEPTION WHEN connection_failure THEN
      NULL;  -- that update asks again
    END;
  END IF;
END
$$;

-- For the capture trigger.
CREATE FUNCTION pgquorum_internal.require_changeable(target regclass) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  allowed boolean;
BEGIN
  PERFORM pgquorum_internal.allow_changes(target);
  allowed := (SELECT changeable FROM pgquorum_internal.changeable_table WHERE relation = target);
  IF allowed IS NOT TRUE THEN
    RAISE EXCEPTION 'cannot update or delete rows of insert-only table "%"', target USING ERRCODE = '0A000',
      DETAIL = CASE WHEN NOT allowed THEN 'It was added with insert_only => true, and has no primary key.'
                    ELSE 'It has no primary key, and a site of the group still has the functions of an older release.' END,
      HINT = CASE WHEN NOT allowed THEN 'Add a primary key to the table.' ELSE 'Run ALTER EXTENSION pgquorum UPDATE at every site.' END;
  END IF;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.key_index(regclass), pgquorum_internal.has_key(regclass), pgquorum_internal.has_primary_key(regclass),
  pgquorum_internal.allow_changes(oid), pgquorum_internal.try_allow_changes(oid), pgquorum_internal.require_changeable(regclass) FROM PUBLIC;
