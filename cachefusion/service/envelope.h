// What a session between two services carries. Little endian; the session's datagram adds the
// checksum.
//
//   u8 version, u8 kind, u64 epoch, u64 clock, u64 id, bytes body
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/status.h"
#include "cachefusion/grd/affinity.h"
#include "cachefusion/service/shared.h"

namespace pgquorum::fusion {

// Values are never renumbered.
enum class EnvelopeKind : uint8_t {
  kMessage = 1,  // body: of the block and lock protocol (wire/codec.h)
  kStatus = 2,   // body: a PeerStatus
  kForgot = 3,   // id: of the removal; body: CallArguments with the segment (removals.h)
  kCall = 4,     // id: of the call, 0 if it wants no reply; body: CallArguments, then any bytes
  kReply = 5,    // id: of the call; body: the reply
  kPart = 6,     // body: a beginning of the next envelope's
};

struct Envelope {
  EnvelopeKind kind = EnvelopeKind::kMessage;
  Epoch epoch;
  uint64_t clock = 0;
  uint64_t id = 0;
  std::string body;

  bool operator==(const Envelope&) const = default;
};

// Sent when a peer waits for one of its fields, and as the heartbeat.
struct PeerStatus {
  uint64_t horizon = 0;
  uint64_t oldest_transaction = 0;
  MasterLoad load;
  uint64_t clock_wanted = 0;
  uint64_t clock_echo = 0;  // the receiver's clock_wanted that has arrived

  uint64_t timeline = 0;  // of the sender's WAL
  uint64_t replayed = 0;
  uint64_t commits_echo = 0;

  // From the instance that has taken the catalogs over, or is doing so; see CatalogShared.
  uint64_t replay_wanted = 0;
  uint64_t commits = 0;
  uint64_t decided = 0;
  uint64_t admitted_at = 0;  // 0: the receiver must not use fusion tables yet

  bool operator==(const PeerStatus&) const = default;
};

std::string EncodeEnvelope(const Envelope& envelope);
Result<Envelope> DecodeEnvelope(std::string_view bytes);
std::string EncodeStatus(PeerStatus status);
Result<PeerStatus> DecodeStatus(std::string_view bytes);
std::string EncodeArguments(const CallArguments& arguments);
Result<CallArguments> DecodeArguments(std::string_view bytes);

}  // namespace pgquorum::fusion

#include "base/pure.h"
