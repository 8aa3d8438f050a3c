// What the first words of a statement say. It is a hint: the backend has the last word.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace pgquorum::router {

enum class QueryClass : uint8_t { kOther, kRead, kCopy, kDeallocate, kDefinition };

// kRead: SELECT, WITH, TABLE, VALUES, or the start of a READ ONLY transaction.
QueryClass Classify(std::string_view sql);

// BEGIN or START TRANSACTION, and no other statement.
bool OnlyBegins(std::string_view sql);

// What statements do to their transaction block.
enum class BlockEffect : uint8_t {
  kNone,
  kBegins,  // the first opens it, and no other touches it
  kEnds,    // a lone COMMIT or ROLLBACK
  kUncertain,
};
BlockEffect EffectOn(std::string_view sql);
BlockEffect EffectOfFirst(std::string_view sql);
// Of one statement after others.
BlockEffect Combine(BlockEffect earlier, BlockEffect later);

// False only if it is surely one statement.
bool MayHaveSeveral(std::string_view sql);

// For one of pgquorum's own statements, which PostgreSQL cannot parse: its call of
// system.execute().
std::optional<std::string> AsExecuteCall(std::string_view sql);

}  // namespace pgquorum::router

#include "base/pure.h"
