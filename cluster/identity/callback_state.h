// STATE/callbacks: what this node's callbacks were last told. The consensus worker writes it, and
// only while a callback is configured; the postmaster reads the role for on_stop.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "cluster/identity/text_record.h"

namespace pgquorum::identity {

inline constexpr char kCallbacksFile[] = "callbacks";

struct CallbackState {
  uint64_t boot_id = 0;
  std::string role;
  bool finished = true;  // no callback was running or waiting
  bool operator==(const CallbackState&) const = default;

  std::string Format() const {
    TextRecord record("callbacks", 1);
    record.SetHex("boot", boot_id);
    record.Set("role", role);
    record.Set("finished", finished ? "yes" : "no");
    return record.Format();
  }

  static Result<CallbackState> Parse(std::string_view text) {
    const Result<TextRecord> record = TextRecord::Parse(text, "callbacks", 1);
    const Result<uint64_t> boot = record.ok() ? record.value().GetHex("boot") : record.status();
    if (!boot.ok()) {
      return boot.status();
    }
    return CallbackState{boot.value(), record.value().GetOr("role", ""),
                         record.value().GetOr("finished", "") == "yes"};
  }
};

// The shell script for a callback setting. Action, role and cluster name are its "$@".
inline std::string CallbackScript(const std::string& setting) {
  return "exec " + setting + " \"$@\"";
}

}  // namespace pgquorum::identity

#include "base/pure.h"
