CREATE FUNCTION system.fusion_check(remove_leaked boolean DEFAULT false, OUT relation text, OUT problem text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_check';
COMMENT ON FUNCTION system.fusion_check(boolean) IS
  'checks the fusion tables of this database for corruption: table pages, large values, index pages, indexes against their '
  'tables, and orphaned segments; waits for writers, table by table';
REVOKE ALL ON FUNCTION system.fusion_check(boolean) FROM PUBLIC;
