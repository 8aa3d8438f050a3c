-- Multi-master: tables of a group.

-- A table and then, if it is partitioned, its partitions at all levels.
CREATE FUNCTION pgquorum_internal.parts_of(relation regclass) RETURNS SETOF regclass
LANGUAGE c STABLE STRICT PARALLEL UNSAFE ROWS 1 AS 'MODULE_PATHNAME', 'pgquorum_parts_of';
-- By their numbers.
CREATE FUNCTION pgquorum_internal.column_names(target regclass) RETURNS jsonb
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_column_names';
-- Whether a column has a type that is not PostgreSQL's own.
CREATE FUNCTION pgquorum_internal.has_custom_types(target regclass) RETURNS boolean
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_has_custom_types';
CREATE FUNCTION pgquorum_internal.has_checks(target regclass) RETURNS boolean
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_has_checks';
-- Whether equal keys of such an index have equal bytes.
CREATE FUNCTION pgquorum_internal.has_canonical_bytes(classes oidvector, collations oidvector) RETURNS boolean
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_has_canonical_bytes';
REVOKE ALL ON FUNCTION pgquorum_internal.column_names(regclass), pgquorum_internal.has_custom_types(regclass), pgquorum_internal.has_checks(regclass),
  pgquorum_internal.has_canonical_bytes(oidvector, oidvector) FROM PUBLIC;

-- What stands in the way of replicating a table, or one of its partitions.
CREATE FUNCTION pgquorum_internal.check_part(relation regclass, OUT problem text, OUT advice text)
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  c pg_class;
  pkey pg_index;
  late name := (SELECT tgname FROM pg_trigger WHERE tgrelid = relation AND tgtype & 3 = 3 -- BEFORE, FOR EACH ROW
                AND tgname > 'zz_pgquorum_guard' LIMIT 1);
  publication oid := (SELECT prpubid FROM pg_publication_rel WHERE prrelid = relation AND prattrs IS NOT NULL
                      AND (SELECT pubupdate OR pubdelete FROM pg_publication WHERE oid = prpubid) LIMIT 1);
  has_other_owner boolean;
  may_have_null_keys boolean;
  has_crdt_domain boolean;
