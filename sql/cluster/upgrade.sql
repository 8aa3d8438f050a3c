-- For pgquorum cluster upgrade.

-- Writes the cluster's state, with its secrets, into this node's state directory.
CREATE FUNCTION pgquorum_internal.export_state()
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';

-- Returns when the new cluster has the old one's settings.
CREATE FUNCTION pgquorum_internal.await_inheritance()
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';

REVOKE ALL ON FUNCTION pgquorum_internal.export_state(), pgquorum_internal.await_inheritance() FROM PUBLIC;
