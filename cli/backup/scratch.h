// Temporary directories that do not outlast their process, even one that is killed.
#pragma once

#include <cstdint>
#include <utility>

#include "base/status.h"
#include "cli/common/files.h"

namespace pgquorum::cli {

class Scratch {
 public:
  // In `parent`, for this account alone.
  static Result<Scratch> Create(const fs::path& parent);
  // Removes those whose process is gone.
  static void Sweep(const fs::path& parent);

  Scratch(Scratch&& other) noexcept
      : path_(std::move(other.path_)), lock_(std::exchange(other.lock_, -1)) {}
  Scratch& operator=(Scratch&&) = delete;
  ~Scratch();

  const fs::path& path() const { return path_; }

 private:
  Scratch(fs::path path, int lock) : path_(std::move(path)), lock_(lock) {}

  fs::path path_;
  int lock_;
};

// 53100 unless the file system has room for `bytes` and a reserve, which a member on the same file
// system may need.
Status CheckRoom(const fs::path& directory, uint64_t bytes);

}  // namespace pgquorum::cli
