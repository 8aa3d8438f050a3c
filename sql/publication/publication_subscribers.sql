-- Publications: who subscribes, and the rows that exist already.

-- Its members get no base backup and no WAL (extension/guards/replication_login.h). Roles belong to the server, so it may exist,
-- and so may subscribers that release 0.1.0 has set up.
DO $$
DECLARE
  subscriber pg_catalog.regrole;
BEGIN
  IF pg_catalog.to_regrole('pgquorum_subscriber') IS NULL THEN
    CREATE ROLE pgquorum_subscriber NOLOGIN;
  END IF;
  FOR subscriber IN SELECT setrole FROM pg_catalog.pg_db_role_setting
                    WHERE setrole <> 0 AND setdatabase = 0 AND 'output_plugin_libraries=pgquorum_publication' = ANY (setconfig)
                      AND NOT pg_catalog.pg_has_role(setrole, 'pgquorum_subscriber', 'MEMBER') LOOP
    EXECUTE pg_catalog.format('GRANT pgquorum_subscriber TO %s', subscriber);
  END LOOP;
END
$$;

-- Called by the decoder. The role that subscribes is the session's.
CREATE FUNCTION pgquorum_internal.check_subscriber(publication text) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  p pgquorum_internal.publication := pgquorum_internal.own_publication(publication);
BEGIN
  IF p.plugin <> 'pgquorum_publication' THEN
    RAISE EXCEPTION 'publication "%" is served by the plugin %', publication, p.plugin USING ERRCODE = '55000',
      HINT = 'CREATE SUBSCRIPTION makes the right slot by itself.';
  END IF;
  IF EXISTS (SELECT FROM pgquorum_internal.published_views(pgquorum_internal.publication_id(p.name)) v
             WHERE NOT has_table_privilege(session_user, v, 'SELECT')) THEN
    RAISE EXCEPTION 'role "%" may not subscribe to publication "%"', session_user, publication USING ERRCODE = '42501',
      HINT = 'system.grant_publication() allows it.';
  END IF;
END
$$;

CREATE FUNCTION system.grant_publication(publication text, subscriber regrole) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  p pgquorum_internal.publication;
BEGIN
  PERFORM pgquorum_internal.require_publisher();
  p := pgquorum_internal.own_publication(publication);
  IF p.plugin <> 'pgquorum_publication' THEN
    RAISE EXCEPTION 'publication "%" is a native PostgreSQL publication and has no privileges', publication
      USING ERRCODE = '55000',
      HINT = 'Every role with REPLICATION may subscribe; for the initial copy, GRANT SELECT on its tables.';
  END IF;
  IF NOT EXISTS (SELECT FROM pg_roles WHERE oid = subscriber AND rolreplication AND rolcanlogin AND NOT rolsuper) THEN
    RAISE EXCEPTION 'role "%" cannot be a subscriber', subscriber USING ERRCODE = '55000',
      DETAIL = 'It needs LOGIN and REPLICATION, and must not be a superuser, who sees everything.';
  END IF;
  PERFORM pgquorum_internal.let_read(pgquorum_internal.publication_id(p.name), subscriber);
  IF NOT pg_has_role(subscriber, 'pgquorum_subscriber', 'MEMBER') THEN
    EXECUTE format('GRANT pgquorum_subscriber TO %s', subscriber);
  END IF;
  -- Other decoders would show the role every row of every table as it is. Servers before 15.19 have no such limit.
  IF current_setting('output_plugin_libraries', true) IS NOT NULL THEN
    EXECUTE format('ALTER ROLE %s SET output_plugin_libraries = pgquorum_publication', subscriber);
  END IF;
END
$$;
COMMENT ON FUNCTION system.grant_publication(text, regrole) IS
  'lets a role subscribe to a publication with transformations, and from now on to such ones only';

CREATE FUNCTION system.create_publication_slot(publication text, slot_name text) RETURNS pg_lsn
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  p pgquorum_internal.publication;
BEGIN
  PERFORM pgquorum_internal.require_publisher();
  p := pgquorum_internal.own_publication(publication);
  IF p.plugin <> 'pgquorum_publication' THEN
    RAISE EXCEPTION 'subscriptions to publication "%" make their slots themselves', publication USING ERRCODE = '55000',
      HINT = 'Run CREATE SUBSCRIPTION at the subscriber.';
  END IF;
  IF current_setting('output_plugin_libraries', true) IS NOT NULL THEN
    SET LOCAL output_plugin_libraries = pgquorum_publication;
  END IF;
  RETURN (SELECT lsn FROM pg_create_logical_replication_slot(slot_name, 'pgquorum_publication'));
