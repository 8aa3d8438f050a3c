// A queued write has no answer, so the coordinator does not learn the new row's tid. It gives the
// row a number instead, which the group remembers until the transaction ends.
#pragma once

#include "extension/sharding/nodes.h"

namespace pgquorum::sharding {

// Of one transaction, whose later rows wait for their tids.
inline constexpr int kMaxNumberedRows = 1 << 24;

// What stands for the row in a request. No real tid has this offset.
inline ItemPointerData NumberedTid(int number) {
  return {{static_cast<uint16>(number >> 16), static_cast<uint16>(number)}, InvalidOffsetNumber};
}

// Numbers ascend. 0 is that of a row which nobody will ask for.
void RememberTid(int number, const ItemPointerData& tid);
// The tid that a NumberedTid() stands for; any other as it is.
ItemPointerData ResolveTid(const ItemPointerData& tid);

}  // namespace pgquorum::sharding
