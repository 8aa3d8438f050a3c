#include "cli/setup/node_config.h"

#include <algorithm>
#include <cstdlib>
#include <set>
#include <string_view>
#include <utility>
#include <vector>

#include <unistd.h>

#include "cli/config/config_text.h"
#include "cli/config/configuration.h"
#include "cli/common/console.h"
#include "cluster/identity/member_rules.h"
#include "cluster/identity/member_settings.h"
#include "router/control.h"

namespace pgquorum::cli {
namespace {

struct Setting {
  std::string name;
  std::string old_value;
  std::string new_value;
  const char* reason;
};

// In every node's file, whatever was there. Times without a unit would be read in the parameter's
// own.
struct Fixed {
  const char* name;
  const char* value;
  const char* reason;
};
constexpr Fixed kFixed[] = {
    {"hot_standby", "on", "standbys serve reads and answer the cluster"},
    {"full_page_writes", "on", "pg_rewind needs it"},
    {"restart_after_crash", "on", "a crashed backend must not end the node"},
    {"recovery_target_timeline", "latest", "standbys follow a new primary"},
    {"wal_receiver_status_interval", identity::kStatusInterval, "lag is known to a second"},
};

// A witness's server holds nothing: it only has to be there, small and quiet.
constexpr Fixed kWitness[] = {
    {"hot_standby", "on", "its views answer"},
    {"restart_after_crash", "on", "a crashed backend must not end the node"},
    {"max_wal_senders", "0", "nobody streams from a witness"},
    {"max_replication_slots", "0", "nobody streams from a witness"},
    {"max_connections", "20", "for administrators only"},
    {"shared_buffers", "4MB", "there is no data to keep in memory"},
    {"wal_retrieve_retry_interval", "1h", "no WAL will ever come"},
};

// The cluster decides these, whatever the files say.
constexpr const char* kFollowedSettings[] = {"pgquorum.sync_generation",
                                             "primary_conninfo",
                                             "primary_slot_name",
                                             "promote_trigger_file",
                                             "recovery_end_command",
                                             "recovery_min_apply_delay",
                                             "recovery_target",
                                             "recovery_target_action",
                                             "recovery_target_inclusive",
                                             "recovery_target_lsn",
                                             "recovery_target_name",
                                             "recovery_target_time",
                                             "recovery_target_xid",
                                             "restore_command",
                                             "synchronous_standby_names",
                                             "wal_retrieve_retry_interval",
                                             "idle_replication_slot_timeout",
                                             "sync_replication_slots",
                                             "synchronized_standby_slots"};

// PostgreSQL's own values (guc.c), as `postgres -C` shows them.
constexpr std::pair<std::string_view, const char*> kBuiltIn[] = {
    {"full_page_writes", "on"},
    {"hot_standby", "on"},
    {"listen_addresses", "localhost"},
    {"max_connections", "100"},
    {"max_locks_per_transaction", "64"},
    {"max_prepared_transactions", "0"},
    {"max_replication_slots", "10"},
    {"max_wal_senders", "10"},
    {"max_worker_processes", "8"},
    {"port", "5432"},
    {"recovery_target_timeline", "latest"},
    {"restart_after_crash", "on"},
    {"shared_buffers", "16384"},
    {"shared_preload_libraries", ""},
    {"ssl", "off"},
    {"ssl_ca_file", ""},
    {"ssl_cert_file", "server.crt"},
    {"ssl_key_file", "server.key"},
    {"wal_keep_size", "0"},
    {"wal_level", "replica"},
    {"wal_log_hints", "off"},
    {"wal_receiver_status_interval", "10"},
    {"wal_retrieve_retry_interval", "5000"},
};

const char* BuiltIn(const std::string& name) {
  const auto* found = std::find_if(std::begin(kBuiltIn), std::end(kBuiltIn),
                                   [&](const auto& known) { return known.first == name; });
  return found == std::end(kBuiltIn) ? "" : found->second;
}

// The server takes "0x10", "1e2" and "0MB" too.
long Number(const std::string& value) {
  char* end = nullptr;
  const long number = std::strtol(value.c_str(), &end, 0);
  const bool real = *end == '.' || *end == 'e' || *end == 'E';
  return real ? static_cast<long>(std::strtod(value.c_str(), nullptr)) : number;
}

class Planner {
 public:
  // `own`: lines of --set, which are to be written in front of what is planned.
  Planner(const Configuration& configuration, std::vector<std::pair<std::string, std::string>> own)
      : configuration_(configuration), own_(std::move(own)) {}

  // What the user has chosen, by --set or in a file.
  std::optional<std::string> Chosen(const std::string& name) const {
    const auto own = std::find_if(own_.rbegin(), own_.rend(),
                                  [&](const auto& setting) { return setting.first == name; });
    return own == own_.rend() ? configuration_.Value(name) : own->second;
  }

