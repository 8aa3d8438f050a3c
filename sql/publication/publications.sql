-- Publications for subscribers that are no sites: PostgreSQL's own subscriptions.
--
-- What a publication of the server's can do is one. Everything else (transformations, operations of each table, filters and
-- column lists that the replica identity does not allow) is done by the decoder pgquorum_publication, from a view for each table
-- that says what is sent. The server's publication is there as well, as subscribers ask for it, and sends nothing.

-- What keyed hashes are made with. Decoders read it as of their position in the log, as they read the server's catalogue.
CREATE TABLE pgquorum_internal.published_key (
  publication oid NOT NULL,
  key bytea NOT NULL,
  name name
) WITH (user_catalog_table = true);
CREATE TABLE pgquorum_internal.publication (
  name name PRIMARY KEY,
  plugin text NOT NULL,
  tables jsonb NOT NULL,   -- as they were asked for, with the table's oid as "relation"
  created_at timestamptz NOT NULL DEFAULT now()
);

-- Its views and key go by the OID that a publication was created with. pg_upgrade gives it another.
CREATE FUNCTION pgquorum_internal.publication_id(wanted name) RETURNS oid
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT coalesce((SELECT publication FROM pgquorum_internal.published_key WHERE name = wanted), oid) FROM pg_publication WHERE pubname = wanted
$$;
REVOKE ALL ON FUNCTION pgquorum_internal.publication_id(name) FROM PUBLIC;

CREATE FUNCTION pgquorum_internal.keyed_hash(value text, publication oid) RETURNS text
LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_keyed_hash';
COMMENT ON FUNCTION pgquorum_internal.keyed_hash(text, oid) IS 'HMAC-SHA256 with a publication''s key, which never changes';

CREATE FUNCTION pgquorum_internal.check_published_view(view regclass, allowed regprocedure) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_check_published_view';
COMMENT ON FUNCTION pgquorum_internal.check_published_view(regclass, regprocedure) IS
  'rejects expressions that logical decoding cannot evaluate';

-- ---- what is asked for -------------------------------------------------------------------------------------

