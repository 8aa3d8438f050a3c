// The report of Topic::kRedirect.
#pragma once

#include "router/control.h"

namespace pgquorum::router {

struct RedirectReport {
  Workload target = Workload::kAuto;
  Appended<bool> once = {};  // the reason does not lie in the request's text

  static auto Fields(auto& v) { return std::tie(v.target, v.once); }
};

inline bool RedirectsOnce(std::string_view report) {
  return Decode<RedirectReport>(report).value_or(RedirectReport()).once.value_or(false);
}

}  // namespace pgquorum::router
