// The commands for the cluster's settings.
#include "base/storage/files.h"
#include "cli/common/nodes.h"
#include "cli/common/rows_json.h"
#include "cli/grammar/verb.h"

namespace pgquorum::cli {
namespace {

// The statement that sets $1 to $2 on every node, or with $3 resets it. The server does the
// quoting. A name that it does not know goes to ALTER SYSTEM, whose error suggests another.
constexpr char kSettingStatement[] = R"(
SELECT CASE WHEN own AND $3::boolean THEN format('SELECT system.reset_parameter(%L)', $1::text)
            WHEN own THEN format('SELECT system.set_parameter(%L, %L)', $1::text, $2::text)
            WHEN $3::boolean THEN format('ALTER SYSTEM RESET %s', quoted)
            ELSE format('ALTER SYSTEM SET %s = %L', quoted, $2::text) END AS statement
FROM (SELECT string_agg(quote_ident(part), '.') FROM unnest(string_to_array(lower($1), '.')) part) q (quoted),
     (SELECT count(*) > 0 FROM pg_catalog.pg_settings WHERE lower(name) = lower($1)) k (known),
     LATERAL (SELECT known AND $1 !~* '^(pgquorum\.|synchronous_standby_names$)') o (own))";

// A row if ALTER SYSTEM changes the setting $1 on one node only.
constexpr char kNodeSetting[] = R"(
SELECT FROM system.settings WHERE (name || aliases) && ARRAY[lower($1), 'pgquorum.' || lower($1)]
HAVING bool_and(scope <> 'cluster'))";

constexpr char kValuesInForce[] = R"(
SELECT node_id, setting, unit, pending_restart, problem FROM system.cluster_parameters
WHERE name = lower($1) ORDER BY 1)";

// pgquorum's settings on this node, and the parameters that are set for the cluster or wait for a
// restart on each. Another parameter is shown if it is named in full.
constexpr char kShownSettings[] = R"(
WITH own AS (SELECT *, NULL::text AS node_id, NULL::text AS problem FROM system.settings),
parameters AS (
  SELECT p.name, p.setting, p.unit, CASE WHEN cluster_value IS NULL THEN 'node' ELSE 'cluster' END,
         CASE WHEN cluster_value IS NOT NULL AND problem IS NULL THEN 'cluster' ELSE 'configuration file' END,
         p.pending_restart, s.boot_val, NULL, '{}'::text[], s.short_desc, node_id, problem
  FROM system.cluster_parameters p LEFT JOIN pg_catalog.pg_settings s ON lower(s.name) = p.name
  WHERE (cluster_value IS NOT NULL OR p.pending_restart OR p.name = lower($1))
    AND p.name NOT IN (SELECT name FROM own))
SELECT * FROM (
  SELECT * FROM own UNION ALL SELECT * FROM parameters UNION ALL
  SELECT name, setting, unit, 'node', source, pending_restart, boot_val, NULL, '{}', short_desc,
         current_setting('node_id', true), NULL
  FROM pg_catalog.pg_settings WHERE lower(name) = lower($1) AND source NOT IN ('client', 'session')
    AND lower(name) NOT IN (SELECT name FROM own UNION ALL SELECT name FROM parameters)) shown
WHERE strpos(lower(name), lower($1)) > 0 ORDER BY name, node_id)";

// Each yields statements, in an order in which they can be run.
constexpr const char* kSavedParts[] = {
    R"(SELECT format('-- cluster %s, pgquorum %s, saved %s', cluster_name, system.version(),
                     date_trunc('second', now())) FROM system.node_status)",
    R"(SELECT format('-- member %s: %s at %s:%s, Raft at %s:%s', node_id, role, host, port, raft_host,
                     raft_port) FROM system.cluster_members ORDER BY node_id)",
    R"(SELECT CASE WHEN value = '********' OR value IS NULL THEN format('-- %s is secret', name)
                   ELSE format('ALTER SYSTEM SET %s = %L;', name, value || coalesce(unit, '')) END
       FROM system.cluster_settings WHERE changed ORDER BY name)",
    R"(SELECT DISTINCT CASE WHEN cluster_value = '********' THEN format('-- %s is secret', name)
                            ELSE format('SELECT system.set_parameter(%L, %L);', name, cluster_value) END
       FROM system.cluster_parameters WHERE cluster_value IS NOT NULL ORDER BY 1)",
    R"(SELECT format('SELECT system.set_priority(%L, %s);', node_id, priority)
       FROM system.cluster_members WHERE data_voter ORDER BY node_id)",
    R"(SELECT format('SELECT system.set_node_tag(%L, %L, %L);', node_id, tag, value)
       FROM system.node_tags ORDER BY node_id, tag)",
    // Release 0.2.0 has no repeat_interval.
    R"(SELECT format('SELECT system.create_alert(%L, %L, %L, %L, %L, %L, %L, or_replace => true%s);',
                     name, condition, notify, severity, pending_for, resolve_after, message,
                     ', repeat_interval => ' || quote_literal(to_jsonb(r) ->> 'repeat_interval'))
       FROM system.alert_rules r ORDER BY name)"};

