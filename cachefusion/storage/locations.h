// The names of a storage's registry and votes, which can be chosen when it is made. Both lie in the
// storage itself: the one identifies it, and the other shows that all hosts see the same one.
#pragma once

#include <string>
#include <string_view>

#include "cachefusion/storage/format.h"
#include "cachefusion/storage/votes.h"

namespace pgquorum::fusion {

// Only a storage with other names than the usual ones has this file.
inline constexpr char kLocationsName[] = "locations";
inline constexpr char kLocationsHint[] =
    "Stop the servers, rename the files of ocr_location and voting_disk_location to \"registry\" "
    "and "
    "\"votes\", and remove \"locations\".";

struct Locations {
  std::string registry{kRegistryName};
  std::string votes{kVotesName};

  bool operator==(const Locations&) const = default;
};

// Each is a name, a path in `directory`, or empty for the usual name. Errors are 22023.
Result<Locations> ParseLocations(std::string_view directory, std::string_view registry,
                                 std::string_view votes);

Result<Locations> ReadLocations(FileSystem& fs, const std::string& directory);
// Before CreateStorage().
Status WriteLocations(FileSystem& fs, const std::string& directory, const Locations& locations);

}  // namespace pgquorum::fusion

#include "base/pure.h"