BEGIN
  SELECT * INTO c FROM pg_class WHERE oid = relation;
  SELECT * INTO pkey FROM pg_index WHERE indrelid = relation AND indisprimary AND indisvalid;
  -- Most tables need none of these queries.
  IF pkey.indexrelid IS NULL THEN
    has_other_owner := c.relispartition AND NOT pgquorum_internal.has_key(relation)
      AND EXISTS (SELECT FROM pg_class WHERE oid = pg_partition_root(relation) AND NOT pg_has_role(c.relowner, relowner, 'USAGE'));
    may_have_null_keys := EXISTS (SELECT FROM pg_constraint k JOIN pg_index i ON i.indexrelid = pgquorum_internal.key_index(relation)
      WHERE k.conrelid = relation AND k.contype = 'n' AND NOT k.convalidated AND k.conkey && (i.indkey::smallint[])[0:i.indnkeyatts - 1]);
  END IF;
  IF pgquorum_internal.has_custom_types(relation) THEN
    has_crdt_domain := EXISTS (SELECT FROM pg_attribute a WHERE a.attrelid = relation AND a.attnum > 0 AND NOT a.attisdropped
      AND (SELECT (SELECT b.typnamespace FROM pg_type b WHERE b.oid = pgquorum_internal.base_type(t.oid))
           FROM pg_type t WHERE t.oid = a.atttypid AND t.typtype = 'd') = 'crdt'::regnamespace);
  END IF;
  IF c.relkind NOT IN ('r', 'p') OR c.relpersistence <> 'p' THEN
    problem := 'Only ordinary and partitioned tables can be replicated: no view, not temporary, not unlogged.';
  ELSIF c.relnamespace::regnamespace::text IN ('pg_catalog', 'information_schema', 'system', 'pgquorum_internal') THEN
    problem := 'It belongs to the system.';
  ELSIF c.relam = (SELECT oid FROM pg_am WHERE amname = 'fusion') THEN
    problem := 'It is a fusion table. Its changes are not in WAL, so they would not reach the other sites. A new table needs USING heap.';
    advice := format('ALTER TABLE %s SET ACCESS METHOD heap;', relation);
  ELSIF publication IS NOT NULL THEN
    problem := format('Publication "%s" has a list of its columns. PostgreSQL would refuse its updates and deletes, as a replicated table '
                      'has REPLICA IDENTITY FULL.', (SELECT pubname FROM pg_publication WHERE oid = publication));
    advice := 'Drop the publication, add the table, and create the publication again with system.create_publication().';
  ELSIF has_other_owner THEN
    problem := 'It is a partition without a primary key, and has another owner than the partitioned table.';
    advice := 'Add a primary key, or give the table and its partitions one owner.';
  ELSIF may_have_null_keys THEN
    problem := 'A unique index would be its key, but a NOT NULL constraint of its columns is not valid.';
    advice := 'Fill the column first, and add the constraint without NOT VALID.';
  ELSIF NOT pkey.indimmediate THEN
    problem := 'Its primary key is deferrable.';
  ELSIF EXISTS (SELECT FROM pg_index WHERE indrelid = relation AND (indisexclusion OR indisunique AND NOT indimmediate)) THEN
    problem := 'It has an exclusion constraint or a deferrable unique one.';
    advice := 'Use a unique constraint that is not deferrable.';
  ELSIF EXISTS (SELECT FROM pg_attribute WHERE attrelid = relation AND attgenerated <> ''
                AND attnum = ANY ((pkey.indkey::smallint[])[0:pkey.indnkeyatts - 1])) THEN
    problem := 'A column of its primary key is generated.';
  ELSIF has_crdt_domain THEN
    problem := 'It has a column of a domain over a replicated type; what a merge makes might not satisfy the domain.';
    advice := 'Use the type itself, and a CHECK of the table if need be.';
  ELSIF NOT pgquorum_internal.has_canonical_bytes(pkey.indclass, pkey.indcollation) THEN
    problem := 'The type or collation of its key does not guarantee that equal values have equal bytes, by which row metadata is found.';
    advice := 'Use a key of integers, numeric, text, citext, uuid, enums, dates or times, and a unique constraint for the present one.';
  ELSIF late IS NOT NULL THEN
    problem := format('Its trigger "%s" could change or skip a row after the capture trigger has recorded it: triggers '
                      'fire in name order.', late);
    advice := 'Give it a name that sorts before "zz_pgquorum", byte by byte.';
  ELSE
    problem := pgquorum_internal.sequence_problem(relation);
  END IF;
END
$$;

CREATE FUNCTION pgquorum_internal.require_fit(part regclass) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  unfit record := pgquorum_internal.check_part(part);
BEGIN
  IF unfit.problem IS NOT NULL THEN
    RAISE EXCEPTION 'table "%" cannot be replicated', part
      USING ERRCODE = '55000', DETAIL = unfit.problem, HINT = coalesce(unfit.advice, 'docs/multi-master.md says which tables can be.');
  END IF;
END
$$;

-- What makes a table fit, or why it does not; the answer is what must be the same at every site. How it is partitioned need not be.
-- Without a primary key, the unique indexes and NOT NULL columns in it decide which key the table has.
CREATE FUNCTION pgquorum_internal.table_signature(relation regclass) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp SET quote_all_identifiers = off AS $$
DECLARE
  key smallint[] := (SELECT (indkey::smallint[])[0:indnkeyatts - 1] FROM pg_index WHERE indrelid = relation AND indisprimary);
  rules text[];
  counter name;
