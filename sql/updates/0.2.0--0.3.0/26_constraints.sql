ALTER TABLE pgquorum_internal.displaced_row ADD COLUMN column_names text[], ADD COLUMN texts text[];
-- Until the apply workers have asked.
ALTER TABLE pgquorum_internal.replication_site ADD COLUMN is_outdated boolean NOT NULL DEFAULT false;
UPDATE pgquorum_internal.replication_site SET is_outdated = true;
