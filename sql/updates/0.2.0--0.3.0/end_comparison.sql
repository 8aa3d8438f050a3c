-- The site with the lowest ID compares the schemas. While it has an older release, nobody would say that it does not.
INSERT INTO pgquorum_internal.comparison_obstacle (reason)
SELECT 'none has been tried after this site''s update; run ALTER EXTENSION pgquorum UPDATE at every site'
WHERE EXISTS (SELECT FROM pgquorum_internal.replication_site) AND pg_catalog.current_setting('pgquorum.replication_tombstone_interval', true) <> '0';
