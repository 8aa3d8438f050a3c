-- These get another argument or column. end_signatures.sql drops them when the views and the grants have moved on.
ALTER FUNCTION system.create_alert(text, text, text[], text, interval, interval, text, boolean) RENAME TO old_create_alert;
ALTER FUNCTION pgquorum_internal.alert_rules() RENAME TO old_alert_rules;
ALTER FUNCTION pgquorum_internal.alert_notifications() RENAME TO old_alert_notifications;
ALTER FUNCTION pgquorum_internal.router_clients() RENAME TO old_router_clients;
DROP FUNCTION pgquorum_internal.create_alert(text, text, text[], text, interval, interval, text, boolean);
