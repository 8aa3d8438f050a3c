// Who uses a storage, told by the storage itself: a sector for each instance, which its server
// renews once a second. File locks prove within one host that an earlier server is gone; between
// hosts they may reach nobody, and then these votes are what a second server sees.
//
// A vote is a lease: a server that stops renewing loses it after kVoteLeaseMs, and finds out at its
// next renewal. That is no fence against a server that was frozen and writes on: a storage for
// several hosts needs one of its own.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/status.h"
#include "base/storage/file.h"
#include "cachefusion/types.h"

namespace pgquorum::fusion {

inline constexpr std::string_view kVotesName = "votes";
inline constexpr uint64_t kVoteEveryMs = 1000;
inline constexpr uint64_t kVoteLeaseMs = 10'000;
inline constexpr std::size_t kHostNameMax = 64;

struct Vote {
  uint64_t life = 0;     // drawn by the server when it takes the place
  uint64_t renewal = 0;  // plus 1 each time
  bool open = false;     // false: left in good order
  int64_t at = 0;        // for people: µs since 2000 by that host's clock
  std::string boot;      // which run of which kernel: locks are proof within one
  std::string host;      // for people
  // Only read. Such a sector counts as an open vote of an unknown host whose life is its checksum,
  // so its place is free once it has stayed the same for a lease.
  bool damaged = false;
};
std::string EncodeVote(const Vote& vote);
Result<Vote> DecodeVote(std::string_view sector);

// Nothing: nobody has ever voted there. A storage without the file gets it with the first vote.
Result<std::optional<Vote>> ReadVote(FileSystem& fs, const std::string& directory,
                                     InstanceId instance);
// Durable.
Status WriteVote(FileSystem& fs, const std::string& directory, InstanceId instance,
                 const Vote& vote);
// The next renewal of the vote of `life`. False, and nothing is written: another life has the
// place.
Result<bool> RenewVote(FileSystem& fs, const std::string& directory, InstanceId instance,
                       uint64_t life, bool open, int64_t at);

// For who wants to take an instance's place: how long its last vote has to stay as it is before
// that counts as the end of its server. To be asked again and again; time is any that only grows.
class VoteWatch {
 public:
  // 0: the place is free. `boot`: of who asks.
  uint64_t StaysMs(const std::optional<Vote>& last, std::string_view boot, uint64_t now_ms);

 private:
  uint64_t life_ = 0;
  uint64_t renewal_ = 0;
  uint64_t since_ms_ = 0;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
