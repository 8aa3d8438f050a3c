#include "cachefusion/storage/locations.h"

#include "base/bytes.h"
#include "base/storage/errors.h"
#include "cachefusion/storage/damage.h"
#include "cachefusion/storage/redo_hold.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

constexpr std::size_t kMaxLocationBytes = 63;

// The storage's numbered and temporary files have a hyphen or a dot.
bool IsFreeName(std::string_view name) {
  return !name.empty() && name.size() <= kMaxLocationBytes &&
         name.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789_") ==
             std::string_view::npos &&
         name != kLockName && name != kRedoHoldName && name != kLocationsName;
}

bool AreUsable(const Locations& locations) {
  return IsFreeName(locations.registry) && IsFreeName(locations.votes) &&
         locations.registry != locations.votes;
}

Status DamagedLocations() {
  return DamagedFile(kLocationsName, "is damaged").WithHint(kLocationsHint);
}

}  // namespace

Result<Locations> ParseLocations(std::string_view directory, std::string_view registry,
                                 std::string_view votes) {
  const std::string prefix =
      std::string(directory.substr(0, directory.find_last_not_of('/') + 1)) + "/";
  const auto name = [&](std::string_view given, std::string_view usual) {
    return std::string(given.empty() ? usual
                                     : given.substr(given.starts_with(prefix) ? prefix.size() : 0));
  };
  Locations locations = {name(registry, kRegistryName), name(votes, kVotesName)};
  if (!AreUsable(locations)) {
    return Status::Error(
               "22023",
               "ocr_location and voting_disk_location must be two files directly in " + prefix)
        .WithHint(
            "Use up to 63 lower-case letters, digits and \"_\"; lock, locations and shipped are "
            "taken.");
  }
  return locations;
}

Result<Locations> ReadLocations(FileSystem& fs, const std::string& directory) {
  const Result<std::string> sector =
      ReadWhole(fs, JoinPath(directory, kLocationsName), kSectorBytes);
  if (!sector.ok() && sector.status().sqlstate() == kErrFileMissing) {
    return Locations();
  }
  const Result<std::string> payload =
      sector.ok() ? DecodeSector(SectorKind::kLocations, sector.value()) : sector;
  if (!payload.ok()) {
    return payload.status().sqlstate() == kErrDamaged ? DamagedLocations() : payload.status();
  }
  ByteReader in(payload.value());
  Locations locations;
  locations.registry = in.Bytes(kMaxLocationBytes);
  locations.votes = in.Bytes(kMaxLocationBytes);
  return in.Finished() && AreUsable(locations) ? Result<Locations>(locations) : DamagedLocations();
}

Status WriteLocations(FileSystem& fs, const std::string& directory, const Locations& locations) {
  if (const Result<Locations> present = ReadLocations(fs, directory);
      !present.ok() || present.value() == locations) {
    return present.status();
  }
  ByteWriter out;
  out.Bytes(locations.registry);
  out.Bytes(locations.votes);
  return WriteAtomically(fs, directory, kLocationsName,
                         EncodeSector(SectorKind::kLocations, out.data()));
}

}  // namespace pgquorum::fusion
