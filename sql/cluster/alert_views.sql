-- The views of alerts. They show what this node knows, also without a quorum.

CREATE FUNCTION pgquorum_internal.alerts(
  OUT name text, OUT subject text, OUT state text, OUT severity text, OUT since timestamptz, OUT value text,
  OUT silenced boolean, OUT seen_by text, OUT without_quorum boolean, OUT alert_id text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.alerts() IS 'rows of system.alerts';

CREATE VIEW system.alerts AS
SELECT name, subject, state, severity, since, value, silenced, seen_by, without_quorum, alert_id
FROM pgquorum_internal.alerts();
COMMENT ON VIEW system.alerts IS 'alerts that are pending or firing';
COMMENT ON COLUMN system.alerts.name IS 'of the rule';
COMMENT ON COLUMN system.alerts.subject IS 'cluster, a node''s name, or the epoch or request of a failover';
COMMENT ON COLUMN system.alerts.state IS 'pending or firing';
COMMENT ON COLUMN system.alerts.value IS 'of the condition''s subjects when the state began; NULL for an alert that another node holds without a quorum';
COMMENT ON COLUMN system.alerts.seen_by IS 'the node that raised the alert';
COMMENT ON COLUMN system.alerts.without_quorum IS 'that node had no quorum then';
REVOKE ALL ON FUNCTION pgquorum_internal.alerts() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.alerts() TO pgquorum_monitor;
REVOKE ALL ON system.alerts FROM PUBLIC;
GRANT SELECT ON system.alerts TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.alert_history(
  OUT changed_at timestamptz, OUT name text, OUT subject text, OUT state text, OUT severity text, OUT value text,
  OUT seen_by text, OUT without_quorum boolean, OUT alert_id text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.alert_history() IS 'rows of system.alert_history';

CREATE VIEW system.alert_history AS
SELECT changed_at, name, subject, state, severity, value, seen_by, without_quorum, alert_id
FROM pgquorum_internal.alert_history() ORDER BY changed_at DESC;
COMMENT ON VIEW system.alert_history IS 'the changes of state of the active alerts and of the last 256 that are over, newest first';
COMMENT ON COLUMN system.alert_history.state IS 'pending, firing or resolved; notice for system.send_alert(), test for system.test_alert_channel()';
COMMENT ON COLUMN system.alert_history.alert_id IS 'the same in all rows and notifications of one alert';
REVOKE ALL ON FUNCTION pgquorum_internal.alert_history() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.alert_history() TO pgquorum_monitor;
REVOKE ALL ON system.alert_history FROM PUBLIC;
GRANT SELECT ON system.alert_history TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.alert_notifications(
  OUT queued_at timestamptz, OUT name text, OUT subject text, OUT state text, OUT target text, OUT status text,
  OUT attempts integer, OUT error text, OUT alert_id text, OUT reminder bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.alert_notifications() IS 'rows of system.alert_notifications';

CREATE VIEW system.alert_notifications AS
SELECT queued_at, name, subject, state, target, status, attempts, error, alert_id, reminder
FROM pgquorum_internal.alert_notifications() ORDER BY queued_at DESC;
COMMENT ON VIEW system.alert_notifications IS 'the notifications of the alerts in system.alert_history, newest first';
COMMENT ON COLUMN system.alert_notifications.state IS 'that the notification reports';
COMMENT ON COLUMN system.alert_notifications.status IS 'queued, sending, sent, failed, dropped, silenced or no channel';
COMMENT ON COLUMN system.alert_notifications.error IS 'of the alert''s last failed attempt, if that went to this target';
COMMENT ON COLUMN system.alert_notifications.reminder IS 'number of the last reminder, which the row describes; 0 without one';
REVOKE ALL ON FUNCTION pgquorum_internal.alert_notifications() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.alert_notifications() TO pgquorum_monitor;
REVOKE ALL ON system.alert_notifications FROM PUBLIC;
GRANT SELECT ON system.alert_notifications TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.alert_rules(
  OUT name text, OUT condition text, OUT notify text[], OUT severity text, OUT pending_for interval,
  OUT resolve_after interval, OUT message text, OUT scope text, OUT without_channel text[], OUT repeat_interval interval)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.alert_rules() IS 'rows of system.alert_rules';

CREATE VIEW system.alert_rules AS
SELECT name, condition, notify, severity, pending_for, resolve_after, message, scope, without_channel, repeat_interval
FROM pgquorum_internal.alert_rules();
COMMENT ON VIEW system.alert_rules IS 'the rules of system.create_alert()';
COMMENT ON COLUMN system.alert_rules.scope IS 'cluster, node or failover: what the rule raises one alert for';
COMMENT ON COLUMN system.alert_rules.without_channel IS 'the targets that no channel reaches';
COMMENT ON COLUMN system.alert_rules.repeat_interval IS 'between reminders of a firing alert; NULL: there are none';
REVOKE ALL ON FUNCTION pgquorum_internal.alert_rules() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.alert_rules() TO pgquorum_monitor;
REVOKE ALL ON system.alert_rules FROM PUBLIC;
GRANT SELECT ON system.alert_rules TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.alert_silences(
  OUT name text, OUT node text, OUT ends_at timestamptz, OUT reason text, OUT created_by text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.alert_silences() IS 'rows of system.alert_silences';

CREATE VIEW system.alert_silences AS
SELECT name, node, ends_at, reason, created_by
FROM pgquorum_internal.alert_silences();
COMMENT ON VIEW system.alert_silences IS 'the silences in force';
COMMENT ON COLUMN system.alert_silences.name IS 'NULL: every rule';
COMMENT ON COLUMN system.alert_silences.node IS 'NULL: every subject';
REVOKE ALL ON FUNCTION pgquorum_internal.alert_silences() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.alert_silences() TO pgquorum_monitor;
REVOKE ALL ON system.alert_silences FROM PUBLIC;
GRANT SELECT ON system.alert_silences TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.alert_channels(
  OUT channel text, OUT endpoint text, OUT breaker text, OUT queued bigint, OUT sent bigint,
  OUT failed_attempts bigint, OUT breaker_trips bigint, OUT last_error text, OUT has_secret boolean,
  OUT username text, OUT mail_from text, OUT tls boolean, OUT ca_file text, OUT proxy text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.alert_channels() IS 'rows of system.alert_channels';

CREATE VIEW system.alert_channels AS
SELECT channel, endpoint, breaker, queued, sent, failed_attempts, breaker_trips, last_error, has_secret, username,
       mail_from, tls, ca_file, proxy
FROM pgquorum_internal.alert_channels();
COMMENT ON VIEW system.alert_channels IS 'notification channels, without their secrets; the counters are this node''s since its start';
COMMENT ON COLUMN system.alert_channels.endpoint IS 'scheme, host and port of the URL';
COMMENT ON COLUMN system.alert_channels.breaker IS 'closed, or open: the sender tries the channel only every 30 seconds';
COMMENT ON COLUMN system.alert_channels.last_error IS 'NULL once a later alert was delivered';
REVOKE ALL ON FUNCTION pgquorum_internal.alert_channels() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.alert_channels() TO pgquorum_monitor;
REVOKE ALL ON system.alert_channels FROM PUBLIC;
GRANT SELECT ON system.alert_channels TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.alert_status(
  OUT sender text, OUT quorum_lost boolean, OUT queued bigint, OUT queue_limit bigint, OUT dropped bigint,
  OUT overflow bigint, OUT problem text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.alert_status() IS 'rows of system.alert_status';

CREATE VIEW system.alert_status AS
SELECT sender, quorum_lost, queued, queue_limit, dropped, overflow, problem
FROM pgquorum_internal.alert_status();
COMMENT ON VIEW system.alert_status IS 'one row: whether alerts can be delivered';
COMMENT ON COLUMN system.alert_status.sender IS 'the node that raises alerts and sends notifications';
COMMENT ON COLUMN system.alert_status.dropped IS 'notifications that this node has dropped from a full queue since its start';
COMMENT ON COLUMN system.alert_status.overflow IS 'on the sender: conditions that hold and have no alert, because too many are active';
REVOKE ALL ON FUNCTION pgquorum_internal.alert_status() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.alert_status() TO pgquorum_monitor;
REVOKE ALL ON system.alert_status FROM PUBLIC;
GRANT SELECT ON system.alert_status TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.alert_subjects(
  OUT name text, OUT type text, OUT scope text, OUT description text, OUT allowed text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.alert_subjects() IS 'rows of system.alert_subjects';

CREATE VIEW system.alert_subjects AS
SELECT name, type, scope, description, allowed
FROM pgquorum_internal.alert_subjects();
COMMENT ON VIEW system.alert_subjects IS 'what the condition of an alert can speak about';
COMMENT ON COLUMN system.alert_subjects.allowed IS 'the values of a text; NULL: any';
REVOKE ALL ON FUNCTION pgquorum_internal.alert_subjects() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.alert_subjects() TO pgquorum_monitor;
REVOKE ALL ON system.alert_subjects FROM PUBLIC;
GRANT SELECT ON system.alert_subjects TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.alert_values(
  OUT name text, OUT subject text, OUT value text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.alert_values() IS 'rows of system.alert_values';

CREATE VIEW system.alert_values AS
SELECT name, subject, value
FROM pgquorum_internal.alert_values();
COMMENT ON VIEW system.alert_values IS 'the current values of system.alert_subjects, as this node sees them';
COMMENT ON COLUMN system.alert_values.value IS 'NULL: unknown';
REVOKE ALL ON FUNCTION pgquorum_internal.alert_values() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.alert_values() TO pgquorum_monitor;
REVOKE ALL ON system.alert_values FROM PUBLIC;
GRANT SELECT ON system.alert_values TO pgquorum_monitor;
