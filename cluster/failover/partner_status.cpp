#include "cluster/failover/partner_status.h"

#include <algorithm>

#include "base/crc32c.h"
#include "cluster/failover/codec.h"
#include "cluster/failover/key_records.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

constexpr uint8_t kPartnerVersion = 1;
constexpr std::size_t kMaxReportBytes = 1 << 20;

auto FieldsOf(codec::Is<PartnerRequest> auto& v) {
  return std::tie(v.key, v.signature, v.known, v.secret, v.cluster);
}

auto FieldsOf(codec::Is<PartnerStatus> auto& v) {
  return std::tie(v.cluster, v.system_identifier, v.pair, v.leader_term, v.primary, v.primary_boot,
                  v.obstacle, v.has_repository, v.archive_progress);
}

ByteWriter WriteFields(const auto& message) {
  ByteWriter out;
  out.U8(kPartnerVersion);
  std::apply([&](const auto&... field) { (codec::Write(out, field), ...); }, FieldsOf(message));
  return out;
}

Status ReadFields(ByteReader& in, auto& message) {
  if (in.U8() != kPartnerVersion && in.ok()) {
    return Status::Error("0A000", "the other cluster's message has an unknown version");
  }
  std::apply([&](auto&... field) { (codec::Read(in, field), ...); }, FieldsOf(message));
  return in.ok() ? Status::Ok()
                 : Status::Error("22P03", "the other cluster's message is malformed");
}

}  // namespace

std::string Encode(const PartnerRequest& request) {
  return WriteFields(request).Take();
}

std::string Encode(const PartnerStatus& status) {
  ByteWriter out = WriteFields(status);
  out.Bytes(Encode(status.report));
  return std::move(out).Take();
}

Result<PartnerRequest> DecodePartnerRequest(std::string_view bytes) {
  ByteReader in(bytes);
  PartnerRequest request;
  const Status read = ReadFields(in, request);
  return read.ok() ? Result<PartnerRequest>(std::move(request)) : read;
}

Result<PartnerStatus> DecodePartnerStatus(std::string_view bytes) {
  ByteReader in(bytes);
  PartnerStatus status;
  const Status read = ReadFields(in, status);
  Result<NodeReport> report = read.ok() ? DecodeNodeReport(in.Bytes(kMaxReportBytes)) : read;
  if (!report.ok()) {
    return report.status();
  }
  status.report = std::move(report).value();
  return status;
}

std::string PartnerChallenge(uint64_t answering_cluster) {
  return "pgquorum partner of " + std::to_string(answering_cluster);
}

uint32_t Digest(const Partner& partner) {
  ByteWriter out;
  codec::Write(out, partner);
  return Crc32c(out.data());
}

Partner DescribeCluster(const ClusterState& cluster, std::string authority) {
  Partner described{cluster.cluster_id(), cluster.name(), std::move(authority), {}};
  for (const auto& [id, member] : cluster.members()) {
    const MemberInfo& info = member.info;
    described.nodes[MirrorId(id)] = {
        info.name,
        {info.listen_host, info.listen_port, info.raft_host, info.raft_port},
        member.data(),
        RecordedKeys(cluster, id)};
  }
  return described;
}

PartnerStatus StatusForPartner(const ClusterState& cluster, NodeReport own, uint64_t leader_term) {
  PartnerStatus status;
  status.system_identifier = cluster.system_identifier();
  status.pair = cluster.pair();
  status.leader_term = leader_term;
  if (cluster.IsPrimaryCluster() && !cluster.recruiting() && cluster.appointment().settled) {
    status.primary = MirrorId(cluster.appointment().node);
    status.primary_boot = cluster.appointment().boot;
  }
  own.node = MirrorId(own.node);
  own.upstream = MirrorId(own.upstream);
  own.parameters.states.clear();
  own.recovery_point = {};
  status.report = std::move(own);
  return status;
}

void Accept(PeerViews& peers, PartnerStatus status, TimeNs now) {
  PeerView& view = peers[status.report.node];
  view.report = status.report;
  view.received_at = now;
  view.connected = true;
  view.partner = std::make_shared<const PartnerStatus>(std::move(status));
}

const PartnerStatus* PartnerLeader(const PeerViews& peers, TimeNs now, TimeNs max_age) {
  const PeerView* newest = nullptr;
  for (const auto& [id, view] : peers) {
    // A forced quorum may go on in a lower term than that of a leader that it has lost.
    if (view.partner && view.Age(now) <= kPairMemory &&
        view.partner->leader_term > (newest != nullptr ? newest->partner->leader_term : 0)) {
      newest = &view;
    }
  }
  return newest != nullptr && newest->Age(now) <= max_age + newest->grace ? newest->partner.get()
                                                                          : nullptr;
}

const NodeReport* RecentReport(const PeerViews& peers, NodeId node, TimeNs now) {
  const auto found = peers.find(node);
  const bool answers = found != peers.end() && found->second.connected &&
                       found->second.Age(now) <= kPartnerTimeout + found->second.grace;
  return answers ? &*found->second.report : nullptr;
}

TimeNs PartnerSilence(const PeerViews& peers, TimeNs now) {
  TimeNs silence = kNever;
  for (const auto& [id, view] : peers) {
    silence = view.partner ? std::min(silence, view.Age(now)) : silence;
  }
  return silence;
}

std::string PartnerAlias(NodeId node, const std::string& name) {
  return IdText(MirrorId(node)) + "_" + name;
}

}  // namespace pgquorum::failover
