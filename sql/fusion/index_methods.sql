CREATE FUNCTION pgquorum_internal.fusion_gin_handler(internal) RETURNS index_am_handler
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_gin_handler';
COMMENT ON FUNCTION pgquorum_internal.fusion_gin_handler(internal) IS 'the functions of the index access method fusion_gin';
REVOKE ALL ON FUNCTION pgquorum_internal.fusion_gin_handler(internal) FROM PUBLIC;

CREATE ACCESS METHOD fusion_gin TYPE INDEX HANDLER pgquorum_internal.fusion_gin_handler;
COMMENT ON ACCESS METHOD fusion_gin IS 'GIN indexes of fusion tables';

CREATE FUNCTION pgquorum_internal.fusion_hash_handler(internal) RETURNS index_am_handler
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_hash_handler';
COMMENT ON FUNCTION pgquorum_internal.fusion_hash_handler(internal) IS 'the functions of the index access method fusion_hash';
REVOKE ALL ON FUNCTION pgquorum_internal.fusion_hash_handler(internal) FROM PUBLIC;

CREATE ACCESS METHOD fusion_hash TYPE INDEX HANDLER pgquorum_internal.fusion_hash_handler;
COMMENT ON ACCESS METHOD fusion_hash IS 'hash indexes of fusion tables';

CREATE FUNCTION pgquorum_internal.fusion_gist_handler(internal) RETURNS index_am_handler
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_gist_handler';
COMMENT ON FUNCTION pgquorum_internal.fusion_gist_handler(internal) IS 'the functions of the index access method fusion_gist';
REVOKE ALL ON FUNCTION pgquorum_internal.fusion_gist_handler(internal) FROM PUBLIC;

CREATE ACCESS METHOD fusion_gist TYPE INDEX HANDLER pgquorum_internal.fusion_gist_handler;
COMMENT ON ACCESS METHOD fusion_gist IS 'GiST indexes of fusion tables';

CREATE FUNCTION pgquorum_internal.fusion_brin_handler(internal) RETURNS index_am_handler
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_brin_handler';
COMMENT ON FUNCTION pgquorum_internal.fusion_brin_handler(internal) IS 'the functions of the index access method fusion_brin';
REVOKE ALL ON FUNCTION pgquorum_internal.fusion_brin_handler(internal) FROM PUBLIC;

CREATE ACCESS METHOD fusion_brin TYPE INDEX HANDLER pgquorum_internal.fusion_brin_handler;
COMMENT ON ACCESS METHOD fusion_brin IS 'BRIN indexes of fusion tables';

-- On a server with fusion storage, plans call these, so that applications find the index methods that they wrote.

CREATE FUNCTION pgquorum_internal.builtin_index_method(oid) RETURNS oid
LANGUAGE c STABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_builtin_index_method';
COMMENT ON FUNCTION pgquorum_internal.builtin_index_method(oid) IS 'the built-in counterpart of a fusion index method; any other as it is';
GRANT EXECUTE ON FUNCTION pgquorum_internal.builtin_index_method(oid) TO PUBLIC;

CREATE FUNCTION pgquorum_internal.pg_get_indexdef(oid) RETURNS text
LANGUAGE c STABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_get_indexdef';
COMMENT ON FUNCTION pgquorum_internal.pg_get_indexdef(oid) IS 'pg_get_indexdef() with built-in index methods';
GRANT EXECUTE ON FUNCTION pgquorum_internal.pg_get_indexdef(oid) TO PUBLIC;

CREATE FUNCTION pgquorum_internal.pg_get_indexdef(oid, integer, boolean) RETURNS text
LANGUAGE c STABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_get_indexdef';
COMMENT ON FUNCTION pgquorum_internal.pg_get_indexdef(oid, integer, boolean) IS 'pg_get_indexdef() with built-in index methods';
GRANT EXECUTE ON FUNCTION pgquorum_internal.pg_get_indexdef(oid, integer, boolean) TO PUBLIC;

CREATE FUNCTION pgquorum_internal.pg_get_constraintdef(oid) RETURNS text
LANGUAGE c STABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_get_constraintdef';
COMMENT ON FUNCTION pgquorum_internal.pg_get_constraintdef(oid) IS 'pg_get_constraintdef() with built-in index methods';
GRANT EXECUTE ON FUNCTION pgquorum_internal.pg_get_constraintdef(oid) TO PUBLIC;

CREATE FUNCTION pgquorum_internal.pg_get_constraintdef(oid, boolean) RETURNS text
LANGUAGE c STABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_get_constraintdef';
COMMENT ON FUNCTION pgquorum_internal.pg_get_constraintdef(oid, boolean) IS 'pg_get_constraintdef() with built-in index methods';
GRANT EXECUTE ON FUNCTION pgquorum_internal.pg_get_constraintdef(oid, boolean) TO PUBLIC;

CREATE FUNCTION pgquorum_internal.gin_clean_pending_list(regclass) RETURNS bigint
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'pgquorum_gin_clean_pending_list';
COMMENT ON FUNCTION pgquorum_internal.gin_clean_pending_list(regclass) IS 'gin_clean_pending_list() that accepts fusion indexes';
GRANT EXECUTE ON FUNCTION pgquorum_internal.gin_clean_pending_list(regclass) TO PUBLIC;

CREATE FUNCTION pgquorum_internal.brin_summarize_new_values(regclass) RETURNS integer
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'pgquorum_brin_summarize_new_values';
COMMENT ON FUNCTION pgquorum_internal.brin_summarize_new_values(regclass) IS 'brin_summarize_new_values() that accepts fusion indexes';
GRANT EXECUTE ON FUNCTION pgquorum_internal.brin_summarize_new_values(regclass) TO PUBLIC;

CREATE FUNCTION pgquorum_internal.brin_summarize_range(regclass, bigint) RETURNS integer
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'pgquorum_brin_summarize_range';
COMMENT ON FUNCTION pgquorum_internal.brin_summarize_range(regclass, bigint) IS 'brin_summarize_range() that accepts fusion indexes';
GRANT EXECUTE ON FUNCTION pgquorum_internal.brin_summarize_range(regclass, bigint) TO PUBLIC;

CREATE FUNCTION pgquorum_internal.brin_desummarize_range(regclass, bigint) RETURNS void
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'pgquorum_brin_desummarize_range';
COMMENT ON FUNCTION pgquorum_internal.brin_desummarize_range(regclass, bigint) IS 'brin_desummarize_range() that accepts fusion indexes';
GRANT EXECUTE ON FUNCTION pgquorum_internal.brin_desummarize_range(regclass, bigint) TO PUBLIC;
