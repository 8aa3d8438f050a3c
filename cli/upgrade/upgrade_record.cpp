#include "cli/upgrade/upgrade_record.h"

#include "cluster/identity/text_record.h"

namespace pgquorum::cli {

std::string UpgradeRecord::Format() const {
  identity::TextRecord record("upgrade", 1);
  record.Set("old_bindir", old_bindir);
  record.Set("new_bindir", new_bindir);
  record.Set("new_data", new_data);
  record.SetNumber("primary", primary ? 1 : 0);
  record.SetNumber("paused_failover", paused_failover ? 1 : 0);
  record.SetNumber("shares_files", shares_files ? 1 : 0);
  return record.Format();
}

Result<UpgradeRecord> UpgradeRecord::Parse(std::string_view text) {
  const Result<identity::TextRecord> record = identity::TextRecord::Parse(text, "upgrade", 1);
  if (!record.ok()) {
    return record.status();
  }
  Status status;
  const auto field = [&](const char* key) {
    const Result<std::string> value = record.value().Get(key);
    status = status.ok() ? value.status() : status;
    return value.ok() ? value.value() : "";
  };
  const UpgradeRecord parsed{field("old_bindir"),
                             field("new_bindir"),
                             field("new_data"),
                             field("primary") == "1",
                             field("paused_failover") == "1",
                             field("shares_files") == "1"};
  return status.ok() ? Result<UpgradeRecord>(parsed) : status;
}

}  // namespace pgquorum::cli
