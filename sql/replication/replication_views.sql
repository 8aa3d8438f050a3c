-- Multi-master: the views of the group, its tables, conflicts and dead letters.

CREATE VIEW system.replication_groups AS
SELECT g.name, g.site_id, g.conflict_strategy, g.primary_site,
       (SELECT count(*) + 1 FROM pgquorum_internal.replication_site) AS sites,
       (SELECT count(*) FROM pgquorum_internal.replicated_table) AS tables,
       g.created_at, g.deletions_forgotten_before, g.write_quorum, g.conflict_function, g.read_quorum,
       g.inserts, g.deletions
FROM pgquorum_internal.replication_group g;
COMMENT ON VIEW system.replication_groups IS 'the multi-master group that this database is a site of';
COMMENT ON COLUMN system.replication_groups.site_id IS 'this site';
COMMENT ON COLUMN system.replication_groups.primary_site IS 'strategy primary: the site whose writes win';
COMMENT ON COLUMN system.replication_groups.conflict_function IS 'strategy custom: the conflict function';
COMMENT ON COLUMN system.replication_groups.inserts IS 'strategy for rows of one key that were inserted separately; NULL: conflict_strategy';
COMMENT ON COLUMN system.replication_groups.deletions IS 'strategy for deletions against concurrent writes; NULL: conflict_strategy';
COMMENT ON COLUMN system.replication_groups.sites IS 'this one included';
COMMENT ON COLUMN system.replication_groups.write_quorum IS
  'sites that must have applied a transaction when its commit returns; pgquorum.write_quorum may ask for another number';
COMMENT ON COLUMN system.replication_groups.read_quorum IS 'sites that a read at level global consults, including this one';
COMMENT ON COLUMN system.replication_groups.deletions_forgotten_before IS
  'older tombstones are removed: all sites have applied those deletions';

CREATE VIEW system.replicated_tables AS
SELECT t.relation::regclass::text AS table_name, coalesce(t.conflict_strategy, g.conflict_strategy) AS conflict_strategy,
       t.column_level, coalesce(t.primary_site, CASE WHEN t.conflict_strategy IS NULL THEN g.primary_site END) AS primary_site,
       EXISTS (SELECT FROM pg_catalog.pg_trigger tr WHERE tr.tgrelid = t.relation AND tr.tgname = 'zz_pgquorum_guard'
               AND tr.tgenabled <> 'D') AS captured,
       (SELECT count(*) FROM pgquorum_internal.tombstone d WHERE d.relation = t.relation)
       + (SELECT count(*) FROM pgquorum_internal.row_state s WHERE s.relation = t.relation AND s.writer = '0') AS tombstones,
       t.added_at, coalesce(t.conflict_function, CASE WHEN t.conflict_strategy IS NULL THEN g.conflict_function END) AS conflict_function,
       t.key_updates, coalesce(t.deletions, CASE WHEN t.conflict_strategy IS NULL THEN g.deletions END) AS deletions,
       coalesce(t.inserts, CASE WHEN t.conflict_strategy IS NULL THEN g.inserts END) AS inserts,
       NOT EXISTS (SELECT FROM pg_catalog.pg_index i WHERE i.indrelid = t.relation AND i.indisprimary)
       AND NOT EXISTS (SELECT FROM pgquorum_internal.changeable_table c WHERE c.relation = t.relation AND c.changeable) AS insert_only
FROM pgquorum_internal.replicated_table t CROSS JOIN pgquorum_internal.replication_group g;
COMMENT ON VIEW system.replicated_tables IS 'tables that this site exchanges with the others';
COMMENT ON COLUMN system.replicated_tables.column_level IS 'columns that were changed at different sites are merged into one row';
COMMENT ON COLUMN system.replicated_tables.primary_site IS 'strategy primary: the site whose writes win';
COMMENT ON COLUMN system.replicated_tables.conflict_function IS 'strategy custom: the conflict function';
COMMENT ON COLUMN system.replicated_tables.key_updates IS 'the key of a row may be changed: for other sites it is deleted and inserted';
COMMENT ON COLUMN system.replicated_tables.deletions IS 'strategy for deletions against concurrent writes; NULL: conflict_strategy';
COMMENT ON COLUMN system.replicated_tables.inserts IS 'strategy for rows of one key that were inserted separately; NULL: conflict_strategy';
COMMENT ON COLUMN system.replicated_tables.captured IS 'false when somebody has removed or disabled the trigger: writes at this site then stay here';
COMMENT ON COLUMN system.replicated_tables.insert_only IS
  'its rows cannot be updated or deleted: it has no primary key, and was added as insert-only or a site has an older release';
COMMENT ON COLUMN system.replicated_tables.tombstones IS 'number of tombstones';

