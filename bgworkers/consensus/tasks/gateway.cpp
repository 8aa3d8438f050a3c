// What the gateway worker needs beyond shared memory (monitoring/http), and its address for the
// peers.
#include "bgworkers/consensus/postgres/postgres_config.h"
#include "bgworkers/consensus/task.h"
#include "cluster/failover/node_records.h"

namespace pgquorum::consensus {
namespace {

constexpr char kGatewayTopic[] = "http";

class GatewayAnnouncer : public Task {
 public:
  failover::TimeNs Step(const NodeState& state, TaskHost& host) override {
    const std::string port = SettingInForce("pgquorum.http_port");
    const failover::Member* self = state.cluster.FindMember(state.self);
    if (port == "0" || self == nullptr) {
      return failover::kNever;
    }
    const identity::Endpoint address{self->info.listen_host,
                                     static_cast<uint16_t>(std::stoi(port))};
    const bool tls = !SettingInForce("pgquorum.http_ssl_cert_file").empty();
    host.Gossip(kGatewayTopic, (tls ? "https://" : "http://") + address.Format());
    return state.Now() + 5000 * failover::kMs;
  }
};

void GatewayMemberRows(const FunctionCall& /*call*/, const NodeState& state,
                       shared::RowWriter& rows) {
  for (const auto& [id, member] : state.cluster.members()) {
    rows.Text(member.info.name);
    rows.TextOrNull(state.Gossip(id, kGatewayTopic));
    rows.Bool(failover::IsFenced(state.cluster, id));
    rows.Bool(failover::IsDrained(state.cluster, id));
    for (const auto& [tag, value] : failover::TagsOf(state.cluster, id)) {
      rows.Text(tag);
      rows.Text(value);
    }
    rows.EndRow();
  }
}

// From the newest history that any member reports: a witness has none, a standby may be behind.
void GatewayTimelineRows(const FunctionCall& /*call*/, const NodeState& state,
                         shared::RowWriter& rows) {
  const failover::History* newest = nullptr;
  for (const auto& [id, peer] : state.peers) {
    const failover::History* history = peer.report ? &peer.report->history : nullptr;
    if (history != nullptr && history->timeline <= state.cluster.appointment().timeline &&
        (newest == nullptr || history->timeline > newest->timeline)) {
      newest = history;
    }
  }
  for (std::size_t i = 0; newest != nullptr && i < newest->ancestors.size(); ++i) {
    const bool last = i + 1 == newest->ancestors.size();
    rows.Number((last ? newest->timeline : newest->ancestors[i + 1].timeline).value());
    rows.Number(newest->ancestors[i].timeline.value());
    rows.Number(newest->ancestors[i].end.value());
    rows.EndRow();
  }
}

const RegisteredTask<GatewayAnnouncer> kGatewayAnnouncer;
const RegisteredView kGatewayMembersView("gateway_members", GatewayMemberRows);
const RegisteredView kGatewayTimelinesView("gateway_timelines", GatewayTimelineRows);

}  // namespace
}  // namespace pgquorum::consensus
