-- Multi-master: joining a group that has tables with rows, while everybody writes.
--
-- A joining site registers the group's tables, empty and closed to its own users, and its workers make their slots and take
-- what is written from now on. The worker of the site through which it joined then takes what was there before, each row and
-- each deletion with its stamp (bgworkers/replication/apply/apply_copy.cpp), and opens the tables.

CREATE FUNCTION pgquorum_internal.refuse_while_joining() RETURNS trigger
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RAISE EXCEPTION 'replicated table "%" is not complete at this site yet', TG_RELID::regclass USING ERRCODE = '55000',
    DETAIL = 'The site is joining the group and copies existing rows.', HINT = 'Wait until system.replication_peers shows no state "copying".';
END
$$;

CREATE FUNCTION pgquorum_internal.is_joining() RETURNS boolean
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$ SELECT EXISTS (SELECT FROM pg_trigger WHERE tgname = 'zz_pgquorum_joining') $$;

-- At the member that a new site joins through: the tables that it will be given.
CREATE FUNCTION pgquorum_internal.tables_for_joiner() RETURNS json
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  child integer := (SELECT min(site_id) FROM pgquorum_internal.replication_site WHERE parent_conninfo IS NOT NULL AND NOT has_slot);
BEGIN
  IF EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending) OR NOT (SELECT takes_writes FROM pgquorum_internal.replication_group) THEN
    RAISE EXCEPTION 'site % is still joining itself', (SELECT site_id FROM pgquorum_internal.replication_group)
      USING ERRCODE = '55000', HINT = 'Join through another site, or wait.';
  END IF;
  IF child IS NOT NULL THEN
    RAISE EXCEPTION 'a standby is still being promoted to site %', child USING ERRCODE = '55000',
      HINT = 'Wait for the promotion. If it was interrupted, remove that site with system.remove_replication_site().';
  END IF;
  IF EXISTS (SELECT FROM pgquorum_internal.departed_site WHERE awaited_site_ids <> '{}') THEN
    RAISE EXCEPTION 'the last changes of a lost site have not reached all other sites yet' USING ERRCODE = '55000',
      DETAIL = 'A joining site would not be given them.', HINT = 'Wait until system.replication_lost_sites is empty.';
  END IF;
  IF EXISTS (SELECT FROM pgquorum_internal.dead_letter WHERE pgquorum_internal.waits_for_others(sqlstate)) THEN
    RAISE EXCEPTION 'site % has dead letters that are waiting for other rows',
      (SELECT site_id FROM pgquorum_internal.replication_group)
      USING ERRCODE = '55000', DETAIL = 'A joining site would not be given them.',
      HINT = 'system.replication_dead_letters shows them. Join through a site that has none.';
  END IF;
  RETURN (SELECT coalesce(json_agg(pgquorum_internal.describe_table(r) ORDER BY r.added_at, r.relation), '[]'::json)
          FROM pgquorum_internal.replicated_table r JOIN pg_class c ON c.oid = r.relation);
END
$$;

-- At the new site.
CREATE FUNCTION pgquorum_internal.register_joining(described jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off SET session_replication_role = replica AS $$
DECLARE
  target regclass := pgquorum_internal.enroll_described(described);
  part regclass;
BEGIN
  EXECUTE format('ALTER TABLE %s DISABLE TRIGGER zz_pgquorum_guard', target);
  FOR part IN SELECT p FROM pgquorum_internal.parts_of(target) p LOOP
    EXECUTE format('CREATE TRIGGER zz_pgquorum_joining BEFORE INSERT OR UPDATE OR DELETE ON %s'
                   ' FOR EACH STATEMENT EXECUTE FUNCTION pgquorum_internal.refuse_while_joining()', part);
  END LOOP;
END
$$;

-- Fills the materialized views that are filled at that site, as a restore does. A dump creates each after those that it reads.
-- One that fails stays unreadable, and does not hold up the join.
CREATE FUNCTION pgquorum_internal.refresh_copied_views(id integer) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  filled text[];
  view record;
BEGIN
  FOR view IN SELECT c.oid::regclass AS name, pg_get_userbyid(relowner) AS owner, ARRAY[nspname, relname]::text AS key
              FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE NOT relispopulated ORDER BY c.oid LOOP
    filled := coalesce(filled, (SELECT pgquorum_internal.ask_site(conninfo,
      'SELECT ARRAY(SELECT ARRAY[schemaname, matviewname]::text FROM pg_catalog.pg_matviews WHERE ispopulated)')::text[]
      FROM pgquorum_internal.replication_site WHERE site_id = id));
    BEGIN
      PERFORM pgquorum_internal.run_dumped(view.owner, format('REFRESH MATERIALIZED VIEW %s', view.name)) WHERE view.key = ANY (filled);
    EXCEPTION WHEN OTHERS THEN
      RAISE WARNING 'could not refresh materialized view %', view.name USING ERRCODE = SQLSTATE, DETAIL = SQLERRM,
        HINT = 'Reading it at this site fails until you run REFRESH MATERIALIZED VIEW.';
    END;
  END LOOP;
END
$$;

-- All rows of that site are here. When no others are awaited, tables that were closed become like those of the others.
CREATE FUNCTION pgquorum_internal.finish_copy(id integer) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off AS $$
DECLARE
  target regclass;
BEGIN
  PERFORM pgquorum_internal.finish_added_tables(id);
  LOCK TABLE pgquorum_internal.replication_site IN SHARE ROW EXCLUSIVE MODE;
  UPDATE pgquorum_internal.replication_site SET copy_pending = false WHERE site_id = id;
  IF EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending) THEN
    RETURN;
  END IF;
  PERFORM pgquorum_internal.refresh_copied_views(id) WHERE pgquorum_internal.is_joining();
  FOR target IN SELECT tgrelid FROM pg_trigger WHERE tgname = 'zz_pgquorum_joining' LOOP
    EXECUTE format('ALTER TABLE %s ENABLE TRIGGER zz_pgquorum_guard', target);
    EXECUTE format('DROP TRIGGER zz_pgquorum_joining ON %s', target);
  END LOOP;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.refuse_while_joining(), pgquorum_internal.tables_for_joiner(),
  pgquorum_internal.register_joining(jsonb), pgquorum_internal.finish_copy(integer) FROM PUBLIC;
REVOKE ALL ON FUNCTION pgquorum_internal.is_joining(), pgquorum_internal.refresh_copied_views(integer) FROM PUBLIC;
