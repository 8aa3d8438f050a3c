#include "cluster/policy/parameter_policy.h"

#include <algorithm>
#include <span>
#include <string>

#include "cluster/policy/standby_limits.h"

#include "base/pure.h"

namespace pgquorum::parameters {
namespace {

// In these lists a trailing * matches any rest.
constexpr std::string_view kOfOneNode[] = {"bonjour*",
                                           "config_file",
                                           "data_directory",
                                           "dynamic_library_path",
                                           "external_pid_file",
                                           "hba_file",
                                           "ident_file",
                                           "krb_server_keyfile",
                                           "listen_addresses",
                                           "local_preload_libraries",
                                           "log_directory",
                                           "port",
                                           "session_preload_libraries",
                                           "shared_preload_libraries",
                                           "ssl_ca_file",
                                           "ssl_cert_file",
                                           "ssl_crl_*",
                                           "ssl_dh_params_file",
                                           "ssl_key_file",
                                           "ssl_passphrase_*",
                                           "unix_socket_*"};

constexpr std::string_view kManaged[] = {"db_user_namespace",
                                         "default_transaction_read_only",
                                         "fsync",
                                         "full_page_writes",
                                         "hot_standby",
                                         "idle_replication_slot_timeout",
                                         "primary_conninfo",
                                         "primary_slot_name",
                                         "promote_trigger_file",
                                         "recovery_end_command",
                                         "recovery_min_apply_delay",
                                         "recovery_target*",
                                         "restart_after_crash",
                                         "restore_command",
                                         "ssl",
                                         "sync_replication_slots",
                                         "synchronized_standby_slots",
                                         "synchronous_standby_names",
                                         "wal_consistency_checking",
                                         "wal_log_hints",
                                         "wal_receiver_status_interval",
                                         "wal_retrieve_retry_interval"};

constexpr std::string_view kTuningCategories[] = {"Autovacuum*",   "Lock Management*",
                                                  "Query Tuning*", "Resource Usage*",
                                                  "Vacuuming*",    "Write-Ahead Log / Checkpoints"};

constexpr std::string_view kTuningParameters[] = {"hot_standby_feedback",
                                                  "idle_in_transaction_session_timeout",
                                                  "idle_session_timeout",
                                                  "lock_timeout",
                                                  "log_autovacuum_min_duration",
                                                  "log_checkpoints",
                                                  "log_lock_waits",
                                                  "log_temp_files",
                                                  "max_connections",
                                                  "max_slot_wal_keep_size",
                                                  "max_standby_*",
                                                  "max_wal_senders",
                                                  "pgquorum.wal_stream_compression",
                                                  "statement_timeout",
                                                  "transaction_timeout",
                                                  "track_io_timing",
                                                  "wal_buffers",
                                                  "wal_compression",
                                                  "wal_keep_size"};

bool IsListed(std::string_view name, std::span<const std::string_view> patterns) {
  return std::any_of(patterns.begin(), patterns.end(), [name](std::string_view pattern) {
    return pattern.ends_with('*') ? name.starts_with(pattern.substr(0, pattern.size() - 1))
                                  : name == pattern;
  });
}

// What SET takes beyond this, such as "$" or a third part, is a syntax error in a file.
bool IsFileIdentifier(std::string_view word) {
  constexpr std::size_t kMaxBytes = 63;
  const auto is_letter = [](char c) { return (c >= 'a' && c <= 'z') || c == '_'; };
  return !word.empty() && word.size() <= kMaxBytes && is_letter(word[0]) &&
         std::ranges::all_of(word, [&](char c) { return is_letter(c) || (c >= '0' && c <= '9'); });
}

std::string Named(std::string_view name) {
  return "parameter \"" + std::string(name) + "\"";
}

int64_t Minimum(std::string_view name, int64_t wal_segment_mb) {
  constexpr int64_t kMinReplicationSlots = 20;  // one for each member, and pgquorum's own
  for (const Limit& limit : kLimits) {
    if (name == limit.name) {
      return limit.minimum;
    }
  }
  if (name == "min_wal_size" || name == "max_wal_size") {
    return 2 * wal_segment_mb;
  }
  return name == "max_replication_slots" ? kMinReplicationSlots : INT64_MIN;
}

}  // namespace

bool IsStreamTimeoutTooShort(std::string_view name, int64_t milliseconds) {
  constexpr int64_t kShortestMs = 1000;
  return (name == "wal_sender_timeout" || name == "wal_receiver_timeout") && milliseconds > 0 &&
         milliseconds < kShortestMs;
}

Status CheckClusterWide(std::string_view name) {
  if (name.starts_with("pgquorum.")) {
    return Status::Error("55000", Named(name) + " is a setting of pgquorum")
        .WithHint("Change it with ALTER SYSTEM.");
  }
  if (IsListed(name, kOfOneNode)) {
    return Status::Error("55000", Named(name) + " cannot be set for the whole cluster")
        .WithDetail("It names an address or files of one node.")
        .WithHint("Change it on each node, with ALTER SYSTEM or in postgresql.conf.");
  }
  if (IsListed(name, kManaged)) {
    return Status::Error("55000", Named(name) + " cannot be set for the whole cluster")
        .WithDetail("Replication and failover depend on its value.");
  }
  return Status::Ok();
}

Status CheckCustomName(std::string_view name) {
  const std::size_t dot = name.find('.');
  if (dot != std::string_view::npos && IsFileIdentifier(name.substr(0, dot)) &&
      IsFileIdentifier(name.substr(dot + 1))) {
    return Status::Ok();
  }
  return Status::Error("42602", "invalid name for a custom " + Named(name))
      .WithHint(
          "Use two words with a dot between them, each of up to 63 ASCII letters, digits and "
          "underscores, and with no digit first.");
}

Status CheckText(std::string_view value) {
  if (value.size() > kMaxValueBytes || value.find_first_of("\r\n") != std::string_view::npos) {
    return Status::Error("22023", "the value must be one line of at most " +
                                      std::to_string(kMaxValueBytes) + " bytes");
  }
  return Status::Ok();
}

Status CheckNumber(std::string_view name, int64_t number, int64_t wal_segment_mb) {
  if (const int64_t minimum = Minimum(name, wal_segment_mb); number < minimum) {
    return Status::Error(
        "22023", Named(name) + " must be at least " + std::to_string(minimum) + " in a cluster");
  }
  if (IsStreamTimeoutTooShort(name, number)) {
    return Status::Error("22023", Named(name) + " must be 0 or at least 1s in a cluster")
        .WithDetail("Every standby would lose its connection again and again.")
        .WithHint("A value without a unit is in milliseconds.");
  }
  // The server does not start unless it is below max_connections, which may be changed later.
  const int64_t fewest_connections = Minimum("max_connections", wal_segment_mb);
  if (name.ends_with("reserved_connections") && number >= fewest_connections) {
    return Status::Error("22023", Named(name) + " must be less than " +
                                      std::to_string(fewest_connections) +
                                      " when set for the whole cluster")
        .WithHint("Set a higher value on each node with ALTER SYSTEM.");
  }
  return Status::Ok();
}

bool IsTuningParameter(std::string_view name, std::string_view category, bool is_string) {
  return !is_string && (IsListed(category, kTuningCategories) || IsListed(name, kTuningParameters));
}

}  // namespace pgquorum::parameters