-- Only the user's own text is resolved with public on the path. A function there with better matching arguments would win over
-- a built-in one, so our part of such a statement is qualified.
CREATE FUNCTION pgquorum_internal.execute_in_public(statement text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, public, pg_temp AS $$
BEGIN
  EXECUTE statement;
END
$$;
CREATE FUNCTION pgquorum_internal.relation_in_public(relation text) RETURNS regclass
LANGUAGE sql STABLE SET search_path = pg_catalog, public, pg_temp AS $$ SELECT relation::regclass $$;
REVOKE ALL ON FUNCTION pgquorum_internal.execute_in_public(text), pgquorum_internal.relation_in_public(text) FROM PUBLIC;

-- Columns that a condition looks at; NULL: a publication of the server's cannot have such a filter.
CREATE FUNCTION pgquorum_internal.columns_of_condition(relation regclass, condition text) RETURNS smallint[]
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET client_min_messages = 'error' AS $$
DECLARE
  columns smallint[];
  probe CONSTANT text := 'pgquorum_probe_' || gen_random_uuid()::text;
BEGIN
  PERFORM pgquorum_internal.execute_in_public(format(
    'CREATE PUBLICATION %I FOR TABLE %s WHERE (%s) WITH (publish = ''insert'', publish_via_partition_root = true)', probe, relation, condition));
  SELECT coalesce(array_agg(DISTINCT d.refobjsubid), '{}') INTO columns
  FROM pg_publication p JOIN pg_publication_rel r ON r.prpubid = p.oid
       JOIN pg_depend d ON d.classid = 'pg_publication_rel'::regclass AND d.objid = r.oid
                        AND d.refclassid = 'pg_class'::regclass AND d.refobjsubid > 0
  WHERE p.pubname = probe;
  PERFORM pgquorum_internal.execute_in_public(format('DROP PUBLICATION %I', probe));
  RETURN columns;
EXCEPTION WHEN feature_not_supported THEN
  RETURN NULL;
END
$$;

-- One table of a publication, complete and checked: relation, columns, key, row_filter, transformations, operations.
CREATE FUNCTION pgquorum_internal.published_table(wanted jsonb) RETURNS jsonb
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  target regclass;
  columns text[];
  operations text[];
  key text[];
  unknown text;
  masks jsonb;
BEGIN
  IF jsonb_typeof(wanted) <> 'object' OR wanted ->> 'table' IS NULL THEN
    RAISE EXCEPTION 'a published table is an object with "table"' USING ERRCODE = '22023',
      HINT = 'For example: [{"table": "users", "columns": ["id", "email"], "row_filter": "active", "operations": ["insert", "update"]}]';
  END IF;
  SELECT k INTO unknown FROM jsonb_object_keys(wanted) k
  WHERE k NOT IN ('table', 'columns', 'row_filter', 'transformations', 'operations') LIMIT 1;
  IF unknown IS NOT NULL THEN
    RAISE EXCEPTION 'unknown property "%" of a published table', unknown USING ERRCODE = '22023',
      HINT = 'Valid properties are table, columns, row_filter, transformations and operations.';
  END IF;
  target := pgquorum_internal.relation_in_public(wanted ->> 'table');
  IF NOT EXISTS (SELECT FROM pg_class c WHERE c.oid = target AND relkind IN ('r', 'p') AND relpersistence = 'p'
                 AND relnamespace::regnamespace::text NOT IN ('pg_catalog', 'information_schema', 'system', 'pgquorum_internal')) THEN
    RAISE EXCEPTION 'table "%" cannot be published', wanted ->> 'table' USING ERRCODE = '42809',
      DETAIL = 'Only ordinary and partitioned tables can be: not temporary, not unlogged, not of the system.';
  END IF;
  columns := coalesce(ARRAY(SELECT jsonb_array_elements_text(nullif(wanted -> 'columns', 'null'))), '{}');
  IF columns = '{}' THEN
    columns := ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = target AND attnum > 0 AND NOT attisdropped AND attgenerated = ''
                     ORDER BY attnum);
  END IF;
  SELECT c INTO unknown FROM unnest(columns) c
  WHERE NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = target AND attname = c AND attnum > 0 AND NOT attisdropped) LIMIT 1;
  IF unknown IS NOT NULL THEN
    RAISE EXCEPTION 'column "%" of table "%" does not exist', unknown, wanted ->> 'table' USING ERRCODE = '42703';
  END IF;
  operations := ARRAY(SELECT DISTINCT jsonb_array_elements_text(coalesce(nullif(wanted -> 'operations', 'null'),
                                                                         '["insert", "update", "delete", "truncate"]')) ORDER BY 1);
  SELECT o INTO unknown FROM unnest(operations) o WHERE o NOT IN ('insert', 'update', 'delete', 'truncate') LIMIT 1;
  IF unknown IS NOT NULL OR operations = '{}' THEN
    RAISE EXCEPTION 'invalid operation to publish: "%"', coalesce(unknown, '') USING ERRCODE = '22023',
      HINT = 'Valid operations are insert, update, delete and truncate.';
  END IF;
  key := ARRAY(SELECT a.attname FROM pg_index i JOIN pg_attribute a ON a.attrelid = target AND a.attnum = ANY (i.indkey::smallint[])
               WHERE i.indrelid = target AND i.indisprimary ORDER BY a.attnum);
  IF operations && '{update,delete}' AND (key = '{}' OR NOT key <@ columns) THEN
    RAISE EXCEPTION 'updates and deletions of table "%" cannot be published', wanted ->> 'table' USING ERRCODE = '55000',
      DETAIL = CASE WHEN key = '{}' THEN 'It has no primary key by which subscribers find the row.'
                    ELSE 'The columns of its primary key are not all published.' END,
      HINT = 'Publish the key, or inserts only: "operations": ["insert"].';
  END IF;
  masks := coalesce(nullif(wanted -> 'transformations', 'null'), '{}');
  SELECT k INTO unknown FROM jsonb_object_keys(masks) k WHERE k <> ALL (columns) LIMIT 1;
  IF unknown IS NOT NULL THEN
    RAISE EXCEPTION 'column "%" is transformed and not published', unknown USING ERRCODE = '22023';
  END IF;
  RETURN jsonb_build_object('relation', target::oid, 'columns', columns, 'all_columns', coalesce(wanted -> 'columns', 'null') = 'null',
    'key', CASE WHEN key <@ columns THEN key ELSE '{}' END, 'row_filter', wanted ->> 'row_filter', 'transformations', masks,
    'operations', operations);
END
$$;