CREATE VIEW system.replication_conflicts AS
SELECT id, detected_at, table_name, kind, operation, outcome, local_site_id, local_time, remote_site_id, remote_time,
       CASE WHEN strategy IN ('error', 'skip') THEN NULL WHEN outcome = 'applied' THEN remote_site_id
            WHEN outcome = 'skipped' THEN local_site_id END AS winner_site_id,
       CASE WHEN outcome = 'discarded' THEN 'the table stopped being replicated while no row showed this write'
            WHEN kind = 'overwritten_by_copy' THEN 'a copy of rows replaced a version that the other site may not have seen'
            WHEN kind IN ('update_deleted', 'delete_updated') AND deletions IN ('win', 'lose') THEN 'deletions ' || deletions
            WHEN kind = 'delete_displaced' THEN 'a displaced row is deleted with its rival or its parent'
            WHEN kind = 'insert_insert' AND inserts IS NOT NULL AND strategy = 'first_write_wins' THEN 'the row that was inserted first wins'
            WHEN kind = 'insert_insert' AND inserts IS NOT NULL AND strategy = 'last_writer_wins' THEN 'the row that was inserted last wins'
            WHEN strategy = 'custom' THEN 'the conflict function has decided'
            WHEN outcome = 'kept_both' THEN 'the later write is shown, the others are kept'
            WHEN outcome = 'merged' THEN 'each column shows the write that wins it'
            WHEN strategy IN ('error', 'skip') THEN 'strategy ' || strategy || ': the row stays'
            WHEN strategy = 'primary' THEN 'the primary site''s write wins, without one the later'
            WHEN local_time = remote_time THEN
              CASE strategy WHEN 'first_write_wins' THEN 'written at the same time: the lower site wins'
                            ELSE 'written at the same time: the higher site wins' END
            WHEN strategy = 'first_write_wins' THEN 'the earlier write wins'
            ELSE 'the later write wins' END AS reason,
       CASE WHEN pg_catalog.pg_has_role('pgquorum_admin', 'USAGE') THEN local_row END AS local_row,
       CASE WHEN pg_catalog.pg_has_role('pgquorum_admin', 'USAGE') THEN remote_row END AS remote_row
FROM pgquorum_internal.replication_conflict
     LEFT JOIN (SELECT r.relation, coalesce(r.deletions, CASE WHEN r.conflict_strategy IS NULL THEN g.deletions END) AS deletions,
                       coalesce(r.inserts, CASE WHEN r.conflict_strategy IS NULL THEN g.inserts END) AS inserts
                FROM pgquorum_internal.replicated_table r CROSS JOIN pgquorum_internal.replication_group g) t
     ON t.relation = pg_catalog.to_regclass(table_name);
COMMENT ON VIEW system.replication_conflicts IS
  'conflicts between changes from other sites and concurrent writes; each site logs those that it detects';
COMMENT ON COLUMN system.replication_conflicts.kind IS
  'insert_insert, update_update, update_deleted (a change meets a deletion), delete_updated (a deletion meets a change), '
  'delete_displaced (this site has deleted a displaced row) or overwritten_by_copy; with the outcome discarded: displaced_row, '
  'dead_letter, row_version or counter_sums';
COMMENT ON COLUMN system.replication_conflicts.operation IS 'what the other site did: insert, update or delete';
COMMENT ON COLUMN system.replication_conflicts.outcome IS
  'applied: the remote write won; skipped: the local row won; merged: the row combines both; kept_both: all versions are kept '
  '(system.row_versions()); dead_letter: the local row stays and the remote one becomes a dead letter; discarded: the '
  'table is no longer replicated, and local_row has a write that it lacks';
COMMENT ON COLUMN system.replication_conflicts.winner_site_id IS 'NULL when the row is made of both, and when sites are left different';
COMMENT ON COLUMN system.replication_conflicts.local_site_id IS 'site that wrote the local row';
COMMENT ON COLUMN system.replication_conflicts.local_row IS
  'the local row; NULL if it was deleted, and for roles outside pgquorum_admin';
COMMENT ON COLUMN system.replication_conflicts.remote_row IS 'the received row, or a deletion''s key; for pgquorum_admin';

CREATE VIEW system.replication_dead_letters AS
SELECT id, failed_at, table_name, operation, remote_site_id, remote_time,
       CASE WHEN pg_catalog.pg_has_role('pgquorum_admin', 'USAGE') THEN remote_row END AS remote_row,
       sqlstate, CASE WHEN pg_catalog.pg_has_role('pgquorum_admin', 'USAGE') THEN message END AS message,
       CASE WHEN pg_catalog.pg_has_role('pgquorum_admin', 'USAGE') THEN detail END AS detail,
       attempts, retry_requested
FROM pgquorum_internal.dead_letter;
COMMENT ON VIEW system.replication_dead_letters IS
  'rows from other sites that could not be applied here; the rest of each transaction was applied. This site differs until they '
  'are resolved';
COMMENT ON COLUMN system.replication_dead_letters.message IS 'it may quote a value; for pgquorum_admin';
COMMENT ON COLUMN system.replication_dead_letters.attempts IS 'how often it has failed; message and failed_at are of the last time';
COMMENT ON COLUMN system.replication_dead_letters.retry_requested IS 'it will be tried again in a moment';
COMMENT ON COLUMN system.replication_dead_letters.remote_row IS 'the received row, or a deletion''s key; for pgquorum_admin';

CREATE FUNCTION system.discard_dead_letter(id bigint) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  DELETE FROM pgquorum_internal.dead_letter d WHERE d.id = discard_dead_letter.id;
  IF NOT FOUND THEN
    RAISE EXCEPTION 'there is no dead letter %', coalesce(id::text, 'NULL') USING ERRCODE = '42704';
  END IF;
END
$$;
COMMENT ON FUNCTION system.discard_dead_letter(bigint) IS
  'removes a dead letter whose row was repaired manually or is no longer needed';

REVOKE ALL ON FUNCTION system.create_replication_group(text, text, integer, integer, integer, regproc, text, text), system.join_replication_group(text, text, text, boolean),
  system.discard_dead_letter(bigint) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.discard_dead_letter(bigint) TO pgquorum_admin;
REVOKE ALL ON system.replication_groups, system.replicated_tables,
  system.replication_conflicts, system.replication_dead_letters FROM PUBLIC;
GRANT SELECT ON system.replication_groups, system.replicated_tables,
  system.replication_conflicts, system.replication_dead_letters TO pgquorum_monitor;
