#include "cli/node/inert_copy.h"

#include <algorithm>
#include <array>
#include <cstdlib>
#include <map>
#include <optional>

#include "cli/backup/origin_configuration.h"
#include "cli/common/console.h"
#include "cli/config/config_text.h"
#include "cli/config/configuration.h"
#include "cluster/failover/setting_names.h"

namespace pgquorum::cli {
namespace {

// They would make the copy act as its origin: write to its archive or delete from it, take its
// changes from other sites, serve its clients, and announce itself as its primary.
constexpr std::pair<std::string_view, const char*> kSwitchedOff[] = {
    {"archive_cleanup_command", ""},
    {"archive_mode", "off"},
    {"listen_addresses", "localhost"},
    {"recovery_end_command", ""},
    {"pgquorum.fusion_address", ""},
    {"pgquorum.fusion_port", "0"},
    {"pgquorum.http_port", "0"},
    {"pgquorum.on_role_change", ""},
    {"pgquorum.on_start", ""},
    {"pgquorum.on_stop", ""},
    {"pgquorum.replication_databases", ""},
    {"pgquorum.router_port", "0"},
    {"pgquorum.router_read_port", "0"},
    {"pgquorum.trigger_file", ""},
    {"ha.trigger_file", ""}};

// Of pgquorum's parameters that take a word or a text, only these stay. The storage and the state
// directory refuse a copy by themselves, and without a port there is no HTTP listener.
constexpr std::string_view kHarmlessTexts[] = {"backup_scratch_directory",
                                               "fusion_leader_snapshot",
                                               "fusion_master_nodes",
                                               "fusion_protocol",
                                               "fusion_storage",
                                               "http_listen_address",
                                               "http_ssl_ca_file",
                                               "http_ssl_cert_file",
                                               "http_ssl_key_file",
                                               "ocr_location",
                                               "read_level",
                                               "read_token",
                                               "read_write_split",
                                               "read_your_writes",
                                               "replication_compression",
                                               "replication_search_path",
                                               "router_pin_functions",
                                               "state_directory",
                                               "voting_disk_location",
                                               "wal_stream_compression",
                                               "workload",
                                               "write_sites"};

// A number with an optional unit, or a Boolean, as PostgreSQL spells them.
bool IsQuantity(const std::string& value) {
  const std::string text = Lower(value);
  char* unit = nullptr;
  (void)std::strtod(text.c_str(), &unit);
  if (unit != text.c_str()) {
    return std::string_view(unit).find_first_not_of(" bdghikmnstu") == std::string_view::npos;
  }
  return std::ranges::any_of(std::array{"true", "false", "yes", "no", "on", "off"},
                             [&](std::string_view word) { return word.starts_with(text); });
}

// Nothing if the copy may keep the origin's value.
std::optional<std::string> InertValue(const std::string& name, const std::string& value) {
  if (name == "listen_addresses" && HasOnlyLoopback(value)) {
    return std::nullopt;
  }
  for (const auto& [listed, off] : kSwitchedOff) {
    if (name == listed) {
      return off;
    }
  }
  const failover::SettingName* own =
      name.starts_with(failover::kSettingPrefix)
          ? failover::FindSettingName(name.substr(failover::kSettingPrefix.size()))
          : nullptr;
  if (own == nullptr || !own->names_parameter) {
    return std::nullopt;
  }
  if (name.ends_with("_port")) {
    return "0";
  }
  const bool harmless = IsQuantity(value) || std::ranges::count(kHarmlessTexts, own->name) != 0;
  return harmless ? std::nullopt : std::optional<std::string>("");
}

std::map<std::string, std::string> InertSettings(const fs::path& data) {
  const auto configured = OriginParameters(data);
  if (!configured.ok()) {
    // An included file that is missing here could set any of them.
    return {std::begin(kSwitchedOff), std::end(kSwitchedOff)};
  }
  std::map<std::string, std::string> settings;
  for (const auto& [name, value] : configured.value()) {
    if (const std::optional<std::string> off = InertValue(name, value); off && *off != value) {
      settings[name] = *off;
    }
  }
  return settings;
}

}  // namespace

Status OverrideSetting(const fs::path& data, const std::string& name, const std::string& value) {
  const fs::path file = data / "postgresql.auto.conf";
  const Result<std::string> text = ReadConfigFile(file);
  return text.ok()
             ? WriteFile(file, text.value() + "\n" + name + " = " + QuoteSetting(value) + "\n")
             : text.status();
}

Status SwitchOffOutwardWork(const fs::path& data) {
  Status status;
  for (const auto& [name, off] : InertSettings(data)) {
    if (status.ok()) {
      Warn("postgresql.auto.conf sets " + name + " to " + QuoteSetting(off) +
           ", so that this copy does not disturb its origin");
      status = OverrideSetting(data, name, off);
    }
  }
  return status;
}

Status MakeInertBeforeRecovery(const fs::path& data) {
  Status status = SwitchOffOutwardWork(data);
  if (status.ok()) {
    Warn(
        "postgresql.auto.conf sets max_logical_replication_workers to 0, so that no subscription "
        "takes its origin's changes; disable those before you reset it");
    status = OverrideSetting(data, "max_logical_replication_workers", "0");
  }
  return status;
}

}  // namespace pgquorum::cli
