-- Alert rules, silences and notification channels.

CREATE FUNCTION pgquorum_internal.create_alert(
  name text, condition text, notify text[], severity text, pending_for interval, resolve_after interval, message text,
  or_replace boolean, repeat_interval interval)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION pgquorum_internal.create_alert(text, text, text[], text, interval, interval, text, boolean, interval) IS
  'stores an alert rule; returns a warning for the caller, if there is one';
REVOKE ALL ON FUNCTION pgquorum_internal.create_alert(text, text, text[], text, interval, interval, text, boolean, interval)
  FROM PUBLIC;

CREATE FUNCTION system.create_alert(
  name text, condition text, notify text[] DEFAULT '{}', severity text DEFAULT NULL, pending_for interval DEFAULT '0',
  resolve_after interval DEFAULT '2 seconds', message text DEFAULT NULL, or_replace boolean DEFAULT false,
  repeat_interval interval DEFAULT NULL)
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  problem text;
BEGIN
  IF pending_for < '0' OR resolve_after < '0' THEN
    RAISE EXCEPTION 'pending_for and resolve_after must not be negative' USING ERRCODE = 'invalid_parameter_value';
  END IF;
  problem := pgquorum_internal.create_alert(name, condition, notify, severity, nullif(pending_for, '0'),
                                            nullif(resolve_after, '0'), message, or_replace, repeat_interval);
  IF problem IS NOT NULL THEN
    RAISE WARNING '%', problem
      USING DETAIL = 'The alert is created, and its notifications wait for a channel.',
            HINT = 'Add one with system.set_alert_channel().';
  END IF;
END
$$;
COMMENT ON FUNCTION system.create_alert(text, text, text[], text, interval, interval, text, boolean, interval) IS
  'creates a rule that raises an alert and notifies the targets when the condition has held for pending_for';
REVOKE ALL ON FUNCTION system.create_alert(text, text, text[], text, interval, interval, text, boolean, interval) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.create_alert(text, text, text[], text, interval, interval, text, boolean, interval)
  TO pgquorum_admin;

CREATE FUNCTION system.drop_alert(
  name text, if_exists boolean DEFAULT false)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.drop_alert(text, boolean) IS
  'removes an alert rule; its firing alerts are resolved';
REVOKE ALL ON FUNCTION system.drop_alert(text, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.drop_alert(text, boolean) TO pgquorum_admin;

CREATE FUNCTION system.silence_alert(
  name text DEFAULT NULL, duration interval DEFAULT '1 hour', node text DEFAULT NULL, reason text DEFAULT NULL)
RETURNS timestamptz LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.silence_alert(text, interval, text, text) IS
  'holds back the notifications of one rule or all, for one node or all; returns the end of the silence';
REVOKE ALL ON FUNCTION system.silence_alert(text, interval, text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.silence_alert(text, interval, text, text) TO pgquorum_operator;

CREATE FUNCTION system.unsilence_alert(
  name text DEFAULT NULL, node text DEFAULT NULL)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.unsilence_alert(text, text) IS
  'ends a silence; alerts that still fire are then notified';
REVOKE ALL ON FUNCTION system.unsilence_alert(text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.unsilence_alert(text, text) TO pgquorum_operator;

CREATE FUNCTION system.set_alert_channel(
  channel text, url text, secret text DEFAULT NULL, username text DEFAULT NULL, mail_from text DEFAULT NULL,
  starttls boolean DEFAULT NULL, ca_file text DEFAULT NULL, proxy text DEFAULT NULL)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_set_alert_channel';
COMMENT ON FUNCTION system.set_alert_channel(text, text, text, text, text, boolean, text, text) IS
  'creates or replaces the channel that reaches a target, or all targets of email or slack';
REVOKE ALL ON FUNCTION system.set_alert_channel(text, text, text, text, text, boolean, text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.set_alert_channel(text, text, text, text, text, boolean, text, text) TO pgquorum_admin;

CREATE FUNCTION system.drop_alert_channel(
  channel text, if_exists boolean DEFAULT false)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.drop_alert_channel(text, boolean) IS
  'removes a notification channel';
REVOKE ALL ON FUNCTION system.drop_alert_channel(text, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.drop_alert_channel(text, boolean) TO pgquorum_admin;

CREATE FUNCTION system.test_alert_channel(
  target text, timeout interval DEFAULT '30 seconds')
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.test_alert_channel(text, interval) IS
  'sends one test notification, and fails if it is not delivered';
REVOKE ALL ON FUNCTION system.test_alert_channel(text, interval) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.test_alert_channel(text, interval) TO pgquorum_operator;

CREATE FUNCTION system.send_alert(
  name text, message text, notify text[], severity text DEFAULT 'warning')
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.send_alert(text, text, text[], text) IS
  'queues a notification that belongs to no rule; returns its alert_id';
REVOKE ALL ON FUNCTION system.send_alert(text, text, text[], text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.send_alert(text, text, text[], text) TO pgquorum_operator;
