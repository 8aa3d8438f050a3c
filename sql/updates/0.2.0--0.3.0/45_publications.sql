ALTER TABLE pgquorum_internal.published_key ADD COLUMN name name, REPLICA IDENTITY FULL;
UPDATE pgquorum_internal.published_key SET name = pubname FROM pg_catalog.pg_publication p WHERE p.oid = publication;
