// The executor's scan keys as bounds (cachefusion/index/scan_bounds.h).
#pragma once

#include "cachefusion/index/scan_bounds.h"

#include "extension/fusion/index/index_order.h"

namespace pgquorum::fusion::server {

struct KeyBound : Bound {
  FmgrInfo* compare = nullptr;
  const Datum* arguments = nullptr;  // none: the null value

  ServerKeyOrder::Operand operand(int value) const {
    return {compare, arguments != nullptr ? arguments[value] : 0, arguments == nullptr};
  }
};

struct KeyBounds {
  std::span<const Bound* const> bounds;  // each a KeyBound
  bool satisfiable = true;
};

// In the current memory context; the keys must stay. Raises.
KeyBounds TranslateScanKeys(Relation index, std::span<ScanKeyData> keys);

}  // namespace pgquorum::fusion::server
