-- The text in which a value travels to another server (pgcommon/exact_text.h). Tables' owners run it when their rows are copied.
CREATE FUNCTION pgquorum_internal.exact_text(value anyelement) RETURNS text
LANGUAGE c STABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_exact_text';
COMMENT ON FUNCTION pgquorum_internal.exact_text(anyelement) IS 'text from which the same value can be read again';
