// The calls of standby instances to the primary, and their replies (docs/design/0036).
#pragma once

#include <string>
#include <string_view>
#include <utility>

#include "base/bytes.h"
#include "base/status.h"
#include "cachefusion/service/shared.h"

namespace pgquorum::fusion::server {

// The first argument of a call between instances, beside kBackupCall, kShareCall, kFreezeCall and
// kTableLockCall. Values are never renumbered; release 0.2.0 also sends 3, and takes any reply.
inline constexpr uint64_t kReserveValues = 1;  // database, sequence, count | kWithoutWaiting
inline constexpr uint64_t kCountRows = 2;  // database << 32 | table, dead << 32 | inserted, changed
inline constexpr uint64_t kIdentify = 19;  // the reply's first value is the primary's incarnation
// The bodies of these two begin with a CallId.
inline constexpr uint64_t kSetValue = 17;  // database, is_called << 32 | sequence, value
inline constexpr uint64_t kNotify = 18;  // database, NotifyStep, the offset of the part in the body

// A helper that waited for one sequence would keep the others waiting. Release 0.2.0 ignores it.
inline constexpr uint64_t kWithoutWaiting = uint64_t{1} << 32;

// A two-phase commit. kPrepare carries the last part of the notifications.
enum class NotifyStep : uint8_t { kPart = 1, kPrepare = 2, kCommit = 3, kAbort = 4 };

inline NotifyStep NotifyStepOf(const CallArguments& arguments) {
  return static_cast<NotifyStep>(arguments[2]);
}

// The service repeats a call when the roster changes. One with an id is carried out at most once.
struct CallId {
  uint64_t life = 0;  // the caller's incarnation
  uint64_t process = 0;
  uint64_t number = 0;
  uint64_t primary = 0;  // the only incarnation that may carry it out; 0: any

  bool operator==(const CallId&) const = default;
};

struct ReservedValues {
  int64_t first = 0;
  int64_t increment = 0;
  uint32_t count = 0;
};

// A reply is an SQLSTATE, and then the values or the message.
inline std::string EncodeCallReply(const Result<ReservedValues>& values) {
  ByteWriter out;
  if (!values.ok()) {
    out.Raw(values.status().sqlstate());
    out.Raw(values.status().message());
  } else {
    out.Raw("00000");
    out.I64(values.value().first);
    out.I64(values.value().increment);
    out.U32(values.value().count);
  }
  return std::move(out).Take();
}

inline Result<ReservedValues> DecodeCallReply(std::string_view bytes) {
  constexpr std::size_t kSqlstateBytes = 5;
  ByteReader in(bytes);
  const std::string sqlstate(in.Raw(kSqlstateBytes));
  if (in.ok() && sqlstate != "00000") {
    return Status::Error(sqlstate, std::string(in.Raw(in.remaining())));
  }
  const ReservedValues values = {in.I64(), in.I64(), in.U32()};
  return in.Finished() ? Result<ReservedValues>(values)
                       : Status::Error("RX321", "the primary's reply cannot be read");
}

// No rollback undoes setval(), so it must not be tried again unseen.
inline Status SetValueInDoubt(const std::string& reason) {
  return Status::Error("40003", "setval() may or may not have taken effect: " + reason);
}

}  // namespace pgquorum::fusion::server