BEGIN
  IF (SELECT relispartition FROM pg_class WHERE oid = relation) THEN
    RAISE EXCEPTION 'table "%" cannot be replicated', relation
      USING ERRCODE = '55000', DETAIL = 'It is a partition.', HINT = 'Add the partitioned table; its partitions come with it.';
  END IF;
  PERFORM pgquorum_internal.require_fit(p) FROM pgquorum_internal.parts_of(relation) p;
  IF pg_partition_root(relation) IS NOT NULL THEN
    rules := ARRAY(SELECT format('%s OF PARTITION %s', pg_get_constraintdef(oid), relid)
                   FROM pg_partition_tree(relation) JOIN pg_constraint ON conrelid = relid WHERE level > 0 AND contype = 'f' AND conparentid = 0);
  END IF;
  IF pgquorum_internal.has_custom_types(relation) THEN  -- citext folds case by the database's locale
    rules := rules || ARRAY(SELECT DISTINCT format('LOCALE %s', coalesce(to_jsonb(b) ->> 'daticulocale', to_jsonb(b) ->> 'datlocale', b.datctype))
                            FROM pg_index x JOIN pg_opclass o ON o.oid = ANY (x.indclass::oid[]) AND o.opcname = 'citext_ops'
                                 JOIN pg_database b ON b.datname = current_database()
                            WHERE x.indexrelid = pgquorum_internal.key_index(relation));
  END IF;
  FOREACH counter IN ARRAY pgquorum_internal.counter_columns(relation) LOOP
    rules := rules || format('COUNTER %I', counter);
  END LOOP;
  RETURN nullif(array_to_string(ARRAY(
    SELECT format('%I %s%s%s%s', attname, format_type(atttypid, atttypmod), CASE WHEN attnotnull THEN ' NOT NULL' END,
                  CASE WHEN attnum = ANY (key) THEN ' KEY' END,
                  CASE WHEN attgenerated <> ''
                       THEN ' GENERATED ' || (SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE adrelid = attrelid AND adnum = attnum) END)
    FROM pg_attribute WHERE attrelid = relation AND attnum > 0 AND NOT attisdropped ORDER BY attname), ', '), '')
    || array_to_string(''::text || ARRAY(
      SELECT d FROM (SELECT 'UNIQUE ' || regexp_replace(pg_get_indexdef(indexrelid), '^.*? USING \w+ ', '')
                     FROM pg_index WHERE indrelid = relation AND indisunique AND indisready AND NOT indisprimary
                     UNION ALL SELECT format('INHERITS %s', inhparent::regclass) FROM pg_inherits WHERE inhrelid = relation
                     UNION ALL SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = relation AND contype = 'f' AND conparentid = 0
                     UNION ALL SELECT unnest(rules)) c(d) ORDER BY d COLLATE "C"), ', ');
END
$$;

-- ALTER TABLE on a parent changes its children. So all sites must share it.
CREATE FUNCTION pgquorum_internal.check_inheritance(target regclass) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  parent regclass;
BEGIN
  FOR parent IN SELECT inhparent FROM pg_inherits WHERE inhrelid = target LOOP
    IF NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = parent) AND NOT pgquorum_internal.is_shared_unlogged(parent) THEN
      RAISE EXCEPTION 'table "%" inherits from table "%", which is not replicated', target, parent USING ERRCODE = '55000',
        DETAIL = 'A change of its parent would change it at one site only.', HINT = format('Add table %s first, or in the same transaction.', parent);
    END IF;
  END LOOP;
END
$$;

-- ---- the guard -------------------------------------------------------------------------------------------

-- Of a table or partition: what rows need to be told apart in the log, and the trigger that partitions do not inherit.
CREATE FUNCTION pgquorum_internal.prepare_part(part regclass) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off AS $$
BEGIN
  -- In this order: the second fires adopt_partitions(), which must find nothing to do.
  EXECUTE format('CREATE TRIGGER zz_pgquorum_guard_truncate BEFORE TRUNCATE ON %s'
                 ' EXECUTE FUNCTION pgquorum_internal.replication_guard()', part);
  EXECUTE format('ALTER TABLE %s REPLICA IDENTITY FULL', part);
END
$$;

