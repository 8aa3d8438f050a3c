#include "multimaster/conflict/policy.h"

#include <algorithm>

#include "multimaster/errors.h"

#include "base/pure.h"

namespace pgquorum::replication {

std::string_view NameOf(Strategy strategy) {
  return kStrategyNames[static_cast<std::size_t>(strategy)];
}

std::optional<Strategy> StrategyNamed(std::string_view name) {
  auto found = std::find(kStrategyNames.begin(), kStrategyNames.end(), name);
  if (found == kStrategyNames.end()) {
    return std::nullopt;
  }
  return static_cast<Strategy>(found - kStrategyNames.begin());
}

Strategy EffectiveStrategy(Strategy group, std::optional<Strategy> table) {
  return table.value_or(group);
}

Strategy Strategies::Of(ConflictKind kind) const {
  switch (kind) {
    case ConflictKind::kInsertInsert:
      return inserts_by.value_or(strategy);
    case ConflictKind::kUpdateDeleted:
    case ConflictKind::kDeleteUpdated:
    case ConflictKind::kTruncated:
      return deletions_by.value_or(strategy);
    case ConflictKind::kNone:
    case ConflictKind::kUpdateUpdate:
      break;
  }
  return strategy;
}

Status TablePolicy::Validate() const {
  auto refuse = [](std::string message, std::string hint) {
    return Status::Error(kErrInvalidValue, std::move(message)).WithHint(std::move(hint));
  };
  bool asks_primary = strategy == Strategy::kPrimary || inserts_by == Strategy::kPrimary ||
                      deletions_by == Strategy::kPrimary;
  if (asks_primary && !primary) {
    return refuse("strategy primary needs a site", "Name the site whose writes win.");
  }
  if (strategy == Strategy::kCustom && !custom) {
    return refuse("strategy custom needs a function",
                  "Name a function that is marked immutable; every site calls it.");
  }
  if (column_level && (strategy == Strategy::kCustom || strategy == Strategy::kMultiValue)) {
    return refuse("strategy " + std::string(NameOf(strategy)) + " decides about whole rows",
                  "Use it without column-level merging.");
  }
  bool decides = !IsByStamp(strategy) && strategy != Strategy::kMultiValue;
  if (deletions != DeletionRule::kByStrategy && !decides) {
    return refuse("strategy " + std::string(NameOf(strategy)) + " has no rule for deletions",
                  "Use vector_clock, primary, first_write_wins or custom.");
  }
  for (const std::optional<Strategy>& other : {inserts_by, deletions_by}) {
    bool fits = !other || (IsByStamp(strategy) ? IsByStamp(*other)
                                               : decides && (*other == Strategy::kLastWriterWins ||
                                                             *other == Strategy::kFirstWriteWins ||
                                                             *other == Strategy::kPrimary));
    if (!fits) {
      return refuse("strategy " + std::string(NameOf(*other)) +
                        " for a kind of conflict does not go " + "with strategy " +
                        std::string(NameOf(strategy)) + " for the others",
                    "Beside last_writer_wins there can be error and skip, beside vector_clock, "
                    "first_write_wins, primary and custom the three that choose by time or site.");
    }
  }
  return Status::Ok();
}

}  // namespace pgquorum::replication
