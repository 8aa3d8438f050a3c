#include "cli/node/node_detach.h"

#include <sstream>

#include "cli/config/config_text.h"
#include "cli/common/server.h"
#include "cli/node/inert_copy.h"
#include "cli/node/state_lock.h"
#include "cluster/identity/copy_check.h"
#include "cluster/identity/identity.h"
#include "cluster/identity/mark.h"
#include "cluster/identity/start_guard.h"

namespace pgquorum::cli {
namespace {

struct DetachOptions {
  std::string data;
  bool force = false;
  bool last_member = false;
  bool dry_run = false;
};

// Detaching the member itself would let it write beside the cluster's primary, and a copy that
// passed for the last member would act as its origin.
Status CheckIntent(const fs::path& data, const std::string& state, const DetachOptions& options) {
  const bool has_state = !state.empty() && Exists(fs::path(state) / identity::kIdentityFile);
  const bool is_copy =
      has_state ? boot::FindOriginal(state, data).has_value() : Exists(data / "backup_label");
  if (is_copy && options.last_member) {
    return WrongState(data.string() + " is a copy of a member's data directory")
        .WithHint("Leave out --last-member.");
  }
  if (is_copy || options.force || options.last_member) {
    return has_state && !is_copy ? LockStateDirectory(state).status() : Status::Ok();
  }
  return WrongState(data.string() + (has_state ? " is" : " may be") +
                    " a member's own data directory")
      .WithDetail(has_state ? "The state directory " + state + " belongs to it."
                            : "It has no backup_label, and its state directory is not here.")
      .WithHint(
          "A detached server accepts writes that the cluster never sees. If this is a copy, or "
          "the node has left the cluster for good, add --force. If it was the primary of a "
          "cluster that is stopped for good, add --last-member.");
}

// The text without those lines of pgquorum's block that lead to the member's keys or state. The
// block stays in its place, so that later lines still win.
std::string DetachedText(const std::string& text, const std::string& state) {
  std::string quoted = QuoteSetting(state);
  quoted.pop_back();
  const bool has_own_certificate =
      text.find("ssl_cert_file = " + quoted + "/") == std::string::npos;
  if (!has_own_certificate) {
    Say("postgresql.conf: the member's certificate is no longer used; set ssl and ssl_* yourself");
  }
  std::string detached;
  bool inside = false;
  std::istringstream in(text);
  for (std::string line; std::getline(in, line);) {
    inside = line.starts_with(kBlockBegin) || (inside && !line.starts_with(kBlockEnd));
    const bool of_member = line.find(quoted + "/") != std::string::npos ||
                           line.ends_with(quoted + "'") ||
                           (!has_own_certificate && line.starts_with("ssl ="));
    if (!inside || !of_member) {
      detached += line + "\n";
    }
  }
  return detached;
}

Status DetachConfiguration(const fs::path& data, const std::string& state) {
  // A base backup of Debian's layout has no configuration.
  const Result<ServerDirectory> directory = FindServerDirectory(data);
  if (directory.ok() && !state.empty()) {
    const fs::path file = directory.value().config / "postgresql.conf";
    const Result<std::string> text = identity::ReadFile(file);
    if (!text.ok()) {
      return text.status();
    }
    if (Status s = WriteFile(file, DetachedText(text.value(), state)); !s.ok()) {
      return s;
    }
  }
  // Recovery needs max_connections and its like as high as the cluster had them.
  return WriteFile(data / identity::kNodeConfigFile,
                   "include_if_exists 'pgquorum.parameters.conf'\n");
}

// A file system copy has the member's slots, which nobody would advance. Those of multi-master
// replication go on with a digit, and stay.
Status RemoveSlots(const fs::path& data) {
  constexpr std::string_view kPrefix = "pgquorum_";
  std::error_code error;
  std::vector<fs::path> slots;
  for (const auto& entry : fs::directory_iterator(data / "pg_replslot", error)) {
    const std::string name = entry.path().filename();
    if (name.starts_with(kPrefix) && name.find_first_of("0123456789") != kPrefix.size()) {
      slots.push_back(entry.path());
    }
  }
  for (const fs::path& slot : slots) {
    if (fs::remove_all(slot, error); error) {
      return WrongState("could not remove " + slot.string() + ": " + error.message());
    }
  }
  return Status::Ok();
}

Status RemoveMembership(const fs::path& data) {
  std::vector<std::string> names = {"postmaster.pid", identity::kStartsFile};
  if (boot::HasOwnStandbySignal(data)) {
    names.emplace_back(boot::kStandbySignalFile);
  }
  names.emplace_back(identity::kMarkerFile);  // last, so that an interrupted run can be repeated
  for (const std::string& name : names) {
    if (Status s = identity::RemoveFileDurably(data / name); !s.ok()) {
      return s;
    }
  }
  return Status::Ok();
}

std::string StateDirectoryOfCopy(const fs::path& data) {
  const auto marker = identity::Load<identity::Marker>(data / identity::kMarkerFile);
  return marker.ok() ? marker.value().state_directory : "";
}

Status NodeDetach(const DetachOptions& options) {
  const fs::path data = Absolute(options.data);
  const Result<Account> account = ServerAccount(data);
  if (Status s = account.ok() ? BecomeAccount(account.value()) : account.status(); !s.ok()) {
    return s;
  }
  if (!Exists(data / identity::kMarkerFile)) {
    return WrongState(data.string() + " is not the data directory of a cluster member")
        .WithDetail("It has no file " + std::string(identity::kMarkerFile) + ".");
  }
  if (FindRunningServer(data)) {
    return WrongState("the server of " + data.string() + " is running")
        .WithHint("Stop it first: pgquorum node stop --data " + data.string());
  }
  Status status = CheckIntent(data, StateDirectoryOfCopy(data), options);
  if (status.ok() && options.dry_run) {
    Say("would detach " + data.string());
    return status;
  }
  // First: until it is detached, the start guard keeps the copy from starting.
  if (status.ok() && !options.last_member) {
    status = MakeInertBeforeRecovery(data);
  }
  if (status.ok()) {
    status = DetachCopy(data);
  }
  if (status.ok()) {
    Say(data.string() + " is detached and starts as an ordinary " +
        (Exists(data / boot::kStandbySignalFile) ? "standby" : "server") +
        (options.last_member
             ? "; its subscriptions and archiving go on, so never start another member"
             : "; check its port first"));
  }
  return status;
}

}  // namespace

Status DetachCopy(const fs::path& data) {
  Status status = DetachConfiguration(data, StateDirectoryOfCopy(data));
  status = status.ok() ? RemoveSlots(data) : status;
  return status.ok() ? RemoveMembership(data) : status;
}

void AddDetachVerb(CLI::App* node, Action& action) {
  auto* options = Make<DetachOptions>();
  CLI::App* verb = node->add_subcommand(
      "detach", "Turn a backup or copy of a member into an ordinary server's data directory");
  // Not from PGDATA, which on a member's machine names the member.
  verb->add_option("--data", options->data, "Data directory of the copy")->required();
  verb->add_flag("--force", options->force, "Also if it is, or may be, the member's own directory");
  verb->add_flag("--last-member", options->last_member,
                 "It was the primary of a cluster that is stopped for good: keep its subscriptions "
                 "and archiving");
  verb->add_flag("--dry-run", options->dry_run, "Check without changing anything");
  verb->callback(
      [&action, options] { action = [options] { return Finish(NodeDetach(*options)); }; });
}

}  // namespace pgquorum::cli