END
$$;
COMMENT ON FUNCTION system.create_publication_slot(text, text) IS
  'makes the slot for a subscription to a publication with transformations: CREATE SUBSCRIPTION … WITH (create_slot = false, slot_name = …, copy_data = false)';

CREATE FUNCTION pgquorum_internal.publish_row(slot name, relation oid, published record) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_publish_row';
COMMENT ON FUNCTION pgquorum_internal.publish_row(name, oid, record) IS 'sends an existing row to the subscriber behind a slot';

-- Rows of a range of the key, to the log. Returns where the next one begins; NULL: there is none.
CREATE FUNCTION pgquorum_internal.send_published_rows(slot_name text, target oid, lower jsonb) RETURNS jsonb
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  t pgquorum_internal.verified_table := pgquorum_internal.verified_table(target);
  upper jsonb;
  locked record;
  sending refcursor;
BEGIN
  IF NOT pgquorum_internal.has_primary_key(target) THEN
    RAISE EXCEPTION 'rows of table "%" cannot be sent once more', target::regclass USING ERRCODE = '55000',
      DETAIL = 'It has no primary key by which subscribers would know them.';
  END IF;
  upper := pgquorum_internal.range_end(target, t, lower, 1000);
  -- Locked until this commits: what is sent is the newest version then.
  FOR locked IN SELECT l.part, array_agg(l.place) AS places
                FROM pgquorum_internal.locate_rows(target, format('WHERE %s FOR SHARE', pgquorum_internal.key_range(t, lower, upper))) l
                GROUP BY l.part LOOP
    sending := (SELECT c FROM pgquorum_internal.plan_as_owner(locked.part,
      format('SELECT count(pgquorum_internal.publish_row(%L, %s, t.*)) FROM', slot_name, locked.part),
      format('t WHERE t.ctid = ANY (%L::tid[])', locked.places)) c);
    MOVE sending;
    CLOSE sending;
  END LOOP;
  RETURN upper;
END
$$;

CREATE FUNCTION pgquorum_internal.tables_to_send(publication text, slot_name text) RETURNS oid[]
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  p pgquorum_internal.publication;
BEGIN
  PERFORM pgquorum_internal.require_publisher();
  p := pgquorum_internal.own_publication(publication);
  IF NOT EXISTS (SELECT FROM pg_replication_slots s WHERE s.slot_name = tables_to_send.slot_name AND plugin = 'pgquorum_publication'
                 AND database = current_database()) THEN
    RAISE EXCEPTION 'there is no replication slot "%" for publications in this database', slot_name USING ERRCODE = '42704',
      HINT = 'system.create_publication_slot() makes one.';
  END IF;
  RETURN ARRAY(SELECT (t ->> 'relation')::oid FROM jsonb_array_elements(p.tables) t);
END
$$;

CREATE PROCEDURE system.copy_publication(publication text, slot_name text) LANGUAGE plpgsql AS $$
DECLARE
  targets pg_catalog.oid[] := pgquorum_internal.tables_to_send(publication, slot_name);
  target pg_catalog.oid;
  lower pg_catalog.jsonb;
BEGIN
  FOREACH target IN ARRAY targets LOOP
    lower := NULL;
    LOOP
      lower := pgquorum_internal.send_published_rows(slot_name, target, lower);
      COMMIT;
      EXIT WHEN lower IS NULL;
    END LOOP;
  END LOOP;
END
$$;
COMMENT ON PROCEDURE system.copy_publication(text, text) IS
  'sends all existing rows to the subscriber behind a slot, while tables are written; may be repeated';

REVOKE ALL ON FUNCTION system.grant_publication(text, regrole), system.create_publication_slot(text, text) FROM PUBLIC;
REVOKE ALL ON PROCEDURE system.copy_publication(text, text) FROM PUBLIC;
REVOKE ALL ON FUNCTION pgquorum_internal.check_subscriber(text), pgquorum_internal.publish_row(name, oid, record),
  pgquorum_internal.send_published_rows(text, oid, jsonb), pgquorum_internal.tables_to_send(text, text) FROM PUBLIC;
