#include "cachefusion/storage/redo_hold.h"

#include "base/bytes.h"
#include "base/storage/errors.h"
#include "cachefusion/storage/damage.h"
#include "cachefusion/storage/format.h"

#include "base/pure.h"

namespace pgquorum::fusion {

RedoAddress RedoHold::NeededFrom(Incarnation thread) const {
  const auto found = ends.find(thread);
  return found != ends.end() ? found->second
                             : RedoAddress(thread > last ? kFirstRedoAddress : UINT64_MAX);
}

Result<RedoHold> ReadRedoHold(FileSystem& fs, const std::string& directory) {
  const Result<std::string> sector =
      ReadWhole(fs, JoinPath(directory, kRedoHoldName), kSectorBytes);
  const Result<std::string> payload =
      sector.ok() ? DecodeSector(SectorKind::kRedoHold, sector.value()) : sector;
  if (!payload.ok()) {
    return payload.status().sqlstate() == kErrDamaged ? DamagedFile(kRedoHoldName, "is damaged")
                                                      : payload.status();
  }
  ByteReader in(payload.value());
  RedoHold hold{in.U64(), in.U32(), in.U64(), Incarnation(in.U64()), {}};
  while (in.remaining() >= 2 * sizeof(uint64_t)) {
    const Incarnation thread(in.U64());
    hold.ends[thread] = RedoAddress(in.U64());
  }
  return hold;
}

Status WriteRedoHold(FileSystem& fs, const std::string& directory, const RedoHold& hold) {
  ByteWriter out;
  out.U64(hold.chain);
  out.U32(hold.timeline);
  out.U64(hold.wal_end);
  out.U64(hold.last.value());
  for (const auto& [thread, end] : hold.ends) {
    out.U64(thread.value());
    out.U64(end.value());
  }
  return WriteAtomically(fs, directory, kRedoHoldName,
                         EncodeSector(SectorKind::kRedoHold, out.data()));
}

RedoHold RedoHoldInForce(FileSystem& fs, const std::string& directory) {
  Result<RedoHold> hold = ReadRedoHold(fs, directory);
  if (hold.ok()) {
    return std::move(hold).value();
  }
  return {0, 0, 0, Incarnation(hold.status().sqlstate() == kErrFileMissing ? UINT64_MAX : 0), {}};
}

}  // namespace pgquorum::fusion
