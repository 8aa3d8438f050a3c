-- Multi-master: referential actions that the site which wrote a row carries out afterwards (bgworkers/replication/apply/late_actions.h).

CREATE TABLE pgquorum_internal.changed_parent (
  reference bigint PRIMARY KEY,             -- hash of the value
  relation oid NOT NULL,
  parent_key bytea NOT NULL,                -- that the row has now
  updated boolean NOT NULL,                 -- it lost the value by an update
  deleted boolean NOT NULL,                 -- then or since; with neither, a copy has told that it is gone
  commit_time bigint NOT NULL,              -- of the change; microseconds since 2000
  in_pass boolean NOT NULL DEFAULT false,   -- unchanged since the last pass through the rows began
  awaited_at timestamptz,                   -- NULL: no pass has seen it
  confirmed integer[] NOT NULL DEFAULT '{}', -- sites whose commits up to awaited_at are applied here
  failures integer NOT NULL DEFAULT 0
);
CREATE INDEX changed_parent_key ON pgquorum_internal.changed_parent (relation, parent_key);
COMMENT ON TABLE pgquorum_internal.changed_parent IS
  'the last row that had a referenced value; an entry stays only while a displaced or adjusted row waits for its action';

-- A key update comes as a delete and an insert with one commit time, which may be applied in either order.
CREATE FUNCTION pgquorum_internal.note_changed_parent(hash bigint, parent oid, old_key bytea, new_key bytea, updates boolean,
  deletes boolean, site integer, committed bigint) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF deletes AND (SELECT is_outdated FROM pgquorum_internal.replication_site WHERE site_id = site) THEN
    RETURN;  -- it does not tell a key update from a delete
  END IF;
  UPDATE pgquorum_internal.changed_parent
  SET parent_key = new_key, deleted = deletes, commit_time = committed, in_pass = false, awaited_at = NULL, confirmed = '{}'
  WHERE relation = parent AND parent_key = old_key AND (deletes OR new_key <> old_key) AND (NOT deleted OR commit_time = committed);
  INSERT INTO pgquorum_internal.changed_parent AS c VALUES (hash, parent, new_key, updates, deletes, committed)
  ON CONFLICT (reference) DO UPDATE
  SET parent_key = new_key, deleted = deletes, commit_time = committed, in_pass = false, awaited_at = NULL, confirmed = '{}',
      updated = updates, failures = 0
  WHERE NOT deletes OR c.commit_time <> committed;
END
$$;

CREATE FUNCTION pgquorum_internal.is_due(entry pgquorum_internal.changed_parent) RETURNS boolean
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$ SELECT entry.confirmed @> ARRAY(SELECT site_id FROM pgquorum_internal.replication_site) $$;

-- The end of what that site has committed; 0/0 if no entry waits for it.
CREATE FUNCTION pgquorum_internal.awaited_position(site integer) RETURNS pg_lsn
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN coalesce((SELECT pgquorum_internal.ask_site(conninfo, 'SELECT pgquorum_internal.snapshot_end()')
                   FROM pgquorum_internal.replication_site WHERE site_id = site
                     AND EXISTS (SELECT FROM pgquorum_internal.changed_parent WHERE awaited_at < clock_timestamp()
                                   AND site <> ALL (confirmed))), '0/0');
END
$$;

-- The functions below skip entries that an applied transaction is changing: it starts them afresh.

CREATE FUNCTION pgquorum_internal.confirm_applied(site integer, asked_at timestamptz) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  UPDATE pgquorum_internal.changed_parent SET confirmed = confirmed || site WHERE reference IN (
    SELECT reference FROM pgquorum_internal.changed_parent WHERE awaited_at < asked_at AND site <> ALL (confirmed) FOR UPDATE SKIP LOCKED)
$$;

-- Whether the worker for that site has to go through the rows.
CREATE FUNCTION pgquorum_internal.begin_late_actions(site integer) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF site IS DISTINCT FROM (SELECT min(site_id) FROM pgquorum_internal.replication_site)
     OR EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending)  -- its orphans are found at its end
     OR NOT EXISTS (SELECT FROM pgquorum_internal.changed_parent c WHERE awaited_at IS NULL OR pgquorum_internal.is_due(c)) THEN
    RETURN false;
  END IF;
  UPDATE pgquorum_internal.changed_parent SET in_pass = true, awaited_at = coalesce(awaited_at, clock_timestamp())
  WHERE reference IN (SELECT reference FROM pgquorum_internal.changed_parent WHERE NOT in_pass FOR UPDATE SKIP LOCKED);
  RETURN true;
END
$$;

-- With the entries that rows still need. `waiting` NULL: any may be needed. Failed actions are tried again, at least once a minute.
CREATE FUNCTION pgquorum_internal.end_late_actions(waiting bigint[], failed bigint[]) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  DELETE FROM pgquorum_internal.changed_parent WHERE waiting IS NOT NULL AND reference IN (
    SELECT reference FROM pgquorum_internal.changed_parent
    WHERE in_pass AND reference NOT IN (SELECT unnest(waiting || failed)) FOR UPDATE SKIP LOCKED);
  UPDATE pgquorum_internal.changed_parent
  SET failures = least(failures + 1, 6), confirmed = '{}', awaited_at = clock_timestamp() + least(2 ^ failures, 55) * interval '1 second'
  WHERE reference IN (SELECT reference FROM pgquorum_internal.changed_parent
                      WHERE in_pass AND reference IN (SELECT unnest(failed) EXCEPT SELECT unnest(waiting)) FOR UPDATE SKIP LOCKED);
  -- An action whose row stayed displaced did not know its own commit time.
  UPDATE pgquorum_internal.displaced_row SET written_at = pg_xact_commit_timestamp(xmin) WHERE written_at < '2000-01-01 00:00:00+00';
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.note_changed_parent(bigint, oid, bytea, bytea, boolean, boolean, integer, bigint),
  pgquorum_internal.is_due(pgquorum_internal.changed_parent), pgquorum_internal.awaited_position(integer),
  pgquorum_internal.confirm_applied(integer, timestamptz), pgquorum_internal.begin_late_actions(integer),
  pgquorum_internal.end_late_actions(bigint[], bigint[]) FROM PUBLIC;
