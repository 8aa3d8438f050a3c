// The request by which one node asks another to restart.
#pragma once

#include <string>

#include "base/status.h"
#include "cluster/failover/ids.h"
#include "cluster/identity/text_record.h"

namespace pgquorum::consensus {

struct RestartOrder {
  static constexpr const char* kKind = "restart";

  failover::BootId boot;  // the start to end, so that a repeated request restarts once
  std::string by;

  std::string Format() const {
    identity::TextRecord record(kKind, 1);
    record.SetHex("boot", boot.value());
    record.Set("by", by);
    return record.Format();
  }

  static Result<RestartOrder> Parse(const std::string& text) {
    const Result<identity::TextRecord> record = identity::TextRecord::Parse(text, kKind, 1);
    if (!record.ok()) {
      return record.status();
    }
    const Result<uint64_t> boot = record.value().GetHex("boot");
    if (!boot.ok()) {
      return boot.status();
    }
    return RestartOrder{failover::BootId(boot.value()), record.value().GetOr("by", "")};
  }
};

}  // namespace pgquorum::consensus
