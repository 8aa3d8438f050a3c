#include "cluster/failover/setting_names.h"

#include <algorithm>
#include <array>
#include <string>

#include "cluster/failover/setting_table.h"
#include "cluster/failover/settings.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

using NameKind = DocumentedName::Kind;

constexpr std::string_view kReplicationPassword = "replication_password";
constexpr std::string_view kNewAddress =
    "Give the address to \"pgquorum node init\" or \"pgquorum cluster join\".";
constexpr std::string_view kNewMembers =
    "Add a node with \"pgquorum cluster join\", remove one with system.remove_member().";
constexpr std::string_view kNewPrimary = "Choose another primary with system.failover().";
constexpr std::string_view kByCertificate =
    "Members connect as pgquorum_replicator, authenticated by their certificates.";
constexpr std::string_view kPkiFiles =
    "A node uses pki/node.crt, pki/node.key and pki/ca.crt in pgquorum.state_directory.";

constexpr auto kClusterNames = std::to_array<DocumentedName>({
    {"batch_size", NameKind::kParameter, "pgquorum.replication_batch_changes"},
    {"batch_timeout", NameKind::kParameter, "pgquorum.replication_batch_timeout"},
    {"default_consistency", NameKind::kParameter, "pgquorum.read_level"},
    {"distributed_query", NameKind::kParameter, "pgquorum.distributed_query"},
    {"distributed_query_threshold", NameKind::kParameter, "pgquorum.distributed_query_threshold"},
    {"enable_encryption", NameKind::kParameter, "pgquorum.tls"},
    {"enable_tls", NameKind::kParameter, "pgquorum.tls"},
    {"parallel_workers", NameKind::kParameter, "max_parallel_workers_per_gather"},
    {"read_from_leader", NameKind::kParameter, "pgquorum.read_from_leader"},
    {"read_your_writes", NameKind::kParameter, "pgquorum.read_your_writes"},
    {"trigger_file", NameKind::kParameter, "pgquorum.trigger_file"},
    {"wal_sender_buffer_size", NameKind::kParameter, "pgquorum.wal_sender_buffer_size"},
    {"wal_stream_compression", NameKind::kParameter, "pgquorum.wal_stream_compression"},

    {"lag_monitoring", NameKind::kAlwaysOn, "system.regions shows the lag of every region."},
    {"enable_batching", NameKind::kAlwaysOn, "Raft sends the entries that wait in one message."},
    {"heartbeat_enabled", NameKind::kAlwaysOn, "Failure detection needs the heartbeats."},
    {"log_all_failovers", NameKind::kAlwaysOn, "system.failover_history records every failover."},
    {"log_topology_changes", NameKind::kAlwaysOn, "The audit log records every change."},
    {"raft_enabled", NameKind::kAlwaysOn, "Every member takes part in Raft."},
    {"require_client_cert", NameKind::kAlwaysOn, "TLS between members is always mutual."},
    {"wal_receiver_enabled", NameKind::kAlwaysOn, "Every standby streams WAL."},
    {"wal_sender_enabled", NameKind::kAlwaysOn, "Every primary streams WAL."},

    {"node_address", NameKind::kShown, kNewAddress},
    {"node_id", NameKind::kShown, "A node keeps the name that it joined with (--node-id)."},
    {"peers", NameKind::kShown, kNewMembers},
    {"primary_host", NameKind::kShown, kNewPrimary},
    {"primary_port", NameKind::kShown, kNewPrimary},
    {"raft_address", NameKind::kShown, kNewAddress},
    {"raft_port", NameKind::kShown, kNewAddress},
    {"replication_user", NameKind::kShown, kByCertificate},
    {"standby_nodes", NameKind::kShown, kNewMembers},

    {"ca_cert_path", NameKind::kElsewhere, kPkiFiles},
    {"conflict_resolution", NameKind::kElsewhere,
     "Give conflict_strategy to system.create_replication_group() or "
     "system.add_replicated_table()."},
    {"encryption_algorithm", NameKind::kElsewhere,
     "OpenSSL's configuration chooses that of TLS (deploy/openssl), and --encryption-algorithm "
     "that of a backup file."},
    {kReplicationPassword, NameKind::kElsewhere, kByCertificate},
    {"tls_cert_path", NameKind::kElsewhere, kPkiFiles},
    {"tls_key_path", NameKind::kElsewhere, kPkiFiles},
    {"virtual_ip", NameKind::kElsewhere, "Let keepalived hold the address, by the check /primary."},
    {"wal_directory", NameKind::kElsewhere,
     "Give --waldir to \"pgquorum node init\" or \"pgquorum cluster join\"."},
});