-- ---- transformations ---------------------------------------------------------------------------------------

-- The expression that is sent in place of a column.
CREATE FUNCTION pgquorum_internal.transformed(publication oid, target regclass, name text, is_key boolean, rule jsonb) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  type text;
  kind text;
  hash text := format('pgquorum_internal.keyed_hash(%I::text, %s)', name, publication);
  is_text boolean;
  expression text;
BEGIN
  SELECT format_type(atttypid, atttypmod), typcategory = 'S' INTO type, is_text
  FROM pg_attribute JOIN pg_type t ON t.oid = atttypid WHERE attrelid = target AND attname = name;
  IF rule IS NULL THEN
    RETURN quote_ident(name);
  END IF;
  kind := CASE jsonb_typeof(rule) WHEN 'string' THEN rule #>> '{}' WHEN 'object' THEN rule ->> 'mask' END;
  IF is_key AND kind IS DISTINCT FROM 'hash' THEN
    RAISE EXCEPTION 'column "%" belongs to the primary key and can be masked by a hash only', name USING ERRCODE = '22023',
      DETAIL = 'Subscribers find rows by it, so different values must stay different.';
  END IF;
  expression := CASE
    WHEN kind = 'hash' AND type IN ('text', 'character varying') THEN hash
    WHEN kind = 'hash' AND is_text AND substring(type FROM '\((\d+)\)$')::integer >= 32
      THEN format('pg_catalog.left(%s, %s)::%s', hash, substring(type FROM '\((\d+)\)$'), type)
    WHEN kind = 'hash' AND type = 'uuid' THEN format('pg_catalog.left(%s, 32)::uuid', hash)
    WHEN kind = 'hash' AND type = 'bytea' THEN format('pg_catalog.decode(%s, ''hex'')', hash)
    WHEN kind = 'hash' AND type = 'bigint' THEN format('(''x'' || pg_catalog.left(%s, 16))::bit(64)::bigint', hash)
    WHEN kind = 'null' THEN format('NULL::%s', type)
    WHEN kind = 'constant' AND rule ? 'value' THEN format('%L::%s', rule ->> 'value', type)
    WHEN kind = 'partial' AND is_text AND coalesce(rule ->> 'keep', '4') ~ '^\d{1,4}$' THEN
      format('(CASE WHEN %4$s > %2$s THEN pg_catalog.repeat(''*'', %4$s - %2$s) || pg_catalog.right(%1$I, %2$s)'
             ' ELSE pg_catalog.repeat(''*'', %4$s) END)::%3$s', name, coalesce(rule ->> 'keep', '4'), type,
             format('pg_catalog.length(%I)', name))
    WHEN kind = 'expression' AND rule ->> 'value' IS NOT NULL THEN format('(%s)::%s', rule ->> 'value', type)
  END;
  IF expression IS NULL THEN
    RAISE EXCEPTION 'invalid transformation of column "%" of type %: %', name, type, rule USING ERRCODE = '22023',
      HINT = 'There are "hash" (text of at least 32 characters, uuid, bytea, bigint), "null", {"mask": "partial", "keep": 4} (text),'
             ' {"mask": "constant", "value": …} and {"mask": "expression", "value": "…"}.';
  END IF;
  RETURN expression;
END
$$;

-- The view that the decoder follows. Its first column says which operations are sent and which columns are the key.
-- It is named after a system column, because no column of a table can be.
CREATE FUNCTION pgquorum_internal.make_published_view(publication oid, t jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  target regclass := (t ->> 'relation')::oid;
  list text;
  keys text;
  name text := format('pgquorum_internal.published_%s_%s', publication, target::oid);
BEGIN
  SELECT string_agg(pgquorum_internal.transformed(publication, target, c, t -> 'key' ? c, t -> 'transformations' -> c) || ' AS ' || quote_ident(c),
                    ', ' ORDER BY n),
         string_agg(CASE WHEN t -> 'key' ? c THEN '1' ELSE '0' END, '' ORDER BY n)
  INTO list, keys FROM jsonb_array_elements_text(t -> 'columns') WITH ORDINALITY e(c, n);
  PERFORM pgquorum_internal.execute_in_public(format(
    'CREATE VIEW %s AS SELECT %L::text AS cmin, %s FROM %s%s', name, (SELECT string_agg(left(o, 1), '') FROM jsonb_array_elements_text(t -> 'operations') o) || '/' || keys,
    list, target, ' WHERE (' || (t ->> 'row_filter') || ')'));
  PERFORM pgquorum_internal.check_published_view(name::regclass, 'pgquorum_internal.keyed_hash(text, oid)'::regprocedure);
END
$$;

-- ---- publications ------------------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.require_publisher() RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) THEN
    RAISE EXCEPTION 'only a superuser may change a publication of this kind' USING ERRCODE = '42501';
  END IF;
