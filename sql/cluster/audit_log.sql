-- Who changed what in the cluster.

CREATE FUNCTION pgquorum_internal.audit_log(
  OUT id bigint, OUT changed_at timestamptz, OUT user_name text, OUT client_address text, OUT node_id text, OUT action text,
  OUT object text, OUT old_value text, OUT new_value text, OUT arguments text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.audit_log() IS 'audited commands and changes of the primary';
REVOKE ALL ON FUNCTION pgquorum_internal.audit_log() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.audit_log() TO pgquorum_monitor;

CREATE VIEW system.audit_log AS SELECT * FROM pgquorum_internal.audit_log() ORDER BY changed_at DESC, id DESC;
COMMENT ON VIEW system.audit_log IS 'the last 1000 changes that were made to the cluster, and the changes of its primary; newest first, the same on every node';
COMMENT ON COLUMN system.audit_log.id IS 'index in the Raft log, which gives the true order; NULL for a change of the primary';
COMMENT ON COLUMN system.audit_log.changed_at IS 'by the clock of the node that took the request';
COMMENT ON COLUMN system.audit_log.user_name IS 'session user; NULL if the cluster acted by itself';
COMMENT ON COLUMN system.audit_log.client_address IS 'host of the session, or [local]';
COMMENT ON COLUMN system.audit_log.node_id IS 'node that took the request';
COMMENT ON COLUMN system.audit_log.action IS 'the function that was called, or what the cluster did';
COMMENT ON COLUMN system.audit_log.object IS 'node, setting or rule that was changed';
COMMENT ON COLUMN system.audit_log.arguments IS 'of the call, without secrets; for a change of the primary, its cause';
REVOKE ALL ON system.audit_log FROM PUBLIC;
GRANT SELECT ON system.audit_log TO pgquorum_monitor;

-- For a command that is written in SQL.
CREATE FUNCTION pgquorum_internal.audit(action text, object text, arguments text) RETURNS void
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_command';
REVOKE ALL ON FUNCTION pgquorum_internal.audit FROM PUBLIC;