constexpr auto kFusionNames = std::to_array<DocumentedName>({
    {"affinity_enabled", NameKind::kParameter, "pgquorum.fusion_affinity"},
    {"auto_load_balance", NameKind::kParameter, "pgquorum.fusion_balancing"},
    {"auto_remaster", NameKind::kParameter, "pgquorum.fusion_auto_remaster"},
    {"block_transfer_timeout", NameKind::kParameter, "pgquorum.fusion_transfer_timeout"},
    {"checkpoint_interval", NameKind::kParameter, "pgquorum.fusion_checkpoint_timeout"},
    {"cpu_cores", NameKind::kParameter, "pgquorum.fusion_capacity"},
    {"enable_adaptive_dop", NameKind::kParameter, "pgquorum.adaptive_dop"},
    {"heartbeat_timeout", NameKind::kParameter, "pgquorum.fusion_heartbeat_timeout"},
    {"load_balance_interval", NameKind::kParameter, "pgquorum.fusion_remaster_interval"},
    {"master_nodes", NameKind::kParameter, "pgquorum.fusion_master_nodes"},
    {"max_block_transfers_per_sec", NameKind::kParameter, "pgquorum.fusion_max_transfer_rate"},
    {"network_bandwidth_mbps", NameKind::kParameter, "pgquorum.fusion_bandwidth"},
    {"parallel_recovery_threads", NameKind::kParameter, "pgquorum.fusion_recovery_parallelism"},
    {"proactive_balancing", NameKind::kParameter, "pgquorum.fusion_balancing"},
    {"protocol", NameKind::kParameter, "pgquorum.fusion_protocol"},
    {"recovery_timeout", NameKind::kParameter, "pgquorum.fusion_recovery_timeout"},
    {"remaster_threshold", NameKind::kParameter, "pgquorum.fusion_remaster_threshold"},
    {"shared_storage_path", NameKind::kParameter, "pgquorum.fusion_storage"},
    {"transfer_timeout", NameKind::kParameter, "pgquorum.fusion_transfer_timeout"},
    {"virtual_nodes", NameKind::kParameter, "pgquorum.fusion_virtual_nodes"},
    {"ocr_location", NameKind::kParameter, "pgquorum.ocr_location"},
    {"voting_disk_location", NameKind::kParameter, "pgquorum.voting_disk_location"},
    {"affinity_decay", NameKind::kParameter, "pgquorum.fusion_affinity_decay", 100},
    {"cache_size_mb", NameKind::kParameter, "pgquorum.fusion_cache", 1024},
    {"global_cache_size", NameKind::kParameter, "pgquorum.fusion_cache", 1.0 / 1024},
    {"load_imbalance_threshold", NameKind::kParameter, "pgquorum.fusion_imbalance_threshold", 100},
    {"max_message_size", NameKind::kParameter, "pgquorum.fusion_max_message_size", 1.0 / 1024},

    {"consistent_hashing", NameKind::kAlwaysOn, "A hash ring places the masters of pages."},
    {"tcp_nodelay", NameKind::kAlwaysOn, "No connection between members delays small packets."},
    {"enable_automatic_recovery", NameKind::kAlwaysOn, "The other instances recover a dead one."},

    {"node_count", NameKind::kShown, kNewMembers},
    {"rac.cluster_name", NameKind::kShown,
     "A cluster keeps the name that it was made with (--cluster)."},

    {"rdma_enabled", NameKind::kPlanned, "an RDMA transport", 1, "off"},
});