  bool IsGiven(const std::string& name) const {
    return std::any_of(own_.begin(), own_.end(),
                       [&](const auto& own) { return own.first == name; });
  }

  // Whether its value comes from the managed block of the node that this one is a copy of.
  bool IsManaged(const std::string& name) const {
    const auto& lines = configuration_.assignments;
    const auto last = std::find_if(lines.rbegin(), lines.rend(),
                                   [&](const Assignment& one) { return one.line.name == name; });
    return !IsGiven(name) && last != lines.rend() && last->line.in_block;
  }

  std::string Now(const std::string& name) const { return Chosen(name).value_or(BuiltIn(name)); }

  // The values of the user's own lines, in the order of reading.
  std::vector<std::string> UserValues(const std::string& name) const {
    std::vector<std::string> values;
    for (const Assignment& one : configuration_.assignments) {
      if (one.line.name == name && !one.line.in_block) {
        values.push_back(one.line.value);
      }
    }
    for (const auto& [own_name, value] : own_) {
      if (own_name == name) {
        values.push_back(value);
      }
    }
    return values;
  }

  // Not if the value holds without the block: an edit in the usual place would then have no effect.
  void Set(const std::string& name, const std::string& value, const char* reason) {
    const std::vector<std::string> theirs = UserValues(name);
    if (value != (theirs.empty() ? BuiltIn(name) : theirs.back())) {
      Pin(name, value, reason);
    }
  }

  void Pin(const std::string& name, const std::string& value, const char* reason) {
    settings_.push_back({name, Now(name), value, reason});
  }

  // Also when it is high enough: what stands in the source's managed block, which a base backup
  // brings along, goes with that block.
  void AtLeast(const identity::Minimum& minimum) {
    const std::string now = Now(minimum.name);
    Set(minimum.name, Number(now) < minimum.value ? std::to_string(minimum.value) : now,
        minimum.reason);
  }

  // As a line of the user's: it is theirs to change later.
  void MatchPrimary(const std::string& name, long value) {
    if (Number(Now(name)) < value) {
      Say("  postgresql.conf: " + name + " = " + std::to_string(value) + " (was " + Now(name) +
          "): a standby needs at least the primary's value");
      own_.emplace_back(name, std::to_string(value));
    }
  }

  const std::vector<Setting>& settings() const { return settings_; }
  const std::vector<std::pair<std::string, std::string>>& own() const { return own_; }

