// The server's own lock on its state directory. Unlike a process id, it also shows a server in
// another container.
#pragma once

#include <filesystem>
#include <memory>

#include "base/storage/errors.h"
#include "base/storage/file.h"
#include "cli/common/console.h"
#include "cluster/identity/identity.h"

namespace pgquorum::cli {

// Whoever holds it knows that the server, and every process that it left behind, is gone.
inline Result<std::unique_ptr<FileLock>> LockStateDirectory(const std::filesystem::path& state) {
  auto lock = PosixFileSystem().Lock(state / identity::kLockFile);
  if (lock.status().sqlstate() == kErrInUse) {
    return WrongState("state directory " + state.string() + " is in use")
        .WithDetail("The server, or a process that it left behind, is still running.");
  }
  return lock;
}

}  // namespace pgquorum::cli