constexpr std::string_view kNewRepository = "Call system.configure_backup().";
constexpr std::string_view kNewSite =
    "Use system.add_region(), or \"pgquorum dr init\" for a standby cluster.";
constexpr std::string_view kNewPrimarySite = "Use \"pgquorum dr switchover\".";

constexpr auto kRecoveryNames = std::to_array<DocumentedName>({
    {"backup_dir", NameKind::kShown, kNewRepository, 1, nullptr, true},
    {"encryption_enabled", NameKind::kShown, kNewRepository, 1, nullptr, true},
    {"key_derivation", NameKind::kShown, "Keys are always derived with Argon2id.", 1, "argon2"},

    {"dr_endpoint", NameKind::kShown, kNewSite},
    {"dr_region", NameKind::kShown, kNewSite},
    {"geo_replication.mode", NameKind::kShown, kNewPrimarySite},
    {"local_dc", NameKind::kShown, kNewSite},
    {"primary_address", NameKind::kShown, kNewPrimarySite},
    {"primary_endpoint", NameKind::kShown, kNewPrimarySite},
    {"primary_region", NameKind::kShown, kNewPrimarySite},
    {"standby_address", NameKind::kShown, kNewSite},
    {"standby_name", NameKind::kShown, kNewSite},
});

constexpr auto kDocumentedNames = [] {
  std::array<DocumentedName, kClusterNames.size() + kFusionNames.size() + kRecoveryNames.size()>
      all{};
  auto* end = std::ranges::copy(kClusterNames, all.begin()).out;
  std::ranges::copy(kRecoveryNames, std::ranges::copy(kFusionNames, end).out);
  return all;
}();

// The offset behind the first `word` at or after `from`, in any letter case; else the text's size.
std::size_t EndOfWord(std::string_view text, std::size_t from, std::string_view word) {
  const auto same = [](char given, char lower) {
    return given == lower || (given >= 'A' && given <= 'Z' && given - 'A' + 'a' == lower);
  };
  const auto* found = std::search(text.begin() + from, text.end(), word.begin(), word.end(), same);
  return std::min(text.size(), static_cast<std::size_t>(found - text.begin()) + word.size());
}

}  // namespace

std::span<const DocumentedName> DocumentedNames() {
  return kDocumentedNames;
}

const DocumentedName* FindDocumentedName(std::string_view name) {
  const auto* found = std::ranges::find(kDocumentedNames, name, &DocumentedName::name);
  return found == kDocumentedNames.end() ? nullptr : found;
}

Status CheckDocumentedName(const DocumentedName& name, bool unchanged) {
  if (unchanged && (name.kind == NameKind::kAlwaysOn || name.in_force != nullptr)) {
    return Status::Ok();
  }
  const std::string parameter = "parameter \"" + std::string(name.name) + "\"";
  const std::string text(name.text);
  if (name.kind == NameKind::kPlanned) {
    return Status::Error("0A000", parameter + " is not supported yet")
        .WithDetail("It needs " + text + ", which this version of pgquorum does not have.");
  }
  if (name.kind != NameKind::kAlwaysOn) {
    return Status::Error("55P02", parameter + " cannot be changed").WithHint(text);
  }
  return Status::Error("55P02", parameter + " is always on").WithDetail(text);
}

std::size_t LoggableLength(std::string_view text) {
  const std::size_t statement = EndOfWord(text, 0, "alter");
  std::size_t length = EndOfWord(text, statement, kReplicationPassword);
  const auto stop_at = [&](std::string_view name) {
    length = std::min(length, EndOfWord(text, statement, name.substr(kSettingPrefix.size())));
  };
  for (const SettingInfo* setting : Settings::All()) {
    if (setting->secret) {
      stop_at(setting->name);
      std::ranges::for_each(setting->aliases, stop_at);
    }
  }
  return length;
}

}  // namespace pgquorum::failover
