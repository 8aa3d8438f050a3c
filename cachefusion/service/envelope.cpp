#include "cachefusion/service/envelope.h"

#include "base/bytes.h"
#include "cachefusion/wire/codec.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

constexpr uint8_t kEnvelopeVersion = 1;

auto FieldsOf(PeerStatus& s) {
  return std::array{
      &s.horizon,     &s.oldest_transaction, &s.clock_wanted,  &s.clock_echo, &s.timeline,
      &s.replayed,    &s.commits_echo,       &s.replay_wanted, &s.commits,    &s.decided,
      &s.admitted_at, &s.load.requests,      &s.load.capacity};
}

template <typename T>
Result<T> IfWhole(const ByteReader& in, T value) {
  return in.Finished()
             ? Result<T>(std::move(value))
             : Status::Error(kErrMalformedMessage,
                             "another fusion instance sent a message that cannot be read");
}

}  // namespace

std::string EncodeEnvelope(const Envelope& envelope) {
  ByteWriter out;
  out.Reserve(envelope.body.size() + sizeof(Envelope));
  out.U8(kEnvelopeVersion);
  out.U8(static_cast<uint8_t>(envelope.kind));
  out.U64(envelope.epoch.value());
  out.U64(envelope.clock);
  out.U64(envelope.id);
  out.Bytes(envelope.body);
  return std::move(out).Take();
}

Result<Envelope> DecodeEnvelope(std::string_view bytes) {
  ByteReader in(bytes);
  const uint8_t version = in.U8();
  Envelope envelope;
  envelope.kind = static_cast<EnvelopeKind>(in.U8());
  envelope.epoch = Epoch(in.U64());
  envelope.clock = in.U64();
  envelope.id = in.U64();
  envelope.body = in.Bytes(kMaxPayloadBytes);
  if (version != kEnvelopeVersion || envelope.kind < EnvelopeKind::kMessage ||
      envelope.kind > EnvelopeKind::kPart) {
    in.Fail();
  }
  return IfWhole(in, std::move(envelope));
}

std::string EncodeStatus(PeerStatus status) {
  ByteWriter out;
  for (const uint64_t* field : FieldsOf(status)) {
    out.U64(*field);
  }
  return std::move(out).Take();
}

Result<PeerStatus> DecodeStatus(std::string_view bytes) {
  ByteReader in(bytes);
  PeerStatus status;
  for (uint64_t* field : FieldsOf(status)) {
    *field = in.U64();
  }
  return IfWhole(in, status);
}

std::string EncodeArguments(const CallArguments& arguments) {
  ByteWriter out;
  for (const uint64_t argument : arguments) {
    out.U64(argument);
  }
  return std::move(out).Take();
}

Result<CallArguments> DecodeArguments(std::string_view bytes) {
  ByteReader in(bytes);
  CallArguments arguments;
  for (uint64_t& argument : arguments) {
    argument = in.U64();
  }
  return IfWhole(in, arguments);
}

}  // namespace pgquorum::fusion
