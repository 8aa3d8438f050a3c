-- The public keys by which members know each other.

CREATE FUNCTION pgquorum_internal.member_keys(OUT node_id text, OUT fingerprint text, OUT next_fingerprint text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.member_keys() IS 'keys of the members as this node has applied them';

CREATE VIEW system.member_keys AS SELECT node_id, fingerprint, next_fingerprint FROM pgquorum_internal.member_keys();
COMMENT ON VIEW system.member_keys IS 'the public key of each member; a certificate for any other key is refused';
COMMENT ON COLUMN system.member_keys.fingerprint IS 'SHA-256 of the key in DER; NULL until every node runs 0.2.0 or later';
COMMENT ON COLUMN system.member_keys.next_fingerprint IS 'the key that the node is changing to; otherwise NULL';

REVOKE ALL ON FUNCTION pgquorum_internal.member_keys() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.member_keys() TO pgquorum_monitor;
REVOKE ALL ON system.member_keys FROM PUBLIC;
GRANT SELECT ON system.member_keys TO pgquorum_monitor;

CREATE FUNCTION system.set_member_key(node text, public_key text)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.set_member_key(text, text) IS
  'replaces the recorded key of a member that is down with that of a PEM certificate or public key';
REVOKE ALL ON FUNCTION system.set_member_key(text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.set_member_key(text, text) TO pgquorum_admin;
