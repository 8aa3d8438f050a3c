-- The extension's tables are in no publication (extension/guards/unpublished_catalog.h).

-- Stands in plans for pg_get_publication_tables().
CREATE FUNCTION pgquorum_internal.publication_tables(internal) RETURNS SETOF record
LANGUAGE c STABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_publication_tables';
REVOKE ALL ON FUNCTION pgquorum_internal.publication_tables(internal) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.publication_tables(internal) TO PUBLIC;

-- Under FOR ALL TABLES, PostgreSQL still refuses to update a table without a replica identity.
ALTER TABLE pgquorum_internal.pending_addition REPLICA IDENTITY FULL;
ALTER TABLE pgquorum_internal.pending_setval REPLICA IDENTITY FULL;
ALTER TABLE pgquorum_internal.published_key REPLICA IDENTITY FULL;
ALTER TABLE pgquorum_internal.replication_difference REPLICA IDENTITY FULL;