CREATE FUNCTION pgquorum_internal.put_row_guard(target regclass, arguments text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off AS $$
BEGIN
  EXECUTE format('CREATE OR REPLACE TRIGGER zz_pgquorum_guard BEFORE INSERT OR UPDATE OR DELETE ON %s'
                 ' FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.replication_guard(%s)', target, arguments);
END
$$;

-- A partition that is made or attached later; rows that it brings along would be at this site only.
CREATE FUNCTION pgquorum_internal.adopt_new_partitions(root regclass) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  is_replicated boolean := EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = root);
  part regclass;
BEGIN
  -- Not parts_of(), which would lock the partitions of a table that is not replicated.
  FOR part IN WITH RECURSIVE below(id) AS (SELECT root::oid UNION ALL
                                           SELECT unnest(ARRAY(SELECT inhrelid FROM pg_inherits WHERE inhparent = id)) FROM below)
              SELECT id FROM below LOOP
    IF part <> root AND EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = part) THEN
      PERFORM pgquorum_internal.table_signature(part);  -- raises
    END IF;
    CONTINUE WHEN NOT is_replicated OR EXISTS (SELECT FROM pg_trigger WHERE tgrelid = part AND tgname = 'zz_pgquorum_guard_truncate');
    PERFORM pgquorum_internal.require_fit(part);
    IF pgquorum_internal.has_rows(part) THEN
      RAISE EXCEPTION 'table "%" has rows and cannot become a partition of a replicated table', part USING ERRCODE = '55000',
        DETAIL = 'The other sites would not be sent them.', HINT = 'Attach it empty, and insert the rows.';
    END IF;
    PERFORM pgquorum_internal.prepare_part(part);
  END LOOP;
END
$$;

-- Follows what a statement has done to the tables that it names: their partitions, parents, persistence and primary key.
CREATE FUNCTION pgquorum_internal.adopt_partitions() RETURNS event_trigger
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
DECLARE
  named oid;
  root oid;
  c pg_class;
BEGIN
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table) THEN
    RETURN;
  END IF;
  -- The extension's own statements, which may find a table half prepared.
  IF current_setting('session_replication_role') = 'replica' AND current_setting('pgquorum.replicate_ddl', true) IS DISTINCT FROM 'on' THEN
    RETURN;
  END IF;
  FOR named IN SELECT DISTINCT objid FROM pg_event_trigger_ddl_commands() WHERE classid = 'pg_class'::regclass LOOP
    SELECT * INTO c FROM pg_class WHERE oid = named AND relkind IN ('r', 'p', 'f');
    CONTINUE WHEN NOT FOUND;
    root := coalesce(pg_partition_root(named), named);
    IF c.relkind = 'p' OR c.relispartition THEN
      PERFORM pgquorum_internal.adopt_new_partitions(root);
    END IF;
    CONTINUE WHEN NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = root);
    IF c.relpersistence = 'u' AND pgquorum_internal.is_shared_unlogged(named) THEN
      PERFORM pgquorum_internal.release_unlogged(named);
    ELSIF c.relpersistence <> 'p' OR c.relam = (SELECT oid FROM pg_am WHERE amname = 'fusion') THEN
      PERFORM pgquorum_internal.require_fit(named);
    ELSIF named = root THEN
      PERFORM pgquorum_internal.check_inheritance(root), pgquorum_internal.try_allow_changes(root);
    END IF;
  END LOOP;
END
$$;
CREATE EVENT TRIGGER pgquorum_partitions ON ddl_command_end WHEN TAG IN ('CREATE TABLE', 'CREATE FOREIGN TABLE', 'CREATE SCHEMA', 'ALTER TABLE')
  EXECUTE FUNCTION pgquorum_internal.adopt_partitions();
ALTER EVENT TRIGGER pgquorum_partitions ENABLE ALWAYS;

-- Writes rows once more as they are. No column may be named that only defaults can be assigned to; a table may have no other.
CREATE FUNCTION pgquorum_internal.touch_rows(target regclass, condition text) RETURNS bigint
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off AS $$
DECLARE
  touched record;
  rows bigint;
