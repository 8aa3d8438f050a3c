-- For pgquorum rac init, which logs in to one node only. Granted to no role: they show and set a path.

CREATE FUNCTION pgquorum_internal.fusion_storages(OUT node_id text, OUT answers boolean, OUT directory text, OUT is_open boolean)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.fusion_storages() IS 'the pgquorum.fusion_storage that is in force on each data node';

CREATE FUNCTION pgquorum_internal.set_fusion_storage(node text, directory text)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION pgquorum_internal.set_fusion_storage(text, text) IS
  'does ALTER SYSTEM SET pgquorum.fusion_storage on a data node that has none';

REVOKE ALL ON FUNCTION pgquorum_internal.fusion_storages(), pgquorum_internal.set_fusion_storage(text, text) FROM PUBLIC;
