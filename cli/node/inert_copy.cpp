#include "cli/node/inert_copy.h"

#include "cli/backup/origin_configuration.h"
#include "cli/common/console.h"
#include "cli/config/config_text.h"
#include "cli/config/configuration.h"

namespace pgquorum::cli {
namespace {

// They would make the copy act as its origin: write to its archive or delete from it, take its
// changes from other sites, and announce itself as its primary.
constexpr std::pair<const char*, const char*> kSwitchedOff[] = {
    {"archive_cleanup_command", ""},
    {"archive_mode", "off"},
    {"recovery_end_command", ""},
    {"pgquorum.on_role_change", ""},
    {"pgquorum.on_start", ""},
    {"pgquorum.on_stop", ""},
    {"pgquorum.replication_databases", ""},
    {"pgquorum.trigger_file", ""},
    {"ha.trigger_file", ""}};

}  // namespace

Status OverrideSetting(const fs::path& data, const std::string& name, const std::string& value) {
  const fs::path file = data / "postgresql.auto.conf";
  const Result<std::string> text = ReadConfigFile(file);
  return text.ok()
             ? WriteFile(file, text.value() + "\n" + name + " = " + QuoteSetting(value) + "\n")
             : text.status();
}

Status SwitchOffOutwardWork(const fs::path& data) {
  const auto configured = OriginParameters(data);
  Status status;
  for (const auto& [name, off] : kSwitchedOff) {
    // An included file that is missing here could set any of them.
    if (status.ok() && (!configured.ok() || (configured.value().contains(name) &&
                                             configured.value().at(name) != off))) {
      Warn(std::string("postgresql.auto.conf sets ") + name + " to " + QuoteSetting(off) +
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
