#include "bgworkers/consensus/tasks/taken_ports.h"

#include <string>
#include <utility>

#include "bgworkers/consensus/postgres/postgres_config.h"
#include "bgworkers/consensus/postgres/postgres_router.h"
#include "bgworkers/consensus/task.h"
#include "pgcommon/router_memory.h"
#include "pgcommon/stats_memory.h"
#include "router/taken_ports.h"

namespace pgquorum::consensus {
namespace {

class TakenPortsTask final : public Task {
 public:
  failover::TimeNs Step(const NodeState& state, TaskHost& host) override {
    const shared::StatsMemory& stats = *shmem::AttachStats();
    const router::TakenPorts router = router::TakenPortsAfterCounters(
        OwnRouterConnected() ? shmem::RouterMemory().counters.Read() : "");
    std::string text;
    for (const auto& [setting, taken] :
         {std::pair("pgquorum.http_port", stats.http_port_taken.load()),
          {"pgquorum.router_port", router.port},
          {"pgquorum.router_read_port", router.read_port},
          {"pgquorum.fusion_port", stats.fusion_port_taken.load()}}) {
      if (taken) {
        text += (text.empty() ? "another program has port " : ", port ") + SettingInForce(setting) +
                " (" + setting + ")";
      }
    }
    host.Gossip(kTakenPortsTopic, std::move(text));
    return state.Now() + 1000 * failover::kMs;
  }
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