BEGIN
  SELECT a.attname AS name, a.attidentity = 'a' AS always INTO touched
  FROM pg_attribute a LEFT JOIN pg_index i ON i.indexrelid = pgquorum_internal.key_index(target) AND a.attnum = ANY (i.indkey::smallint[])
  WHERE a.attrelid = target AND a.attnum > 0 AND NOT a.attisdropped AND a.attgenerated = ''
  ORDER BY a.attidentity = 'a', i.indrelid IS NULL, a.attnum LIMIT 1;
  IF touched.always THEN
    EXECUTE format('ALTER TABLE %s ALTER %I SET GENERATED BY DEFAULT', target, touched.name);
  END IF;
  rows := pgquorum_internal.write_as_owner(target, 'UPDATE', format('SET %I = %1$I WHERE %2$s', touched.name, condition));
  IF touched.always THEN
    EXECUTE format('ALTER TABLE %s ALTER %I SET GENERATED ALWAYS', target, touched.name);
  END IF;
  RETURN rows;
END
$$;

-- A change that is made before the slot of a peer exists would never reach it. NULL: all have one.
CREATE FUNCTION pgquorum_internal.site_without_place() RETURNS integer
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT min(site_id) FROM pgquorum_internal.replication_site s
  WHERE NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = pgquorum_internal.slot_name(s.site_id) AND confirmed_flush_lsn IS NOT NULL)
$$;

CREATE FUNCTION pgquorum_internal.await_peers() RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  until timestamptz := clock_timestamp() + interval '30 seconds';
  missing integer;
BEGIN
  LOOP
    missing := pgquorum_internal.site_without_place();
    EXIT WHEN missing IS NULL;
    IF clock_timestamp() > until THEN
      RAISE EXCEPTION 'site % is not connected to site %', missing,
        (SELECT g.site_id FROM pgquorum_internal.replication_group g)
        USING ERRCODE = '08006', HINT = 'system.replication_peers of that site says why.';
    END IF;
    PERFORM pg_sleep(0.05);
  END LOOP;
END
$$;

CREATE FUNCTION pgquorum_internal.find_table(schema_name text, table_name text) RETURNS regclass
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  found regclass := to_regclass(format('%I.%I', schema_name, table_name));
BEGIN
  IF found IS NULL THEN
    RAISE EXCEPTION 'table "%.%" does not exist at site %', schema_name, table_name,
      (SELECT g.site_id FROM pgquorum_internal.replication_group g)
      USING ERRCODE = '42P01', HINT = 'Create it at every site, with the same columns.';
  END IF;
  RETURN pgquorum_internal.check_site_access(found);
END
$$;

-- A site with the functions of release 0.1.0 calls this and register_table() when it adds a table.
CREATE FUNCTION pgquorum_internal.check_table(group_name text, schema_name text, table_name text, signature text,
  conflict_function text) RETURNS text LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.replication_group := pgquorum_internal.own_group(group_name);
  relation regclass := pgquorum_internal.find_table(schema_name, table_name);
  mine text := pgquorum_internal.table_signature(relation);
BEGIN
  IF mine <> signature THEN
    RAISE EXCEPTION 'table "%" is defined differently at site %', relation, g.site_id
      USING ERRCODE = '42P16', DETAIL = format('There: %s. Here: %s.', mine, signature);
  END IF;
  IF conflict_function IS NOT NULL THEN
    PERFORM pgquorum_internal.check_conflict_function(relation, conflict_function);
  END IF;
  PERFORM pgquorum_internal.await_peers();
  RETURN 'fits';
END
$$;