END
$$;

-- Whether a publication of the server's can do it: the same operations everywhere, no transformation, and where updates or
-- deletions are sent, a filter that looks at the replica identity only and columns that contain it.
CREATE FUNCTION pgquorum_internal.is_plain(t jsonb) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  target regclass := (t ->> 'relation')::oid;
  identity smallint[] := ARRAY(SELECT attnum FROM pg_attribute JOIN pg_class c ON c.oid = attrelid
    WHERE attrelid = target AND attnum > 0 AND NOT attisdropped
      AND (relreplident = 'f' OR attnum = ANY (ARRAY(SELECT unnest(i.indkey::smallint[]) FROM pg_index i WHERE i.indrelid = target
           AND CASE relreplident WHEN 'd' THEN i.indisprimary WHEN 'i' THEN i.indisreplident ELSE false END))));
  looks_at smallint[] := CASE WHEN t ->> 'row_filter' IS NULL THEN '{}'
    ELSE pgquorum_internal.columns_of_condition(target, t ->> 'row_filter') END;
BEGIN
  RETURN t -> 'transformations' = '{}' AND looks_at IS NOT NULL
    AND (NOT t -> 'operations' ?| '{update,delete}' OR
         looks_at <@ identity AND identity <> '{}' AND ((t ->> 'all_columns')::boolean OR identity <@ ARRAY(
           SELECT attnum FROM pg_attribute WHERE attrelid = target AND t -> 'columns' ? attname::text)));
END
$$;

-- What stands behind FOR TABLE. The filter of a table that the decoder sends lets no row through, and looks at a column outside
-- the key where there is one: so the server refuses updates that are not logged in full.
CREATE FUNCTION pgquorum_internal.table_clause(t jsonb, plain boolean) RETURNS text
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT (t ->> 'relation')::oid::regclass::text
    || CASE WHEN NOT plain OR (t ->> 'all_columns')::boolean THEN ''
            ELSE (SELECT format(' (%s)', string_agg(quote_ident(c), ', ')) FROM jsonb_array_elements_text(t -> 'columns') c) END
    || CASE WHEN plain THEN coalesce(' WHERE (' || (t ->> 'row_filter') || ')', '')
            ELSE format(' WHERE (false%s)', (SELECT format(' AND %I IS NULL', attname) FROM pg_attribute JOIN pg_type y ON y.oid = atttypid
              WHERE attrelid = (t ->> 'relation')::oid AND attnum > 0 AND NOT attisdropped AND attgenerated = ''
                AND y.oid < 16384 AND NOT t -> 'key' ? attname::text ORDER BY attnum LIMIT 1)) END
$$;

CREATE FUNCTION pgquorum_internal.set_publication(publication text, tables jsonb, exists_before boolean) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  checked jsonb;
  part regclass;
  plain boolean := true;
  operations text;
  id oid;
  plugin text;
  readers oid[];
