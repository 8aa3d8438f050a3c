-- Preparing and scheduling a switchover; the limit of automatic failovers; callbacks.

CREATE FUNCTION system.prepare_failover(target text DEFAULT NULL, timeout interval DEFAULT '10 minutes',
                                        dry_run boolean DEFAULT false)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.prepare_failover(text, interval, boolean) IS
  'checks that a switchover is safe and shortens it: a checkpoint on the primary, catch-up and a restartpoint on the target';
REVOKE ALL ON FUNCTION system.prepare_failover(text, interval, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.prepare_failover(text, interval, boolean) TO pgquorum_operator;

CREATE FUNCTION system.schedule_switchover(at timestamptz, target text DEFAULT NULL, dry_run boolean DEFAULT false)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.schedule_switchover(timestamptz, text, boolean) IS
  'schedules one switchover to the target, or to the node that is best at that time';
REVOKE ALL ON FUNCTION system.schedule_switchover(timestamptz, text, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.schedule_switchover(timestamptz, text, boolean) TO pgquorum_operator;

CREATE FUNCTION system.cancel_switchover(dry_run boolean DEFAULT false)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.cancel_switchover(boolean) IS
  'cancels the scheduled switchover, unless it has begun';
REVOKE ALL ON FUNCTION system.cancel_switchover(boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.cancel_switchover(boolean) TO pgquorum_operator;

CREATE FUNCTION pgquorum_internal.scheduled_switchover(OUT scheduled_at timestamptz, OUT target text, OUT state text,
    OUT requested_by text, OUT requested_at timestamptz, OUT detail text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.scheduled_switchover() IS 'the rows of system.scheduled_switchover';
REVOKE ALL ON FUNCTION pgquorum_internal.scheduled_switchover() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.scheduled_switchover() TO pgquorum_monitor;

CREATE VIEW system.scheduled_switchover AS SELECT * FROM pgquorum_internal.scheduled_switchover();
COMMENT ON VIEW system.scheduled_switchover IS 'the scheduled switchover, or the outcome of the last one; at most one row';
COMMENT ON COLUMN system.scheduled_switchover.target IS 'NULL: the best node';
COMMENT ON COLUMN system.scheduled_switchover.state IS 'pending, running, succeeded, failed or missed';
COMMENT ON COLUMN system.scheduled_switchover.detail IS 'why it failed or was missed';
REVOKE ALL ON system.scheduled_switchover FROM PUBLIC;
GRANT SELECT ON system.scheduled_switchover TO pgquorum_monitor;

CREATE FUNCTION system.reset_failover_attempts()
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.reset_failover_attempts() IS
  'the automatic failovers so far no longer count toward pgquorum.max_failover_attempts';
REVOKE ALL ON FUNCTION system.reset_failover_attempts() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.reset_failover_attempts() TO pgquorum_operator;

CREATE FUNCTION pgquorum_internal.failover_attempts(OUT attempts integer, OUT max_attempts integer, OUT blocked boolean,
    OUT blocked_until timestamptz)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.failover_attempts() IS 'the rows of system.failover_attempts';
REVOKE ALL ON FUNCTION pgquorum_internal.failover_attempts() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.failover_attempts() TO pgquorum_monitor;

CREATE VIEW system.failover_attempts AS SELECT * FROM pgquorum_internal.failover_attempts();
COMMENT ON VIEW system.failover_attempts IS 'automatic failovers, counted against their limit; one row';
COMMENT ON COLUMN system.failover_attempts.attempts IS 'automatic failovers begun within pgquorum.failover_attempts_window, since the last reset';
COMMENT ON COLUMN system.failover_attempts.max_attempts IS 'NULL: no limit';
COMMENT ON COLUMN system.failover_attempts.blocked IS 'a failed primary would not be replaced automatically';
REVOKE ALL ON system.failover_attempts FROM PUBLIC;
GRANT SELECT ON system.failover_attempts TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.callbacks(OUT action text, OUT role text, OUT state text, OUT started_at timestamptz,
    OUT finished_at timestamptz, OUT exit_code integer, OUT detail text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.callbacks() IS 'the rows of system.callbacks';
REVOKE ALL ON FUNCTION pgquorum_internal.callbacks() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.callbacks() TO pgquorum_monitor;

CREATE VIEW system.callbacks AS SELECT * FROM pgquorum_internal.callbacks();
COMMENT ON VIEW system.callbacks IS 'the callbacks of this node since its consensus worker started';
COMMENT ON COLUMN system.callbacks.action IS 'on_start or on_role_change';
COMMENT ON COLUMN system.callbacks.role IS 'primary, replica or witness';
COMMENT ON COLUMN system.callbacks.state IS 'pending, running, succeeded or failed';
COMMENT ON COLUMN system.callbacks.detail IS 'how the program ended; its last line of output is in the server log';
REVOKE ALL ON system.callbacks FROM PUBLIC;
GRANT SELECT ON system.callbacks TO pgquorum_monitor;
