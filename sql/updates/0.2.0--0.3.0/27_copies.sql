ALTER TABLE pgquorum_internal.replication_site ADD COLUMN server_id text, ADD COLUMN followed_start uuid;
