#include "bgworkers/consensus/tasks/taken_ports.h"

#include <algorithm>
#include <cerrno>
#include <string>
#include <utility>
#include <vector>

#include "backup/records.h"
#include "base/runtime/listeners.h"
#include "bgworkers/consensus/postgres/postgres_config.h"
#include "bgworkers/consensus/postgres/postgres_router.h"
#include "bgworkers/consensus/task.h"
#include "pgcommon/router_memory.h"
#include "pgcommon/stats_memory.h"
#include "router/counter_report.h"
#include "transport/prober.h"

namespace pgquorum::consensus {
namespace {

bool StandbyTakesBackup(const failover::ClusterState& cluster) {
  return std::ranges::any_of(backup::BackupState(cluster.records()).jobs, [&](const auto& entry) {
    const backup::Job& job = entry.second;
    return job.state == backup::JobState::kRunning && job.takes_backup() &&
           job.node != cluster.appointment().node;
  });
}

// The port is open only on the primary during a backup, so each node that may become the primary
// tries whether it could have it.
class BackupPortWatch {
 public:
  bool Taken(const NodeState& state) {
    const auto port = static_cast<uint16_t>(state.cluster.settings().backup_port);
    const failover::Member* self = state.cluster.FindMember(state.self);
    std::vector<transport::Address> addresses;
    if (port == 0 || !state.current || self == nullptr || !self->data() || !self->info.voting ||
        resolver_.Resolve(self->info.listen_host, port, addresses) !=
            transport::Resolver::Outcome::kFound ||
        ProbeListenAddress({addresses.front().storage, addresses.front().length}) != EADDRINUSE) {
      since_ = 0;
      taken_ = false;
    } else if (StandbyTakesBackup(state.cluster)) {
      since_ = 0;
    } else {
      since_ = since_ == 0 ? state.Now() : since_;
      taken_ = taken_ || state.Now() - since_ >= kServerEnds;
    }
    return taken_;
  }

 private:
  // Our own server outlives its backup by a moment.
  static constexpr failover::TimeNs kServerEnds = 2000 * failover::kMs;

  transport::Resolver resolver_;
  failover::TimeNs since_ = 0;  // 0: free, or possibly ours
  bool taken_ = false;
};

class TakenPortsTask final : public Task {
 public:
  failover::TimeNs Step(const NodeState& state, TaskHost& host) override {
    const shared::StatsMemory& stats = *shmem::AttachStats();
    const router::TakenPorts router =
        router::DecodeCounters(OwnRouterConnected() ? shmem::RouterMemory().counters.Read() : "")
            .taken.value_or(router::TakenPorts());
    std::string text;
    const auto add = [&text](const std::string& port, const char* setting) {
      text +=
          (text.empty() ? "another program has port " : ", port ") + port + " (" + setting + ")";
    };
    for (const auto& [setting, taken] :
         {std::pair("pgquorum.http_port", stats.http_port_taken.load()),
          {"pgquorum.router_port", router.port},
          {"pgquorum.router_read_port", router.read_port},
          {"pgquorum.fusion_port", stats.fusion_port_taken.load()}}) {
      if (taken) {
        add(SettingInForce(setting), setting);
      }
    }
    if (backup_port_.Taken(state)) {
      add(std::to_string(state.cluster.settings().backup_port), "pgquorum.backup_port");
    }
    host.Gossip(kTakenPortsTopic, std::move(text));
    return state.Now() + 1000 * failover::kMs;
  }

 private:
  BackupPortWatch backup_port_;
};

void TakenPortRows(const FunctionCall& /*call*/, const NodeState& state, shared::RowWriter& rows) {
  for (const auto& [id, member] : state.cluster.members()) {
    if (const std::string_view problem = state.Gossip(id, kTakenPortsTopic); !problem.empty()) {
      rows.Text(member.info.name);
      rows.Text(problem);
      rows.EndRow();
    }
  }
}

const RegisteredTask<TakenPortsTask> kTakenPortsTask;
const RegisteredView kTakenPortsView("taken_ports", TakenPortRows);

}  // namespace
}  // namespace pgquorum::consensus