 private:
  const Configuration& configuration_;
  std::vector<std::pair<std::string, std::string>> own_;
  std::vector<Setting> settings_;
};

std::string ListenAddresses(const Planner& planner, const NodePlan& plan) {
  const std::string chosen = planner.Chosen("listen_addresses").value_or("");
  const bool given = std::any_of(plan.settings.begin(), plan.settings.end(),
                                 [](const auto& own) { return own.first == "listen_addresses"; });
  return AddListenAddress(plan.carried && !given ? WildcardAddresses(chosen) : chosen,
                          plan.listen.host);
}

void PlanReplication(Planner& planner, const NodePlan& plan) {
  const std::string level = planner.Now("wal_level");
  planner.Set("wal_level", Lower(level) == "logical" ? level : "replica", "streaming replication");
  for (const identity::Minimum& minimum : identity::kMinimums) {
    planner.AtLeast(minimum);
  }
  for (const Fixed& fixed : kFixed) {
    planner.Set(fixed.name, fixed.value, fixed.reason);
  }
  // Without page checksums pg_rewind needs to see hint bits in the WAL.
  if (!plan.checksums) {
    planner.Set("wal_log_hints", "on", "pg_rewind needs it, as there are no page checksums");
  }
  const std::string keep = planner.Now("wal_keep_size");
  planner.Set("wal_keep_size",
              Number(keep) == 0 && !keep.starts_with("0.") ? identity::kWalKeepSize : keep,
              "an old primary is rewound with it");
}

bool IsOn(const std::string& value) {
  const std::string word = Lower(value);
  return word == "on" || word == "1" || word.starts_with('t') || word.starts_with('y');
}

// Whether the server can go on with the user's files of these settings. `otherwise` completes a
// warning, which --quiet does not silence: clients may be locked out.
Result<bool> CanKeepFiles(const Planner& planner, const fs::path& data,
                          std::initializer_list<const char*> names, const std::string& otherwise) {
  for (const std::string name : names) {
    const std::string file = planner.Now(name);
    if (file.empty() || access((data / file).c_str(), R_OK) == 0) {
      continue;
    }
    std::string problem = "the server's account cannot read " + name;
    problem += " " + (data / file).string();
    if (planner.IsGiven(name)) {
      return InvalidArgument(problem);
    }
    Warn(otherwise + problem.insert(0, ": "));
    return false;
  }
  return true;
}

// Members need none of the user's TLS settings (extension/member/member_tls.h). A server without a
// certificate gets the node's.
Status PlanTls(Planner& planner, const NodePlan& plan, const fs::path& data) {
  const bool in_use = IsOn(planner.Now("ssl")) || planner.IsGiven("ssl_cert_file");
  Result<bool> own_certificate =
      in_use && !planner.IsManaged("ssl_cert_file") && !planner.IsManaged("ssl_key_file");
  if (own_certificate.value()) {
    own_certificate = CanKeepFiles(
        planner, data, {"ssl_cert_file", "ssl_key_file"},
        "the server certificate " + planner.Now("ssl_cert_file") + " is replaced by the node's");
  }
  if (!own_certificate.ok()) {
    return own_certificate.status();
  }
  Result<bool> own_authority = (in_use || planner.IsGiven("ssl_ca_file")) &&
                               !planner.IsManaged("ssl_ca_file") &&
                               (own_certificate.value() || !planner.Now("ssl_ca_file").empty());
  if (own_authority.value()) {
    own_authority = CanKeepFiles(planner, data, {"ssl_ca_file", "ssl_crl_file", "ssl_crl_dir"},
                                 "this node will not accept your clients' certificates");
  }
  if (!own_authority.ok()) {
    return own_authority.status();
  }
  const fs::path pki = plan.state / identity::kPkiDirectory;
  planner.Set("ssl", "on", "nodes authenticate by certificate");
  if (own_certificate.value()) {
    Say("  clients get the server certificate " + planner.Now("ssl_cert_file") +
        (plan.carried ? ": make sure that it names this host" : ""));
  } else {
    planner.Set("ssl_cert_file", pki / "node.crt", "certificate of this node");
    planner.Set("ssl_key_file", pki / "node.key", "key of this node");
  }
  if (!own_authority.value()) {
    planner.Set("ssl_ca_file", pki / "ca.crt", "certificates of this cluster");
    for (const char* name : {"ssl_crl_file", "ssl_crl_dir"}) {
      if (planner.Chosen(name)) {
        planner.Set(name, "", "it has no list of the cluster's authority");
      }
    }
  }
  return Status::Ok();
}

void PlanSettings(Planner& planner, const NodePlan& plan) {
  for (const auto& [name, value] : plan.primary_limits) {
    planner.MatchPrimary(name, value);
  }
  planner.Set("shared_preload_libraries",
              AddLibrary(planner.Now("shared_preload_libraries"), "pgquorum"),
              "the cluster runs inside the server");
  planner.Pin("pgquorum.state_directory", plan.state.string(),
              "identity, certificates and Raft log of this node");
  planner.Set("listen_addresses", ListenAddresses(planner, plan), "the address of --listen");
  planner.Set("port", std::to_string(plan.listen.port), "the port of --listen");
  if (!plan.socket_directory.empty()) {
    planner.Set("unix_socket_directories", plan.socket_directory, "--socket-directory");
  }
  if (plan.witness) {
    for (const Fixed& fixed : kWitness) {
      planner.Set(fixed.name, fixed.value, fixed.reason);
    }
  } else {
    PlanReplication(planner, plan);
  }
}

std::string ShownValue(const std::string& value) {
  return value.empty() ? "''" : value;
}

// Edits of several files. The first error is kept, and returned at the end.
class Editor {
 public:
  std::string& Text(const fs::path& file) {
    if (!edits_.contains(file)) {
      const Result<std::string> text = ReadConfigFile(file);
      status_ = status_.ok() ? text.status() : status_;
      edits_[file] = originals_[file] = text.ok() ? text.value() : "";
    }
    return edits_[file];
  }

  Result<FileEdits> Finish() && {
    std::erase_if(edits_, [&](const auto& edit) { return originals_[edit.first] == edit.second; });
    for (const auto& [file, text] : edits_) {
      // A file is replaced by renaming another over it.
      std::error_code error;
      const fs::path directory = fs::weakly_canonical(file, error).parent_path();
      if (status_.ok() && Exists(file) && access(directory.c_str(), W_OK) != 0) {
        status_ =
            WrongState("could not change " + file.string())
                .WithDetail("The server's account may not write to " + directory.string() + ".")
                .WithHint("Allow that while the command runs.");
      }
    }
    return status_.ok() ? Result<FileEdits>(std::move(edits_)) : status_;
  }

