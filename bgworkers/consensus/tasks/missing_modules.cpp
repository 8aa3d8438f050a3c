// Records the capabilities that the cluster uses and this node lacks, which keeps it from being
// promoted (docs/design/0068-modules.md).
#include <string>

#include "bgworkers/consensus/postgres/postgres_config.h"
#include "bgworkers/consensus/task.h"
#include "cluster/failover/node_records.h"
#include "pgcommon/capabilities.h"
#include "pgcommon/shmem.h"

namespace pgquorum::consensus {
namespace {

using capabilities::Capability;

// The primary keeps a record with a capability's name while only it can see the use.
constexpr char kUsedCapabilitySpace[] = "used_capability";
// Routers and coordinators come back much sooner, also to a new primary.
constexpr failover::TimeNs kUseLasts = 60'000 * failover::kMs;

bool WasUsedLately(Capability capability) {
  const uint64_t used_ns = capabilities::FindCore()->memory->used_ns[IndexOf(capability)];
  return used_ns != 0 && (used_ns == capabilities::Memory::kForever ||
                          used_ns + static_cast<uint64_t>(kUseLasts) > shmem::BootTimeNs());
}

bool IsInUse(Capability capability, const failover::ClusterState& cluster) {
  switch (capability) {
    case Capability::kRouter:
      return SettingInForce("pgquorum.router_port") != "0" ||
             SettingInForce("pgquorum.router_read_port") != "0" || WasUsedLately(capability);
    case Capability::kFusion:
      return !SettingInForce("pgquorum.fusion_storage").empty();
    case Capability::kMultimaster:
      return !SettingInForce("pgquorum.replication_databases").empty();
    case Capability::kSharding:
      return cluster.records().Find(kUsedCapabilitySpace, NameOf(capability)) != nullptr;
  }
  return true;
}

std::string MissingCapabilities(const failover::ClusterState& cluster) {
  std::string names;
  const capabilities::Memory& memory = *capabilities::FindCore()->memory;
  for (const Capability capability : capabilities::kAll) {
    if (IsInUse(capability, cluster) &&
        (!memory.allowed[IndexOf(capability)] || memory.misfit[IndexOf(capability)] ||
         capabilities::FindMissing(capability) != nullptr)) {
      names.append(names.empty() ? "" : ", ").append(NameOf(capability));
    }
  }
  return names;
}

class MissingModulesTask final : public Task {
 public:
  failover::TimeNs Step(const NodeState& state, TaskHost& host) override {
    if (host.node_identity().witness || capabilities::FindCore() == nullptr) {
      return failover::kNever;
    }
    if (state.current && state.Now() >= next_) {
      next_ = state.Now() + kInterval;
      RecordSharding(state, host);
      Keep(state, host, failover::kMissingModuleSpace, failover::NodeKey(state.self),
           MissingCapabilities(state.cluster));
    }
    return state.Now() + kInterval;
  }

 private:
  static constexpr failover::TimeNs kInterval = 500 * failover::kMs;

  void RecordSharding(const NodeState& state, TaskHost& host) {
    if (!shmem::GateIsOpen()) {
      primary_since_ = 0;
      return;
    }
    primary_since_ = primary_since_ == 0 ? state.Now() : primary_since_;
    const bool used = WasUsedLately(Capability::kSharding);
    if (used || state.Now() - primary_since_ > kUseLasts) {
      Keep(state, host, kUsedCapabilitySpace, NameOf(Capability::kSharding), used ? "t" : "");
    }
  }

  // An empty value removes the record.
  void Keep(const NodeState& state, TaskHost& host, const char* space, const std::string& key,
            const std::string& value) {
    const failover::Record* record = state.cluster.records().Find(space, key);
    if (!proposing_ && (record == nullptr ? "" : record->value) != value) {
      proposing_ = true;
      host.Propose(failover::PutRecord{space, key, value, std::nullopt, std::nullopt},
                   [this](const Status&) { proposing_ = false; });
    }
  }

  failover::TimeNs next_ = 0;
  failover::TimeNs primary_since_ = 0;
  bool proposing_ = false;
};

const RegisteredTask<MissingModulesTask> kMissingModulesTask;

}  // namespace
}  // namespace pgquorum::consensus