-- Its guard, and whatever else it needs here. The application's event triggers do not fire.
CREATE FUNCTION pgquorum_internal.equip_table(target regclass, rules pgquorum_internal.table_rules, floors jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off SET session_replication_role = replica AS $$
DECLARE
  arguments text := pgquorum_internal.guard_arguments(target, rules);
BEGIN
  PERFORM pgquorum_internal.drop_guard(target)  -- of the site whose dump made the table
  WHERE EXISTS (SELECT FROM pgquorum_internal.parts_of(target) p JOIN pg_trigger ON tgrelid = p WHERE tgname ~ '^zz_pgquorum_');
  PERFORM pgquorum_internal.prepare_part(p) FROM pgquorum_internal.parts_of(target) p;
  PERFORM pgquorum_internal.put_row_guard(target, arguments);
  IF pgquorum_internal.has_merging_columns(target) THEN
    EXECUTE format('CREATE TRIGGER zz_pgquorum_assign BEFORE UPDATE ON %s FOR EACH ROW EXECUTE FUNCTION crdt.assign()', target);
  END IF;
  PERFORM pgquorum_internal.spread_sequences(target, floors);
  INSERT INTO pgquorum_internal.replicated_table (relation, conflict_strategy, primary_site, column_level, conflict_function, key_updates,
                                                  inserts, deletions)
  VALUES (target, rules.strategy, rules.primary_site, rules.column_level, rules.conflict_function, rules.key_updates, rules.inserts, rules.deletions);
END
$$;

CREATE FUNCTION pgquorum_internal.register_table(schema_name text, table_name text, rules pgquorum_internal.table_rules,
  must_be_empty boolean, floors jsonb DEFAULT '{}')
RETURNS text LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  target regclass := pgquorum_internal.find_table(schema_name, table_name);
BEGIN
  IF EXISTS (SELECT FROM pgquorum_internal.replicated_table r WHERE r.relation = target) THEN
    RETURN 'registered before';
  END IF;
  EXECUTE format('LOCK TABLE %s IN SHARE ROW EXCLUSIVE MODE', target);
  IF must_be_empty AND pgquorum_internal.has_rows(target) THEN
    RAISE EXCEPTION 'table "%" is not empty at site %', target,
      (SELECT g.site_id FROM pgquorum_internal.replication_group g)
      USING ERRCODE = '55000', HINT = 'Only the site at which the table is added may have rows; they are sent to the others.';
  END IF;
  PERFORM pgquorum_internal.check_references(target, pgquorum_internal.guard_arguments(target, rules));
  PERFORM pgquorum_internal.equip_table(target, rules, floors);
  RETURN 'registered';
END
$$;

-- Not replication_guard(): who makes a partition needs the right to the triggers that it inherits. Nobody else can name it.
REVOKE ALL ON FUNCTION pgquorum_internal.ask_site(text, text), pgquorum_internal.require_fit(regclass),
  pgquorum_internal.check_replication_server(), pgquorum_internal.check_replication_settings(), pgquorum_internal.own_group(text),
  pgquorum_internal.database_identity(), pgquorum_internal.check_group_free(),
  pgquorum_internal.add_site(text, integer, text), pgquorum_internal.forget_site(integer),
  pgquorum_internal.admit_site(text, text, text, text), pgquorum_internal.own_conninfo(text, text), pgquorum_internal.site_conninfo(text),
  pgquorum_internal.table_signature(regclass), pgquorum_internal.await_peers(), pgquorum_internal.parts_of(regclass),
  pgquorum_internal.site_without_place(), pgquorum_internal.stamp_of(xid),
  pgquorum_internal.check_part(regclass), pgquorum_internal.prepare_part(regclass), pgquorum_internal.put_row_guard(regclass, text),
  pgquorum_internal.check_inheritance(regclass), pgquorum_internal.adopt_new_partitions(regclass), pgquorum_internal.adopt_partitions(),
  pgquorum_internal.touch_rows(regclass, text),
  pgquorum_internal.find_table(text, text), pgquorum_internal.check_table(text, text, text, text, text),
  pgquorum_internal.equip_table(regclass, pgquorum_internal.table_rules, jsonb),
  pgquorum_internal.register_table(text, text, pgquorum_internal.table_rules, boolean, jsonb) FROM PUBLIC;
