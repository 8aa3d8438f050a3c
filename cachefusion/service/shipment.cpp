#include "cachefusion/service/shipment.h"

#include "base/bytes.h"
#include "base/storage/errors.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

constexpr std::string_view kShipmentMagic = "pgquorum fusion";
// A new format gets a new kind.
constexpr uint8_t kChunkKind = 1;
constexpr uint8_t kCutKind = 2;
// The same bytes. Release 0.2.0 must not restore pages that may be marked all-visible.
constexpr uint8_t kCutWithVisibilityMapKind = 3;

ByteWriter BeginShipment(uint8_t kind) {
  ByteWriter out;
  out.Raw(kShipmentMagic);
  out.U8(kind);
  return out;
}

ThreadEnds ReadEnds(ByteReader& in) {
  ThreadEnds ends;
  for (std::size_t left = in.Count(UINT32_MAX, 2 * sizeof(uint64_t)); left > 0; --left) {
    const Incarnation thread(in.U64());
    ends[thread] = RedoAddress(in.U64());
  }
  return ends;
}

ClusterCut ReadCut(ByteReader& in, bool visibility_map) {
  ClusterCut cut{in.U64(),     in.I64(),     in.U64(), Incarnation(in.U64()),
                 ReadEnds(in), ReadEnds(in), {},       visibility_map};
  for (std::size_t left = in.Count(kMaxInstances, 1); left > 0; --left) {
    ControlState& control = cut.controls[InstanceId(in.U8())];
    control.incarnation = Incarnation(in.U64());
    control.checkpoint = RedoAddress(kFirstRedoAddress);
    control.oldest_unresolved = in.U64();
    control.next_transaction = in.U64();
    control.next_scn = in.U64();
  }
  return cut;
}

}  // namespace

std::string EncodeShipment(const RedoChunk& chunk) {
  ByteWriter out = BeginShipment(kChunkKind);
  out.U64(chunk.thread.value());
  out.U64(chunk.begin.value());
  out.Raw(chunk.records);
  return std::move(out).Take();
}

std::string EncodeShipment(const ClusterCut& cut) {
  ByteWriter out = BeginShipment(cut.visibility_map ? kCutWithVisibilityMapKind : kCutKind);
  out.U64(cut.lsn);
  out.I64(cut.unix_us);
  out.U64(cut.chain);
  out.U64(cut.last.value());
  for (const ThreadEnds* ends : {&cut.ends, &cut.ended}) {
    out.U32(static_cast<uint32_t>(ends->size()));
    for (const auto& [thread, end] : *ends) {
      out.U64(thread.value());
      out.U64(end.value());
    }
  }
  out.U32(static_cast<uint32_t>(cut.controls.size()));
  for (const auto& [instance, control] : cut.controls) {
    out.U8(instance.value());
    out.U64(control.incarnation.value());
    out.U64(control.oldest_unresolved);
    out.U64(control.next_transaction);
    out.U64(control.next_scn);
  }
  return std::move(out).Take();
}

Result<Shipment> DecodeShipment(std::string_view bytes) {
  ByteReader in(bytes);
  if (in.Raw(kShipmentMagic.size()) != kShipmentMagic) {
    return Shipment();
  }
  Shipment shipment;
  if (const uint8_t kind = in.U8(); kind == kChunkKind) {
    shipment = RedoChunk{Incarnation(in.U64()), RedoAddress(in.U64()), in.Raw(in.remaining())};
  } else if (kind == kCutKind || kind == kCutWithVisibilityMapKind) {
    shipment = ReadCut(in, kind == kCutWithVisibilityMapKind);
  } else {
    return Status::Error(kErrUnknownFormat, "the WAL holds fusion redo of a later release");
  }
  return in.Finished() ? Result<Shipment>(std::move(shipment))
                       : Status::Error(kErrDamaged, "fusion redo in the WAL is malformed");
}

}  // namespace pgquorum::fusion
