// Shows and sets pgquorum.fusion_storage of the data nodes through any one member, so that
// `pgquorum rac init` needs no superuser's login over the network.
#include "pgcommon/pg.h"

extern "C" {
#include "miscadmin.h"
#include "storage/lwlock.h"
#include "utils/guc.h"
}

#include <algorithm>

#include "base/quoting.h"
#include "base/storage/files.h"
#include "bgworkers/consensus/order_support.h"
#include "bgworkers/consensus/peer_question.h"
#include "bgworkers/consensus/postgres/postgres_config.h"
#include "pgcommon/stats_memory.h"

namespace pgquorum::consensus {
namespace {

constexpr char kStorageSetting[] = "pgquorum.fusion_storage";
// '+' if the storage is open, otherwise '-', and then its directory. Older releases say nothing.
constexpr char kStorageTopic[] = "fusion_storage";
// The directory follows.
constexpr std::string_view kSetStorageRequest = "set fusion_storage ";
constexpr std::size_t kMaxStorageBytes = 1000;
constexpr int kSetStorageTimeoutMs = 8000;

Status CheckStoragePath(std::string_view directory) {
  const auto control = [](char c) { return static_cast<unsigned char>(c) < ' '; };
  if (!directory.starts_with('/') || directory.size() > kMaxStorageBytes ||
      std::ranges::any_of(directory, control)) {
    return Status::Error("22023", "the fusion storage must be an absolute path of at most " +
                                      std::to_string(kMaxStorageBytes) + " bytes, on one line");
  }
  return Status::Ok();
}

// What ALTER SYSTEM does, which needs a session. Of two lines the later one counts.
Status AppendToAutoFile(const std::string& line) {
  const std::string path = std::string(DataDir) + "/" + PG_AUTOCONF_FILENAME;
  if (!LWLockConditionalAcquire(AutoFileLock, LW_EXCLUSIVE)) {
    return Status::Error("55006", "an ALTER SYSTEM is running on the node").WithHint("Try again.");
  }
  const Result<std::optional<std::string>> read = identity::ReadFileIfThere(path);
  std::string text = read.ok() ? read.value().value_or("") : "";
  Status status = read.status();
  if (status.ok() && !text.ends_with("\n" + line)) {
    text.append(text.empty() || text.ends_with('\n') ? "" : "\n").append(line);
    status = identity::WriteFileDurably(path, text);
  }
  LWLockRelease(AutoFileLock);
  return status;
}

Result<std::string> SetOwnStorage(const NodeState& state, const std::string& directory) {
  const std::string node = "node \"" + state.cluster.NameOf(state.self) + "\"";
  if (const std::string present = SettingInForce(kStorageSetting); !present.empty()) {
    return present == directory
               ? Result<std::string>(std::string())
               : Status::Error("55000", node + " has another fusion storage, " + present);
  }
  if (SettingInForce("allow_alter_system") == "off") {
    return Status::Error("0A000", "ALTER SYSTEM is not allowed on " + node)
        .WithHint("Set pgquorum.fusion_storage in its configuration files, and restart it.");
  }
  Status status = CheckStoragePath(directory);
  if (status.ok()) {
    status = AppendToAutoFile(kStorageSetting + (" = " + QuoteSetting(directory)) + "\n");
  }
  if (!status.ok()) {
    return status;
  }
  LogLine("pgquorum.fusion_storage is set for the next start");
  return std::string();
}

class FusionStorageTask final : public Task {
 public:
  failover::TimeNs Step(const NodeState& state, TaskHost& host) override {
    transport_ = &host.peer_transport();
    const std::string directory = SettingInForce(kStorageSetting);
    shared::FusionStats stats;
    const bool open = shmem::AttachStats()->fusion.Read(stats) && stats.open == 1;
    host.Gossip(kStorageTopic, (open ? "+" : "-") + directory);
    return directory.empty() ? failover::kNever : state.Now() + (open ? 1000 : 100) * failover::kMs;
  }

  Outcome Answer(const NodeState& state, const std::string& caller,
                 const std::string& request) override {
    if (!request.starts_with(kSetStorageRequest)) {
      return std::nullopt;
    }
    if (const Status allowed = CheckCallerHasData(state, caller); !allowed.ok()) {
      return allowed;
    }
    return SetOwnStorage(state, request.substr(kSetStorageRequest.size()));
  }

  Result<CommandPlan> AskPeer(failover::NodeId node, const std::string& directory) const {
    if (transport_ == nullptr) {
      return Status::Error("RX000", "this node does not know its cluster yet");
    }
    PeerQuestion question;
    question.Ask(*transport_, node, std::string(kSetStorageRequest) + directory,
                 kSetStorageTimeoutMs);
    CommandPlan plan;
    plan.completion = [question](const NodeState&) mutable { return question.Take(); };
    return plan;
  }

 private:
  transport::Transport* transport_ = nullptr;
};

Result<CommandPlan> SetFusionStorage(const FunctionCall& call, const NodeState& state) {
  const Result<const failover::Member*> member = state.NamedMember(call, "node");
  const std::string directory = call.Text("directory").value_or("");
  if (const Status valid = member.ok() ? CheckStoragePath(directory) : member.status();
      !valid.ok()) {
    return valid;
  }
  if (!member.value()->data()) {
    return Status::Error("22023", "node \"" + member.value()->info.name + "\" is a witness");
  }
  if (member.value()->id != state.self) {
    return TaskOf<FusionStorageTask>().AskPeer(member.value()->id, directory);
  }
  const Result<std::string> set = SetOwnStorage(state, directory);
  return set.ok() ? Result<CommandPlan>(CommandPlan()) : set.status();
}

void FusionStorageRows(const FunctionCall& /*call*/, const NodeState& state,
                       shared::RowWriter& rows) {
  for (const auto& [id, member] : state.cluster.members()) {
    if (member.data()) {
      const std::string_view told = state.Gossip(id, kStorageTopic);
      rows.Text(member.info.name);
      rows.Bool(!told.empty());
      rows.TextOrNull(told.substr(told.empty() ? 0 : 1));
      rows.Bool(told.starts_with('+'));
      rows.EndRow();
    }
  }
}

const RegisteredTask<FusionStorageTask> kFusionStorageTask;
const RegisteredCommand kSetFusionStorage("set_fusion_storage", SetFusionStorage);
const RegisteredView kFusionStoragesView("fusion_storages", FusionStorageRows);

}  // namespace
}  // namespace pgquorum::consensus