 private:
  FileEdits originals_;
  FileEdits edits_;
  Status status_;
};

std::string Place(const Assignment& assignment) {
  return assignment.file.filename().string() + ":" + std::to_string(assignment.line.number);
}

// Takes out the lines that a later one in postgresql.conf does not override. The server reads
// postgresql.auto.conf last, and skips an earlier line only if both spell the name alike.
void RemoveConflicts(Editor& editor, const ServerDirectory& directory,
                     const Configuration& configuration, const Planner& planner) {
  const std::set<std::string> followed(std::begin(kFollowedSettings), std::end(kFollowedSettings));
  std::set<std::string> names = followed;
  for (const Setting& setting : planner.settings()) {
    names.insert(setting.name);
  }
  for (const auto& [name, value] : planner.own()) {
    names.insert(name);
    if (followed.contains(name)) {
      Say("  --set: " + name + " is overridden: the cluster sets it");
    }
  }
  const fs::path auto_conf = directory.data / "postgresql.auto.conf";
  for (const Assignment& assignment : configuration.assignments) {
    const ConfigLine& line = assignment.line;
    if (line.in_block || assignment.file == auto_conf || !names.contains(line.name)) {
      continue;
    }
    if (assignment.from_auto_conf || line.spelling != line.name) {
      std::string& text = editor.Text(assignment.file);
      text = CommentOutLine(text, line.number);
      Say("  " + Place(assignment) + ": commented out " + line.name +
          ": it would conflict with pgquorum's");
    } else if (followed.contains(line.name)) {
      Say("  " + Place(assignment) + ": " + line.name + " is overridden: the cluster sets it");
    }
  }
  for (const std::string& name : names) {
    if (RemoveSetting(editor.Text(auto_conf), name)) {
      Say("  postgresql.auto.conf: removed " + name + ": it would override pgquorum's");
    }
  }
}

void EditSettings(Editor& editor, const ServerDirectory& directory, const Planner& planner) {
  std::vector<std::string> lines;
  for (const Setting& setting : planner.settings()) {
    const std::vector<std::string> theirs = planner.UserValues(setting.name);
    for (const std::string& value : std::set(theirs.begin(), theirs.end())) {
      lines.push_back(managed_block::ReplacedNote(setting.name, value));
    }
    lines.push_back(setting.name + " = " + QuoteSetting(setting.new_value));
    if (setting.old_value != setting.new_value) {
      Say("  postgresql.conf: " + setting.name + " = " + ShownValue(setting.new_value) + " (was " +
          ShownValue(setting.old_value) + "): " + setting.reason);
    }
  }
  lines.push_back("# Last: whom to follow and whom to wait for, written by the cluster itself.");
  // A relative name is looked up beside the including file, which Debian keeps elsewhere.
  const fs::path include = directory.separate_config() ? directory.data / identity::kNodeConfigFile
                                                       : fs::path(identity::kNodeConfigFile);
  lines.push_back("include_if_exists " + QuoteSetting(include.string()));
  std::string& text = editor.Text(directory.config / "postgresql.conf");
  text = SetBlock(text, {}, BlockPlace::kBottom);  // also ends the last line
  for (const auto& [name, value] : planner.own()) {
    text += name + " = " + QuoteSetting(value) + "\n";
  }
  text = SetBlock(text, lines, BlockPlace::kBottom);
}

void EditBlock(Editor& editor, const fs::path& file, const std::vector<std::string>& lines,
               const char* told, const std::vector<std::string>& own) {
  std::string others;
  for (const std::string& line : own) {
    others += line + "\n";
  }
  std::string& text = editor.Text(file);
  const std::string changed = SetBlock(others + text, lines, BlockPlace::kTop);
  if (changed != text) {
    Say("  " + file.filename().string() + ": " + told);
    text = changed;
  }
}

void EditAuthentication(Editor& editor, const ServerDirectory& directory, const Planner& planner,
                        const std::vector<std::string>& hba_lines) {
  EditBlock(editor, directory.config / planner.Chosen("hba_file").value_or("pg_hba.conf"),
            identity::MemberHbaLines(router::kRouterUser),
            "nodes come in as pgquorum_replicator, with their certificate and in no other way",
            hba_lines);
  EditBlock(editor, directory.config / planner.Chosen("ident_file").value_or("pg_ident.conf"),
            identity::MemberIdentLines(router::kRouterUser),
            "names of node certificates map to pgquorum_replicator", {});
}

}  // namespace

Result<FileEdits> PlanConfiguration(const ServerDirectory& directory, const NodePlan& plan) {
  const Result<Configuration> configuration = Configuration::Load(directory);
  if (!configuration.ok()) {
    return configuration.status();
  }
  Planner planner(configuration.value(), plan.settings);
  PlanSettings(planner, plan);
  if (Status s = PlanTls(planner, plan, directory.data); !s.ok()) {
    return s;
  }
  Editor editor;
  RemoveConflicts(editor, directory, configuration.value(), planner);
  EditSettings(editor, directory, planner);
  EditAuthentication(editor, directory, planner, plan.hba_lines);
  return std::move(editor).Finish();
}

}  // namespace pgquorum::cli
