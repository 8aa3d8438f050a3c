-- Under release 0.1.0, a restored dump of a site kept its capture triggers.
SELECT pgquorum_internal.drop_guard(tgrelid) FROM pg_catalog.pg_trigger
WHERE tgname = 'zz_pgquorum_guard' AND tgparentid = 0 AND tgrelid NOT IN (SELECT relation FROM pgquorum_internal.replicated_table);
