// A joiner and a member on another host test both their mounts, through the storage alone.
//
// They take turns in one sector of the member's mailbox. In each turn one side creates the file
// that the other has just failed to find. A mount that caches failed look-ups misses that file; one
// that caches contents misses its turn.
#pragma once

#include <cstdint>
#include <string>
#include <utility>

#include "base/status.h"
#include "base/storage/file.h"

namespace pgquorum::fusion {

// Values are never renumbered.
enum class ProbeResult : uint8_t {
  kPending = 0,
  kCoherent = 1,
  kJoinerMissesFiles = 2,
  kMemberMissesFiles = 3,
  kMemberCachesPages = 4,  // it does not use direct I/O
  kNotOffered = 5,         // the member's release has no mailbox
};

class MountProbe {
 public:
  // The mailbox of the member on `node`, in the life that `boot` names.
  MountProbe(FileSystem& fs, std::string directory, uint32_t node, uint64_t boot)
      : fs_(fs), directory_(std::move(directory)), node_(node), boot_(boot) {}

  // By the member, before its first vote. Removes what interrupted probes have left.
  Status Offer();
  // By the member, again and again.
  Status Answer(bool direct_io);
  // By the joiner, while the result is pending. Each probe needs a new `nonce`, not 0.
  Result<ProbeResult> Ask(uint32_t joiner, uint64_t nonce);

 private:
  struct Turn;

  std::string MailboxName() const { return "mailbox-" + std::to_string(node_); }
  std::string MarkPath(uint64_t nonce, uint32_t number) const;
  Result<std::string> ReadMailbox(OpenMode mode);
  Status Write(uint32_t sector, const Turn& turn);
  Result<bool> Finds(uint64_t nonce, uint32_t number);
  Status TakeTurn(uint32_t sector, Turn turn, ProbeResult if_missing);

  FileSystem& fs_;
  std::string directory_;
  uint32_t node_;
  uint64_t boot_;
  uint64_t begun_ = 0;  // the joiner's nonce
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
