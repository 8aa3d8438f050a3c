#include "extension/sharding/shard/primary_settings.h"

#include "pgcommon/setting_transfer.h"

#include <algorithm>
#include <array>

namespace pgquorum::sharding {
namespace {

// By these a standby notices that the primary has gone or given up, and speaks to it.
constexpr auto kOfConnection = std::to_array<std::string_view>(
    {"application_name", "client_connection_check_interval", "client_encoding",
     "client_min_messages", "tcp_keepalives_count", "tcp_keepalives_idle",
     "tcp_keepalives_interval", "tcp_user_timeout"});

// Ours change no result of a fragment, and some would keep it from running on a standby.
bool IsCarried(const config_generic& setting) {
  const std::string_view name = setting.name;
  return !name.starts_with("pgquorum.") && !name.starts_with("pgquorum_link.") &&
         std::ranges::find(kOfConnection, name) == kOfConnection.end();
}

// Any role can set a placeholder here, and a library of the standby may reserve it for superusers.
bool IsUnprivileged(const config_generic& setting) {
  return (setting.flags & GUC_CUSTOM_PLACEHOLDER) != 0 &&
         (setting.scontext == PGC_USERSET || setting.scontext == PGC_BACKEND);
}

}  // namespace

void WritePrimarySettings(StringInfo out) {
  pg::AppendSettings(
      out, [](const config_generic& one) { return IsCarried(one) && !IsUnprivileged(one); });
  pg::AppendSettings(
      out, [](const config_generic& one) { return IsCarried(one) && IsUnprivileged(one); });
}

void ApplyPrimarySettings(StringInfo in) {
  pg::ApplySettings(in, PGC_SUSET, GUC_ACTION_SAVE);
  pg::ApplySettings(in, PGC_USERSET, GUC_ACTION_SAVE);
}

}  // namespace pgquorum::sharding