// What came of a parameter that was changed for the cluster. The value stays stored in any case.
Result<Output> ReportEffect(const std::string& name, const std::string& done, const Rows& nodes) {
  std::vector<std::string> problems;
  bool pending = false;
  std::size_t answered = 0;
  for (std::size_t i = 0; i < nodes.values.size(); ++i) {
    answered += nodes.Text(i, "pending_restart").empty() ? 0 : 1;
    if (const std::string problem = nodes.Text(i, "problem"); !problem.empty()) {
      problems.push_back(nodes.Text(i, "node_id") + ": " + problem);
    } else {
      pending = pending || nodes.Text(i, "pending_restart") == "t";
    }
  }
  if (answered > 0 && problems.size() == answered) {
    return WrongState(name + " is stored for the cluster, but takes effect on no node")
        .WithDetail(OneLine(JoinWords(problems, "; ")) + ".")
        .WithHint(
            "Mend that on the nodes and reload, or take the value back with: pgquorum config "
            "reset " +
            name);
  }
  for (const std::string& problem : problems) {
    Warn(name + " is not in force on " + OneLine(problem));
  }
  if (pending) {
    Say("It takes effect with: pgquorum cluster restart --pending");
  }
  Output output = Message(done, {{"dry_run", false}, {"nodes", ToJson(nodes)}});
  output.text += nodes.values.empty() ? "" : FormatRows(nodes);
  return output;
}

Result<Output> ChangeSetting(const Arguments& arguments) {
  const std::string& name = arguments["name"].text;
  const bool reset = !arguments["value"].given;
  Result<Connection> connection = arguments.Connect();
  const Result<Rows> plan =
      connection.ok() ? connection.value().Query(kSettingStatement, {name, arguments["value"].text,
                                                                     reset ? "on" : "off"})
                      : connection.status();
  if (!plan.ok()) {
    return plan.status();
  }
  const std::string statement = plan.value().Text(0, "statement");
  if (arguments["dry_run"].flag) {
    return Message("would run: " + statement, {{"dry_run", true}});
  }
  const Status changed = AskMember(connection.value(), statement).status();
  if (!changed.ok()) {
    return changed;
  }
  const Result<Rows> local = connection.value().Query(kNodeSetting, {name});
  const bool everywhere = local.ok() && local.value().values.empty();
  if (!everywhere && !connection.value().Query("SELECT pg_catalog.pg_reload_conf()").ok()) {
    Warn("this role may not reload the server's configuration");
  }
  const char* where = everywhere ? " for the cluster" : local.ok() ? " on this node only" : "";
  const std::string done = name + (reset ? " is reset" : " is set") + where;
  const Result<Rows> nodes = everywhere ? connection.value().Query(kValuesInForce, {name}) : Rows();
  return ReportEffect(name, done, nodes.ok() ? nodes.value() : Rows());
}

Result<Output> SaveConfiguration(const Arguments& arguments) {
  Result<Connection> connection = arguments.Connect();
  // The views are empty while the node has not applied the cluster's state.
  const Result<bool> current =
      connection.ok() ? KnowsLeader(connection.value()) : connection.status();
  if (!current.ok() || !current.value()) {
    return current.ok() ? WrongState("this node knows no Raft leader, so its state may be old")
                              .WithHint("Ask a member that is part of the majority.")
                        : current.status();
  }
  std::string script;
  for (const char* part : kSavedParts) {
    const Result<Rows> rows = AskMember(connection.value(), part);
    if (NeedsNewerExtension(rows.status())) {
      continue;  // such a cluster has nothing of that kind
    }
    if (!rows.ok()) {
      return rows.status();
    }
    for (const auto& row : rows.value().values) {
      script += row[0].value_or("") + "\n";
    }
  }
  return Output(StdoutIsTerminal() ? Printable(script) : script, {{"script", script}});
}

Result<Output> DistributeHba(const Arguments& arguments) {
  const Result<std::string> content = identity::ReadFile(arguments["file"].text);
  if (!content.ok()) {
    return content.status();
  }
  if (content.value().find('\0') != std::string::npos) {
    return InvalidArgument(arguments["file"].text + " is not a text file");
  }
  Result<Connection> connection = arguments.Connect();
  if (!connection.ok()) {
    return connection.status();
  }
  Result<Output> done = CallFunction(connection.value(), "set_hba",
                                     {{"content", content.value()},
                                      {"skip_down", arguments["skip_down"].flag ? "on" : "off"},
                                      {"dry_run", arguments["dry_run"].flag ? "on" : "off"}});
  return done.status().sqlstate() == "42501" && done.status().detail().empty()
             ? done.status().WithHint("It needs a superuser, as with --data on a node's machine.")
             : std::move(done);
}

Verb ShowingSettings(Verb verb) {
  verb.run = [run = std::move(verb.run)](Arguments arguments) {
    arguments.statements = Statements::kShowsSettings;
    return run(arguments);
  };
  return verb;
}

}  // namespace

std::vector<Verb> ConfigVerbs() {
  const Parameter setting = TextParameter("name", "Name of the setting").Required();

  return {
      ShowingSettings(ViewVerb(
          "config show", "Show the settings, their sources and pending restarts", kShownSettings,
          {"name", "setting", "unit", "scope", "source", "pending_restart", "node_id", "problem"},
          {TextParameter("text", "Only names that contain it")})),
      ActionVerb("config set", "Change a setting of pgquorum or a parameter of PostgreSQL",
                 {setting, TextParameter("value", "Its new value").Required(), DryRunParameter()},
                 ChangeSetting),
      ActionVerb("config reset", "Return a setting to its default", {setting, DryRunParameter()},
                 ChangeSetting),
      ActionVerb("config save", "Print the cluster's configuration as an SQL script", {},
                 SaveConfiguration),
      ActionVerb("config set-hba", "Check a pg_hba.conf on all data nodes, and install it there",
                 {TextParameter("file", "The new pg_hba.conf").Required(),
                  FlagParameter("--skip-down", "Leave out the nodes that do not answer"),
                  DryRunParameter()},
                 DistributeHba),
  };
}

}  // namespace pgquorum::cli
