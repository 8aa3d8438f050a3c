#include "cachefusion/storage/votes.h"

#include <memory>
#include <utility>

#include "base/bytes.h"
#include "base/crc32c.h"
#include "base/storage/errors.h"
#include "cachefusion/storage/format.h"
#include "cachefusion/storage/locations.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

uint64_t PlaceOf(InstanceId instance) {
  return (instance.value() - uint64_t{1}) * kSectorBytes;
}

}  // namespace

std::string EncodeVote(const Vote& vote) {
  ByteWriter out;
  out.U64(vote.life);
  out.U64(vote.renewal);
  out.Bool(vote.open);
  out.I64(vote.at);
  out.Bytes(std::string_view(vote.boot).substr(0, kHostNameMax));
  out.Bytes(std::string_view(vote.host).substr(0, kHostNameMax));
  return EncodeSector(SectorKind::kInstance, out.data());
}

Result<Vote> DecodeVote(std::string_view sector) {
  Result<std::string> payload = DecodeSector(SectorKind::kInstance, sector);
  if (!payload.ok()) {
    return payload.status();
  }
  ByteReader in(payload.value());
  Vote vote;
  vote.life = in.U64();
  vote.renewal = in.U64();
  vote.open = in.Bool();
  vote.at = in.I64();
  vote.boot = in.Bytes(kHostNameMax);
  vote.host = in.Bytes(kHostNameMax);
  return in.Finished() ? Result<Vote>(vote)
                       : Status::Error(kErrDamaged, "the vote of an instance is malformed");
}

Result<std::optional<Vote>> ReadVote(FileSystem& fs, const std::string& directory,
                                     InstanceId instance) {
  const Result<Locations> names = ReadLocations(fs, directory);
  if (!names.ok()) {
    return names.status();
  }
  Result<std::unique_ptr<File>> file =
      fs.Open(JoinPath(directory, names.value().votes), OpenMode::kRead);
  if (!file.ok()) {
    return file.status().sqlstate() == kErrFileMissing ? Result<std::optional<Vote>>(std::nullopt)
                                                       : file.status();
  }
  std::string sector(kSectorBytes, '\0');
  Result<std::size_t> got = file.value()->Read(PlaceOf(instance), sector.data(), sector.size());
  if (!got.ok()) {
    return got.status();
  }
  if (sector.find_first_not_of('\0') == std::string::npos) {
    return std::optional<Vote>();
  }
  Result<Vote> vote = DecodeVote(sector);
  if (vote.status().sqlstate() == kErrDamaged) {
    Vote unknown;
    unknown.life = uint64_t{1} << 32 | Crc32c(sector);
    unknown.open = true;
    unknown.damaged = true;
    vote = unknown;
  }
  return vote.ok() ? Result<std::optional<Vote>>(vote.value()) : vote.status();
}

Status WriteVote(FileSystem& fs, const std::string& directory, InstanceId instance,
                 const Vote& vote) {
  const Result<Locations> names = ReadLocations(fs, directory);
  if (!names.ok()) {
    return names.status();
  }
  std::string path = JoinPath(directory, names.value().votes);
  Result<std::unique_ptr<File>> file = fs.Open(path, OpenMode::kSharedWrite);
  if (!file.ok() && file.status().sqlstate() == kErrFileMissing) {
    Status made = CreateZeroFilled(fs, path, kMaxInstances * kSectorBytes);
    if (made.ok()) {
      made = fs.SyncDirectory(directory);
    }
    if (!made.ok()) {
      return made;
    }
    file = fs.Open(path, OpenMode::kSharedWrite);
  }
  if (!file.ok()) {
    return file.status();
  }
  Status written = file.value()->Write(PlaceOf(instance), EncodeVote(vote));
  return written.ok() ? file.value()->Sync() : written;
}

Result<bool> RenewVote(FileSystem& fs, const std::string& directory, InstanceId instance,
                       uint64_t life, bool open, int64_t at) {
  Result<std::optional<Vote>> there = ReadVote(fs, directory, instance);
  if (!there.ok()) {
    return there.status();
  }
  if (!there.value() || there.value()->life != life) {
    return false;
  }
  Vote next = *there.value();
  ++next.renewal;
  next.open = open;
  next.at = at;
  Status written = WriteVote(fs, directory, instance, next);
  return written.ok() ? Result<bool>(true) : written;
}

uint64_t VoteWatch::StaysMs(const std::optional<Vote>& last, std::string_view boot,
                            uint64_t now_ms) {
  if (!last || !last->open || last->boot == boot) {
    return 0;
  }
  if (last->life != life_ || last->renewal != renewal_) {
    life_ = last->life;
    renewal_ = last->renewal;
    since_ms_ = now_ms;
  }
  uint64_t silent = now_ms - since_ms_;
  return silent >= kVoteLeaseMs ? 0 : kVoteLeaseMs - silent;
}

}  // namespace pgquorum::fusion
