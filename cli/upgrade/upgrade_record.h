// What a rollback needs to know of a major upgrade.
#pragma once

#include <string>
#include <string_view>

#include "base/status.h"

namespace pgquorum::cli {

// In the old state directory, from before the first change: also a killed upgrade can be undone.
struct UpgradeRecord {
  static constexpr char kFile[] = "upgraded";

  std::string old_bindir;
  std::string new_bindir;
  std::string new_data;
  bool primary = false;
  bool paused_failover = false;
  bool shares_files = false;  // --link, and the new server may have written to them

  std::string Format() const;
  static Result<UpgradeRecord> Parse(std::string_view text);
};

}  // namespace pgquorum::cli
