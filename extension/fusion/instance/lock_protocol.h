// The calls by which a transaction locks tables at other instances (docs/design/0036).
#pragma once

#include <optional>
#include <string>
#include <utility>

#include "base/bytes.h"
#include "extension/fusion/instance/helper_memory.h"

namespace pgquorum::fusion::server {

inline constexpr uint64_t kTableLockCall = 16;

struct LockCall {
  uint64_t life = 0;  // the caller's incarnation
  uint32_t process = 0;
  uint64_t reign = 0;  // CatalogReign() for a transaction of the primary, else 0
  LockOrder order = {};
};

struct LockReply {
  LockAnswer answer = LockAnswer::kDeclined;
  // With kWaiting: the process that the caller waits for, if any yet; and its virtual transaction.
  int64_t process = -1;
  uint64_t transaction = 0;
};

inline std::string EncodeLockCall(const LockCall& call) {
  ByteWriter out;
  out.U64(call.life);
  out.U32(call.process);
  out.U64(call.reign);
  out.U8(static_cast<uint8_t>(call.order.verb));
  out.U8(call.order.mode);
  out.U32(call.order.database);
  out.U32(call.order.relation);
  out.U64(call.order.number);
  out.U64(call.order.from);
  out.U8(call.order.held);
  return std::move(out).Take();
}

inline std::optional<LockCall> DecodeLockCall(std::string_view bytes) {
  ByteReader in(bytes);
  const LockCall call = {
      in.U64(),
      in.U32(),
      in.U64(),
      {static_cast<LockVerb>(in.U8()), in.U8(), in.U32(), in.U32(), in.U64(), in.U64(), in.U8()}};
  const bool known = call.order.verb >= LockVerb::kLock && call.order.verb <= LockVerb::kFindLocker;
  return in.Finished() && known ? std::optional(call) : std::nullopt;
}

inline std::string EncodeLockReply(const LockReply& reply) {
  ByteWriter out;
  out.U8(static_cast<uint8_t>(reply.answer));
  out.I64(reply.process);
  out.U64(reply.transaction);
  return std::move(out).Take();
}

// Release 0.2.0 replies with an error's text, and so declines.
inline LockReply DecodeLockReply(std::string_view bytes) {
  ByteReader in(bytes);
  const LockReply reply = {static_cast<LockAnswer>(in.U8()), in.I64(), in.U64()};
  return in.Finished() ? reply : LockReply();
}

}  // namespace pgquorum::fusion::server
