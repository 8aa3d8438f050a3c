-- The hand-written start of pgquorum--0.1.0--0.2.0.sql; the build appends what it can derive (../README.md).

-- The extension's own tables are ordinary ones, whatever the user's default is.
SET LOCAL default_table_access_method = heap;

DROP FUNCTION pgquorum_internal.outcome_of(integer, xid8);

-- Statistics may hold connection strings, and pg_read_all_data can read them.
DELETE FROM pg_catalog.pg_statistic WHERE starelid = 'pgquorum_internal.replication_site'::pg_catalog.regclass;
