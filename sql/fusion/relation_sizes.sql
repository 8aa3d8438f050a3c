-- On a server with fusion storage, plans call these in place of the functions of pg_catalog with the same names.

CREATE FUNCTION pgquorum_internal.pg_relation_size(regclass, text) RETURNS bigint
LANGUAGE c VOLATILE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_relation_size';
COMMENT ON FUNCTION pgquorum_internal.pg_relation_size(regclass, text) IS 'pg_relation_size() with the fusion storage';
GRANT EXECUTE ON FUNCTION pgquorum_internal.pg_relation_size(regclass, text) TO PUBLIC;

CREATE FUNCTION pgquorum_internal.pg_table_size(regclass) RETURNS bigint
LANGUAGE c VOLATILE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_table_size';
COMMENT ON FUNCTION pgquorum_internal.pg_table_size(regclass) IS 'pg_table_size() with the fusion storage';
GRANT EXECUTE ON FUNCTION pgquorum_internal.pg_table_size(regclass) TO PUBLIC;

CREATE FUNCTION pgquorum_internal.pg_indexes_size(regclass) RETURNS bigint
LANGUAGE c VOLATILE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_indexes_size';
COMMENT ON FUNCTION pgquorum_internal.pg_indexes_size(regclass) IS 'pg_indexes_size() with the fusion storage';
GRANT EXECUTE ON FUNCTION pgquorum_internal.pg_indexes_size(regclass) TO PUBLIC;

CREATE FUNCTION pgquorum_internal.pg_total_relation_size(regclass) RETURNS bigint
LANGUAGE c VOLATILE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_total_relation_size';
COMMENT ON FUNCTION pgquorum_internal.pg_total_relation_size(regclass) IS 'pg_total_relation_size() with the fusion storage';
GRANT EXECUTE ON FUNCTION pgquorum_internal.pg_total_relation_size(regclass) TO PUBLIC;
