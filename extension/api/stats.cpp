// The functions of sql/cluster/stats.sql. They read shared memory, so they answer without a quorum
// and without the consensus worker.
#include "pgcommon/stats_memory.h"

#include "extension/api/cluster.h"
#include "pgcommon/rows.h"
#include "pgcommon/cluster_summary.h"
#include "pgcommon/shmem.h"

namespace pgquorum::api {
namespace {

using shared::MemberStats;
using shared::MemberView;
using shared::NodeView;

struct MemberRow {
  const NodeView& view;
  const MemberView& member;
  const MemberStats& stats;
  bool fresh;  // the worker is alive
};

using PutMemberRows = void (*)(ReturnSetInfo*, const MemberRow&);

// False if the node knows no members.
bool ForEachMember(ReturnSetInfo* rows, PutMemberRows put) {
  const shared::Root& root = Memory();
  const NodeView* view = ReadNode(root);
  if (view == nullptr) {
    return false;
  }
  const bool fresh = WorkerAlive(root);
  for (std::size_t i = 0; i < MembersOf(*view).size(); ++i) {
    const MemberStats stats = fresh ? shmem::ReadMemberStats(*view, i) : MemberStats();
    put(rows, {*view, view->members[i], stats, fresh});
  }
  return view->member_count > 0;
}

// 0 if this node knows of none.
uint64_t LeaderId(bool fresh) {
  const shared::RaftMetricsView* raft = fresh ? ReadRaft(Memory()) : nullptr;
  return raft == nullptr ? 0 : raft->state.leader_id;
}

void AddNumbers(Row& row, std::initializer_list<int64_t> numbers) {
  for (const int64_t number : numbers) {
    row.SignedOrNull(number);
  }
}

void PutNodeStats(ReturnSetInfo* rows, const MemberRow& m) {
  const stats::HealthParts& parts = m.stats.parts;
  const stats::NodeStats& s = m.stats.measured;
  Row row;
  row.Text(m.member.name.view());
  row.Text(shared::NameOf(m.member.role));
  row.Text(shared::NameOf(m.fresh ? m.member.status : shared::MemberStatus::kUnknown));
  row.Bool(m.member.raft_node_id == LeaderId(m.fresh));
  row.Bool(m.member.is_self != 0);
  AddNumbers(
      row, {m.stats.score, parts.cpu, parts.memory, parts.disk, parts.network, parts.replication});
  AddNumbers(row, {s.cpu_permille, s.memory_used_bytes, s.memory_limit_bytes, s.disk_used_bytes,
                   s.disk_total_bytes, s.disk_read_bytes_per_s, s.disk_written_bytes_per_s,
                   s.network_received_bytes_per_s, s.network_sent_bytes_per_s});
  AddNumbers(row, {s.queries_per_min, s.query_p50_us, s.query_p95_us, s.query_p99_us, s.connections,
                   s.max_connections});
  AddNumbers(row, {s.wal_bytes_per_s, s.replay_bytes_per_s, m.stats.staleness_ms,
                   m.stats.apply_delay_ms, m.stats.replay_lag_bytes});
  row.PutInto(rows);
}

void PutLinks(ReturnSetInfo* rows, const MemberRow& m) {
  const std::span<const stats::Link> links = m.stats.measured.links();
  for (const MemberView& peer : MembersOf(m.view)) {
    if (&peer == &m.member) {
      continue;
    }
    Row row;
    row.Text(m.member.name.view());
    row.Text(peer.name.view());
    const auto link =
        std::ranges::find(links, static_cast<int64_t>(peer.raft_node_id), &stats::Link::peer);
    if (link != links.end()) {
      row.Bool(link->connected);
      AddNumbers(row, {link->rtt_us, link->mean_rtt_us, link->max_rtt_us});
    }
    row.PutInto(rows);
  }
}

void PutUsage(ReturnSetInfo* rows, std::string_view node, const stats::MemoryUsage& memory) {
  for (std::size_t i = 0; i < stats::kComponents.size(); ++i) {
    const stats::Usage& usage = memory.components[i];
    const stats::ComponentInfo& info = stats::kComponents[i];
    if (usage.exists()) {
      Row row;
      row.Text(node);
      row.Text(info.name);
      AddNumbers(row, {usage.bytes, usage.limit_bytes, usage.entries, usage.limit_entries});
      row.Bool(info.on_disk);
      row.Bool(info.may_be_full);
      row.Text(info.at_limit);
      row.PutInto(rows);
    }
  }
}

void PutMemberUsage(ReturnSetInfo* rows, const MemberRow& m) {
  PutUsage(rows, m.member.name.view(), m.stats.measured.memory);
}

void PutClusterStatus(ReturnSetInfo* rows, const shared::Root& root) {
  static const NodeView nothing{};
  const NodeView* published = ReadNode(root);
  const NodeView& view = published == nullptr ? nothing : *published;
  const bool fresh = WorkerAlive(root);
  const shared::ClusterSummary summary = Summarize(view, fresh);
  const auto members = MembersOf(view);
  const auto leader = std::ranges::find(members, LeaderId(fresh), &MemberView::raft_node_id);
  Row row;
  row.Text(root.boot.cluster_name.view());
  row.Text(summary.state);
  row.Bool(summary.has_quorum);
  for (const int32_t count :
       {summary.total_nodes, summary.healthy_nodes, summary.failed_nodes, summary.active_recoveries,
        summary.quorum_members, summary.quorum_required}) {
    if (members.empty()) {
      row.Null();
    } else {
      row.Int(count);
    }
  }
  row.Text(leader == members.end() ? "" : leader->name.view());
  row.Text(fresh ? view.primary_name.view() : "");
  if (const shared::RaftMetricsView* raft = ReadRaft(root); raft != nullptr) {
    row.Long(raft->state.leader_changes);
    row.Long(raft->numbers.term);
  }
  row.PutInto(rows);
}

}  // namespace
}  // namespace pgquorum::api

PGQUORUM_FUNCTION(pgquorum_node_stats) {
  namespace api = pgquorum::api;
  api::ForEachMember(api::BeginRows(fcinfo), api::PutNodeStats);
  return 0;
}

PGQUORUM_FUNCTION(pgquorum_network_latency) {
  namespace api = pgquorum::api;
  api::ForEachMember(api::BeginRows(fcinfo), api::PutLinks);
  return 0;
}

PGQUORUM_FUNCTION(pgquorum_memory_usage) {
  namespace api = pgquorum::api;
  ReturnSetInfo* rows = api::BeginRows(fcinfo);
  if (!api::ForEachMember(rows, api::PutMemberUsage)) {
    pgquorum::stats::MemoryUsage memory;
    pgquorum::shmem::ReadFeatureUsage(memory);
    api::PutUsage(rows, api::Memory().boot.node_name.view(), memory);
  }
  return 0;
}

PGQUORUM_FUNCTION(pgquorum_cluster_status) {
  namespace api = pgquorum::api;
  ReturnSetInfo* rows = api::BeginRows(fcinfo);
  if (api::Memory().boot.mode != pgquorum::shared::Mode::kStandalone) {
    api::PutClusterStatus(rows, api::Memory());
  }
  return 0;
}
