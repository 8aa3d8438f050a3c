-- pg_read_all_data reads pg_statistic, so it gets no samples of secrets or of whole rows. Keys keep theirs, which plans need.
-- extension/guards/catalog_guard.h closes the tables themselves.

ALTER TABLE pgquorum_internal.shard_group ALTER conninfo SET STATISTICS 0;
ALTER TABLE pgquorum_internal.published_key ALTER key SET STATISTICS 0;
ALTER TABLE pgquorum_internal.shard_change ALTER content SET STATISTICS 0;
ALTER TABLE pgquorum_internal.dead_letter ALTER change SET STATISTICS 0, ALTER message SET STATISTICS 0, ALTER detail SET STATISTICS 0;
ALTER TABLE pgquorum_internal.row_state ALTER state SET STATISTICS 0;
ALTER TABLE pgquorum_internal.row_history ALTER old_texts SET STATISTICS 0, ALTER new_texts SET STATISTICS 0;
ALTER TABLE pgquorum_internal.displaced_row ALTER texts SET STATISTICS 0;

-- ANALYZE keeps the samples that it took before the update.
DELETE FROM pg_catalog.pg_statistic USING pg_catalog.pg_attribute, pg_catalog.pg_class c
WHERE (starelid, staattnum) = (attrelid, attnum) AND attstattarget = 0
  AND c.oid = attrelid AND c.relnamespace = 'pgquorum_internal'::pg_catalog.regnamespace;