BEGIN
  PERFORM pgquorum_internal.require_publisher();
  IF jsonb_typeof(tables) IS DISTINCT FROM 'array' OR jsonb_array_length(tables) = 0 THEN
    RAISE EXCEPTION 'a publication needs an array of at least one table' USING ERRCODE = '22023';
  END IF;
  SELECT jsonb_agg(pgquorum_internal.published_table(e) ORDER BY n) INTO checked FROM jsonb_array_elements(tables) WITH ORDINALITY a(e, n);
  IF (SELECT count(DISTINCT e ->> 'relation') FROM jsonb_array_elements(checked) e) < jsonb_array_length(checked) THEN
    RAISE EXCEPTION 'a table is listed twice in the publication' USING ERRCODE = '42710';
  END IF;
  plain := (SELECT count(DISTINCT e -> 'operations') = 1 AND bool_and(pgquorum_internal.is_plain(e)) FROM jsonb_array_elements(checked) e);
  plugin := CASE WHEN plain THEN 'pgoutput' ELSE 'pgquorum_publication' END;
  IF exists_before AND plugin <> (SELECT p.plugin FROM pgquorum_internal.publication p WHERE p.name = publication) THEN
    RAISE EXCEPTION 'this change to publication "%" requires a different output plugin', publication USING ERRCODE = '55000',
      DETAIL = format('Its slots would need the plugin %s.', plugin), HINT = 'Create another publication, and subscribe to that.';
  END IF;
  SELECT string_agg(DISTINCT o, ', ') INTO operations
  FROM jsonb_array_elements(checked) e, jsonb_array_elements_text(e -> 'operations') o WHERE plain OR o <> 'truncate';
  IF NOT plain AND operations ~ 'update|delete' THEN
    FOR part IN SELECT c.oid FROM jsonb_array_elements(checked) e, pgquorum_internal.parts_of((e ->> 'relation')::oid) p
                                  JOIN pg_class c ON c.oid = p AND c.relreplident <> 'f' LOOP
      PERFORM pgquorum_internal.execute_in_public(format('ALTER TABLE %s REPLICA IDENTITY FULL', part));
    END LOOP;
  END IF;
  PERFORM pgquorum_internal.execute_in_public(format(
    CASE WHEN exists_before THEN 'ALTER PUBLICATION %I SET TABLE %s' ELSE 'CREATE PUBLICATION %I FOR TABLE %s WITH (publish_via_partition_root = true)' END, publication,
    (SELECT string_agg(pgquorum_internal.table_clause(e, plain), ', ' ORDER BY n) FROM jsonb_array_elements(checked) WITH ORDINALITY a(e, n))));
  PERFORM pgquorum_internal.execute_in_public(format(
    'ALTER PUBLICATION %I SET (publish = %L, publish_via_partition_root = true)', publication, coalesce(operations, '')));
  DELETE FROM pgquorum_internal.published_key WHERE name = set_publication.publication AND NOT exists_before;  -- left by DROP PUBLICATION
  id := pgquorum_internal.publication_id(publication::name);
  IF NOT plain THEN
    readers := pgquorum_internal.drop_published_views(id);
    INSERT INTO pgquorum_internal.published_key SELECT id, sha256(uuid_send(gen_random_uuid()) || uuid_send(gen_random_uuid())), publication
    WHERE NOT exists_before;
    PERFORM pgquorum_internal.make_published_view(id, e) FROM jsonb_array_elements(checked) e;
    PERFORM pgquorum_internal.let_read(id, r::regrole) FROM unnest(readers) r;
  END IF;
  INSERT INTO pgquorum_internal.publication AS p (name, plugin, tables) VALUES (publication, plugin, checked)
  ON CONFLICT (name) DO UPDATE SET tables = excluded.tables, plugin = excluded.plugin;
  RETURN plugin;
END
$$;

CREATE FUNCTION pgquorum_internal.published_views(publication oid) RETURNS SETOF regclass
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT oid::regclass FROM pg_class WHERE relnamespace = 'pgquorum_internal'::regnamespace AND relkind = 'v'
    AND relname ~ format('^published_%s_[0-9]+$', publication)
$$;

CREATE FUNCTION pgquorum_internal.let_read(publication oid, reader regrole) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  v regclass;
BEGIN
  FOR v IN SELECT pgquorum_internal.published_views(publication) LOOP
    EXECUTE format('GRANT SELECT ON %s TO %s', v, reader);
  END LOOP;
END
$$;

-- Returns who had been allowed to subscribe.
CREATE FUNCTION pgquorum_internal.drop_published_views(publication oid) RETURNS oid[]
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  v regclass;
  readers oid[];
BEGIN
  readers := ARRAY(SELECT DISTINCT a.grantee FROM pgquorum_internal.published_views(publication) p JOIN pg_class c ON c.oid = p,
                                                  LATERAL aclexplode(c.relacl) a WHERE a.grantee NOT IN (0, c.relowner));
  FOR v IN SELECT pgquorum_internal.published_views(publication) LOOP
    EXECUTE format('DROP VIEW %s', v);
  END LOOP;
  RETURN readers;
END
$$;

