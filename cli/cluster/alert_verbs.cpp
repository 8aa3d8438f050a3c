// The commands for alerts. Channels are set in SQL, which keeps secrets out of the process list.
#include "cli/grammar/verb.h"

namespace pgquorum::cli {

std::vector<Verb> AlertVerbs() {
  const Parameter alert = TextParameter("name", "Name of the alert").Required();
  const Parameter any_alert = TextParameter("name", "Name of the alert (default: all)");
  const Parameter about = TextParameter("--node", "Only about this node");
  return {
      ViewVerb("alert list", "Show the pending and firing alerts",
               "SELECT * FROM system.alerts ORDER BY name, subject",
               {"name", "subject", "state", "severity", "since", "value", "silenced"}),
      ViewVerb("alert rules", "Show the alert rules",
               "SELECT * FROM system.alert_rules ORDER BY name",
               {"name", "condition", "notify", "severity", "pending_for"}),
      ViewVerb("alert history", "Show when alerts fired and resolved",
               "SELECT * FROM system.alert_history LIMIT $1",
               {"changed_at", "name", "subject", "state", "severity", "value"}, {LimitParameter()}),
      ViewVerb("alert channels", "Show where notifications go, and how that works",
               "SELECT * FROM system.alert_channels ORDER BY channel",
               {"channel", "endpoint", "breaker", "queued", "sent", "last_error"}),
      CallVerb("alert create", "Add an alert rule", "create_alert",
               {alert, TextParameter("condition", "When it fires").Required(),
                ListParameter("--notify", "Whom it notifies; may be repeated"),
                TextParameter("--severity", "How urgent it is"),
                TextParameter("--pending-for,--for", "How long the condition must hold, as 30s"),
                TextParameter("--repeat-interval", "Time between reminders while it fires, as 4h"),
                TextParameter("--message", "Text of its notifications"),
                FlagParameter("--or-replace", "Replace a rule of that name")},
               "alert {} is created"),
      CallVerb("alert drop", "Remove an alert rule", "drop_alert",
               {alert, FlagParameter("--if-exists", "No error if there is none")},
               "alert {} is dropped"),
      CallVerb("alert silence", "Hold back notifications for a time", "silence_alert",
               {any_alert, TextParameter("--duration", "For how long").Default("1 hour"), about,
                TextParameter("--reason", "Why, for the record")},
               "the silence is set"),
      CallVerb("alert unsilence", "End a silence", "unsilence_alert", {any_alert, about},
               "the silence has ended"),
      CallVerb("alert test", "Send a test notification", "test_alert_channel",
               {TextParameter("target", "As in --notify").Required(), TimeoutParameter()},
               "the notification to {} is delivered")};
}

}  // namespace pgquorum::cli
