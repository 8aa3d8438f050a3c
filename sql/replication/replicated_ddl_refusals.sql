-- Multi-master: what would take a table out of its group at one site, unnoticed. Event triggers see it by its effect, whichever
-- statement it comes of: a schema that is dropped takes its tables along, a type its columns.

-- False in a branch, where the same happens at every site, and for who has said that it is for this site alone.
CREATE FUNCTION pgquorum_internal.sites_would_differ() RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN EXISTS (SELECT FROM pgquorum_internal.replication_site) AND current_setting('pgquorum.replicate_ddl', true) = 'on';
END
$$;

-- One of the replicated tables of a schema, which then keeps its name (extension/replication/replicated_ddl.cpp).
CREATE FUNCTION pgquorum_internal.replicated_in(schema oid) RETURNS oid
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$ SELECT min(c.oid) FROM pgquorum_internal.replicated_table r JOIN pg_class c ON c.oid = r.relation WHERE c.relnamespace = schema $$;

-- An object of a replicated schema that the role owns or, `or_may_use`, has privileges on.
CREATE FUNCTION pgquorum_internal.shared_object_of(role oid, or_may_use boolean) RETURNS text
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT o.type || ' ' || o.identity
  FROM pg_shdepend d JOIN pg_database b ON b.oid = d.dbid AND b.datname = current_database(),
       pg_identify_object(classid, objid, objsubid) o, pg_identify_object_as_address(classid, objid, objsubid) a
  WHERE refclassid = 'pg_authid'::regclass AND refobjid = role AND (or_may_use OR deptype = 'o' AND classid <> 'pg_default_acl'::regclass)
    AND EXISTS (SELECT FROM pgquorum_internal.replicated_schema
                WHERE CASE WHEN classid = 'pg_default_acl'::regclass THEN coalesce(a.object_names[2], schema_name) = schema_name
                           WHEN classid = ANY ('{pg_namespace, pg_policy}'::regclass[]) THEN a.object_names[1] = schema_name
                           ELSE o.schema = quote_ident(schema_name) END)
    AND EXISTS (SELECT FROM pgquorum_internal.replication_site)
  LIMIT 1
$$;

-- The planner's settings here and below keep the cost independent of the number of tables.
CREATE FUNCTION pgquorum_internal.watch_drops() RETURNS event_trigger
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_hashjoin = off SET enable_mergejoin = off SET enable_seqscan = off SET jit = off AS $$
DECLARE
  gone record;
  at_one_site boolean;
BEGIN
  -- The event triggers stay enabled in a database that has left its group.
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table UNION ALL SELECT FROM pgquorum_internal.replicated_schema) THEN
    RETURN;
  END IF;
  at_one_site := pgquorum_internal.sites_would_differ();
  -- A statement that names an object of a replicated schema runs at all sites, unless the object is this site's own.
  SELECT d.object_identity INTO gone FROM pg_event_trigger_dropped_objects() d
  JOIN pgquorum_internal.replicated_schema s ON s.schema_name = d.schema_name
  WHERE (d.normal OR d.original) AND d.object_type <> 'table' AND at_one_site
    AND (d.object_type NOT IN ('type', 'function', 'procedure')  -- those of a temporary type are local
         OR EXISTS (SELECT FROM pg_event_trigger_dropped_objects() o WHERE o.original AND NOT o.is_temporary))
    AND (TG_TAG = 'DROP OWNED' OR NOT EXISTS (SELECT FROM pg_event_trigger_dropped_objects() o
                                              WHERE o.original AND (o.object_type = 'trigger' OR o.schema_name = d.schema_name)));
  IF FOUND THEN
    RAISE EXCEPTION 'cannot drop % at one site: it is in a replicated schema', gone.object_identity
      USING ERRCODE = '2BP01', HINT = 'Drop it with a statement of its own first.';
  END IF;
  -- ALTER TABLE drops its columns at all sites.
  FOR gone IN SELECT d.objid, d.objsubid, d.object_identity FROM pg_event_trigger_dropped_objects() d
              WHERE d.classid = 'pg_class'::regclass AND (d.objsubid = 0 OR TG_TAG <> 'ALTER TABLE')
                AND EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = d.objid OFFSET 0) LOOP
    IF at_one_site THEN
      RAISE EXCEPTION 'cannot drop % at one site: it is % replicated table', gone.object_identity, CASE gone.objsubid WHEN 0 THEN 'a' ELSE 'a column of a' END
        USING ERRCODE = '2BP01', HINT = 'Take the table out of the group with system.remove_replicated_table() first.';
    ELSIF gone.objsubid = 0 THEN
      PERFORM pgquorum_internal.forget_relation(gone.objid), pgquorum_internal.forget_dead_letters(gone.object_identity);
    END IF;
  END LOOP;
  SELECT d.object_type, d.object_identity INTO gone FROM pg_event_trigger_dropped_objects() d
  WHERE at_one_site AND d.normal AND d.object_type IN ('default value', 'table constraint')
    AND (SELECT true FROM pgquorum_internal.replicated_table WHERE relation = (
           SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
           WHERE (nspname, relname) = (d.address_names[1]::name, d.address_names[2]::name)));
  IF FOUND THEN
    RAISE EXCEPTION 'cannot drop % % at one site: it is part of a replicated table', gone.object_type, gone.object_identity
      USING ERRCODE = '2BP01', HINT = 'Drop it with ALTER TABLE first.';
  END IF;
  DELETE FROM pgquorum_internal.replicated_sequence
  WHERE sequence = ANY (ARRAY(SELECT objid FROM pg_event_trigger_dropped_objects() WHERE object_type = 'sequence'));