CREATE FUNCTION pgquorum_internal.own_publication(publication text) RETURNS pgquorum_internal.publication
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  p pgquorum_internal.publication;
BEGIN
  SELECT * INTO p FROM pgquorum_internal.publication o WHERE o.name = publication::name AND EXISTS (SELECT FROM pg_publication WHERE pubname = o.name);
  IF NOT FOUND THEN
    RAISE EXCEPTION 'there is no publication "%" that system.create_publication() has made', coalesce(publication, 'NULL')
      USING ERRCODE = '42704', HINT = 'system.publications shows them.';
  END IF;
  RETURN p;
END
$$;

CREATE FUNCTION system.create_publication(name text, tables jsonb) RETURNS text
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.require_publisher();
  IF EXISTS (SELECT FROM pg_publication WHERE pubname = name::name) THEN
    RAISE EXCEPTION 'publication "%" already exists', name USING ERRCODE = '42710';
  END IF;
  RETURN pgquorum_internal.set_publication(name::name, tables, false);
END
$$;
COMMENT ON FUNCTION system.create_publication(text, jsonb) IS
  'publishes tables for PostgreSQL''s own subscribers, with columns, row_filter, transformations and operations of each; returns the plugin that their slots need';

CREATE FUNCTION system.alter_publication(name text, tables jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.require_publisher(), pgquorum_internal.own_publication(name);
  PERFORM pgquorum_internal.set_publication(name::name, tables, true);
END
$$;
COMMENT ON FUNCTION system.alter_publication(text, jsonb) IS
  'replaces all tables of a publication; the new definition applies to rows written from now on';

CREATE FUNCTION system.drop_publication(name text) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  id oid;
BEGIN
  PERFORM pgquorum_internal.require_publisher(), pgquorum_internal.own_publication(name);
  id := pgquorum_internal.publication_id(name::name);
  PERFORM pgquorum_internal.drop_published_views(id);
  DELETE FROM pgquorum_internal.published_key WHERE publication = id;
  DELETE FROM pgquorum_internal.publication p WHERE p.name = drop_publication.name::name;
  EXECUTE format('DROP PUBLICATION %I', name);
END
$$;
COMMENT ON FUNCTION system.drop_publication(text) IS 'removes a publication; subscriptions to it stop, and drop their slots when they are dropped';

CREATE VIEW system.publications AS
SELECT p.name, (t ->> 'relation')::oid::regclass::text AS table_name,
       ARRAY(SELECT pg_catalog.jsonb_array_elements_text(t -> 'columns')) AS columns, t ->> 'row_filter' AS row_filter,
       t -> 'transformations' AS transformations, ARRAY(SELECT pg_catalog.jsonb_array_elements_text(t -> 'operations')) AS operations, p.plugin
FROM pgquorum_internal.publication p, LATERAL pg_catalog.jsonb_array_elements(p.tables) t
WHERE EXISTS (SELECT FROM pg_catalog.pg_publication WHERE pubname = p.name);
COMMENT ON VIEW system.publications IS 'tables published to logical replication subscribers by system.create_publication()';
COMMENT ON COLUMN system.publications.transformations IS 'transformation of each column that has one';
COMMENT ON COLUMN system.publications.plugin IS
  'pgoutput: an ordinary CREATE SUBSCRIPTION; pgquorum_publication: with a slot of system.create_publication_slot()';

REVOKE ALL ON system.publications FROM PUBLIC;
GRANT SELECT ON system.publications TO pgquorum_monitor;
REVOKE ALL ON FUNCTION system.create_publication(text, jsonb), system.alter_publication(text, jsonb), system.drop_publication(text)
  FROM PUBLIC;
REVOKE ALL ON FUNCTION pgquorum_internal.keyed_hash(text, oid), pgquorum_internal.columns_of_condition(regclass, text),
  pgquorum_internal.check_published_view(regclass, regprocedure), pgquorum_internal.published_table(jsonb),
  pgquorum_internal.transformed(oid, regclass, text, boolean, jsonb), pgquorum_internal.make_published_view(oid, jsonb),
  pgquorum_internal.require_publisher(), pgquorum_internal.is_plain(jsonb), pgquorum_internal.table_clause(jsonb, boolean),
  pgquorum_internal.set_publication(text, jsonb, boolean), pgquorum_internal.published_views(oid),
  pgquorum_internal.let_read(oid, regrole), pgquorum_internal.drop_published_views(oid),
  pgquorum_internal.own_publication(text) FROM PUBLIC;
