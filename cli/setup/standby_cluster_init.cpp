// pgquorum dr init: makes this machine the first node of another cluster's standby cluster.
#include "base/storage/checked_file.h"
#include "cli/setup/cluster_join.h"
#include "cli/common/console.h"
#include "cli/setup/join_source.h"
#include "cli/setup/setup_checks.h"
#include "cli/setup/setup_directories.h"
#include "cluster/failover/partner_status.h"
#include "cluster/identity/member_keys.h"
#include "transport/client.h"
#include "transport/pki.h"
#include "transport/public_key.h"

namespace pgquorum::cli {
namespace {

constexpr int kPairingTimeoutMs = 15'000;

// Creates the new cluster's CA, and describes the cluster to the primary one.
Result<failover::Partner> CreateAuthority(const SetupPlan& plan) {
  const identity::NodeIdentity& me = plan.node;
  const std::string pki = plan.state / identity::kPkiDirectory;
  const Status created = transport::CreateClusterPki(pki, me.cluster_name, me.cluster_id,
                                                     me.node_name, me.listen.host);
  const auto files = created.ok() ? transport::LoadIdentity(pki, me.node_name) : created;
  const auto key = files.ok() ? transport::PublicKeyOf(files.value().certificate) : files.status();
  if (!key.ok()) {
    return key.status();
  }
  failover::Partner cluster{me.cluster_id, me.cluster_name, files.value().ca_certificate, {}};
  cluster.nodes[MirrorId(failover::NodeId(me.raft_node_id))] = {
      me.node_name,
      {me.listen.host, me.listen.port, me.raft.host, me.raft.port},
      true,
      {key.value()}};
  return cluster;
}

Status CopyPrimary(SetupPlan& plan, const failover::PartnerStatus& source, UndoLog& undo) {
  if (!source.cluster || !source.cluster->nodes.contains(source.primary) ||
      !identity::IsNodeName(source.cluster->nodes.at(source.primary).name)) {
    return WrongState("the cluster has no primary to copy the data from");
  }
  const failover::PartnerNode& node = source.cluster->nodes.at(source.primary);
  const identity::Peer primary{0,
                               PartnerAlias(source.primary, node.name),
                               {node.addresses.listen_host, node.addresses.listen_port},
                               {}};
  plan.node.system_identifier = source.system_identifier;
  plan.node.founds_standby_cluster = true;
  Status status = identity::WriteFileDurably(plan.state / identity::kPairingFile,
                                             identity::WithChecksum(Encode(source)));
  if (status.ok()) {
    const std::string pki = plan.state / identity::kPkiDirectory;
    status = transport::WriteTrustAnchors(identity::TrustAnchorPath(pki, primary.name), node.keys);
  }
  status = status.ok() ? AwaitLogin(plan, primary) : status;
  status = status.ok() ? SetUpCopy(plan, primary, undo) : status;
  return status.ok() ? MakeMember(plan, undo) : status;
}

Status Pair(SetupPlan& plan, const identity::Endpoint& contact, const transport::JoinToken& token,
            UndoLog& undo) {
  const Status created = CreateDirectories(plan, undo);
  const Result<failover::Partner> own = created.ok() ? CreateAuthority(plan) : created;
  if (!own.ok()) {
    return own.status();
  }
  Say("asking " + contact.Format() + " to pair with cluster " + plan.node.cluster_name);
  const Result<std::string> answer =
      transport::PartnerClient(contact.host, contact.port, token)
          .Ask(Encode(failover::PartnerRequest{"", "", 0, token.secret, own.value()}),
               kPairingTimeoutMs);
  const auto source = answer.ok() ? failover::DecodePartnerStatus(answer.value()) : answer.status();
  if (!source.ok()) {
    return source.status();
  }
  const Status copied = CopyPrimary(plan, source.value(), undo);
  return copied.ok()
             ? copied
             : Status(copied).WithHint(
                   (copied.hint().empty() ? "" : copied.hint() + " ") +
                   "Try again with a new token, or run pgquorum dr detach on the primary cluster.");
}

}  // namespace

Status StandbyClusterInit(const StandbyClusterOptions& options) {
  const Result<std::string> token = ReadToken(options.token);
  const auto contact = token.ok() ? ParseClusterAddress(options.cluster_address) : token.status();
  Result<SetupPlan> planned =
      contact.ok() ? PlanFirstNode(options, options.cluster) : contact.status();
  if (!planned.ok()) {
    return planned.status();
  }
  SetupPlan& plan = planned.value();
  if (plan.adopting) {
    return WrongState("data directory " + plan.data.string() + " is not empty")
        .WithHint(
            "A standby cluster begins with a copy of the primary. Move the directory away first.");
  }
  Status status = CheckMachine(plan);
  if (status.ok()) {
    UndoLog undo;
    status = undo.Finish(
        Pair(plan, contact.value(), transport::JoinToken::Parse(token.value()).value(), undo));
  }
  if (status.ok()) {
    Say("node " + options.node_id + " is the first of standby cluster " + options.cluster +
        "; start it with: pgquorum node start --data " + plan.data.string());
  }
  return status;
}

}  // namespace pgquorum::cli