END
$$;
CREATE EVENT TRIGGER pgquorum_drops ON sql_drop EXECUTE FUNCTION pgquorum_internal.watch_drops();
ALTER EVENT TRIGGER pgquorum_drops ENABLE ALWAYS;

-- VACUUM FULL and CLUSTER do not come here, and keep the writers of rows.
CREATE FUNCTION pgquorum_internal.watch_rewrites() RETURNS event_trigger
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  target regclass := pg_event_trigger_table_rewrite_oid();
BEGIN
  IF EXISTS (SELECT FROM pg_trigger WHERE tgrelid = target AND tgname = 'zz_pgquorum_guard') AND pgquorum_internal.sites_would_differ() THEN
    RAISE EXCEPTION 'the definition of replicated table "%" cannot be changed in this way', target USING ERRCODE = '0A000',
      DETAIL = 'The table would be rewritten, which would discard the commit timestamps of its rows.',
      HINT = 'Take the table out of the group with system.remove_replicated_table() first.';
  END IF;
END
$$;
CREATE EVENT TRIGGER pgquorum_rewrites ON table_rewrite EXECUTE FUNCTION pgquorum_internal.watch_rewrites();
ALTER EVENT TRIGGER pgquorum_rewrites ENABLE ALWAYS;

-- Raises if that trigger has a name that is reserved for ours; 0 stands for all triggers.
CREATE FUNCTION pgquorum_internal.check_trigger_names(trigger_id oid) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_check_trigger_names';
REVOKE ALL ON FUNCTION pgquorum_internal.check_trigger_names(oid) FROM PUBLIC;

-- A guard fires last, and for what users write alone.
CREATE FUNCTION pgquorum_internal.watch_guards() RETURNS event_trigger
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_hashjoin = off SET enable_mergejoin = off SET enable_seqscan = off SET jit = off AS $$
BEGIN
  IF TG_TAG = 'ALTER TABLE' AND NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table) THEN
    RETURN;
  END IF;
  PERFORM pgquorum_internal.check_trigger_names(objid) FROM pg_event_trigger_ddl_commands() WHERE classid = 'pg_trigger'::regclass;
  IF EXISTS (SELECT FROM pg_event_trigger_ddl_commands() c JOIN pg_trigger t ON c.classid = 'pg_class'::regclass AND t.tgrelid = c.objid
             WHERE t.tgname ~ '^zz_pgquorum_' AND t.tgenabled IN ('A', 'R')) THEN
    RAISE EXCEPTION 'triggers of pgquorum do not fire for what other sites have written' USING ERRCODE = '0A000',
      HINT = 'Leave those whose names begin with zz_pgquorum_ as they are.';
  END IF;
  PERFORM pgquorum_internal.require_fit(t.tgrelid)
  FROM pg_event_trigger_ddl_commands() c JOIN pg_trigger t ON c.classid = 'pg_trigger'::regclass AND t.oid = c.objid
       JOIN pg_trigger guard ON guard.tgrelid = t.tgrelid AND guard.tgname = 'zz_pgquorum_guard'
  WHERE t.tgname > guard.tgname AND t.tgfoid <> guard.tgfoid;
END
$$;
CREATE EVENT TRIGGER pgquorum_guards ON ddl_command_end WHEN TAG IN ('CREATE TRIGGER', 'ALTER TRIGGER', 'ALTER TABLE', 'CREATE SCHEMA')
  EXECUTE FUNCTION pgquorum_internal.watch_guards();

REVOKE ALL ON FUNCTION pgquorum_internal.sites_would_differ(), pgquorum_internal.watch_drops(), pgquorum_internal.watch_rewrites(),
  pgquorum_internal.shared_object_of(oid, boolean), pgquorum_internal.watch_guards(), pgquorum_internal.replicated_in(oid) FROM PUBLIC;
