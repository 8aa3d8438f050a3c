// A PostgreSQL installation and a data directory, as their own programs show them.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include <sys/types.h>

#include "base/status.h"
#include "cli/common/files.h"
#include "cli/common/process.h"

namespace pgquorum::cli {

struct Installation {
  fs::path bindir;
  std::string Program(const std::string& name) const { return (bindir / name).string(); }
  Result<int> MajorVersion() const;
};

// `option` when given; else the directory of this program when a server lies beside it; else what
// pg_config on the PATH says; else Debian's newest server that has pgquorum.
Result<Installation> FindInstallation(const std::string& option);

// 0 if it is no data directory.
int MajorVersionOf(const fs::path& data);

struct ServerDirectory {
  fs::path data;
  fs::path config;  // where postgresql.conf is: `data`, or below /etc/postgresql (Debian's layout)
  bool separate_config() const { return config != data; }
};

// Finds the configuration of an initialised data directory.
Result<ServerDirectory> FindServerDirectory(const fs::path& data);

// The same, and becomes the account that owns it.
Result<ServerDirectory> OpenAsOwner(const fs::path& data);

// max_connections and the four other parameters that a standby needs at least as high as the
// server whose WAL it replays.
using ReplayLimits = std::map<std::string, long>;

struct ControlData {
  std::string state;  // "shut down", "in production", …
  uint64_t system_identifier = 0;
  bool checksums = false;
  bool commit_timestamps = false;
  ReplayLimits limits;
  uint32_t timeline = 0;  // of the latest checkpoint
  uint64_t wal_segment_bytes = 0;
};
Result<ControlData> ReadControlData(const Installation& installation, const fs::path& data);

// postmaster.pid of a running server. Empty when the process of that number is gone, is a zombie,
// or is not this directory's server.
struct RunningServer {
  pid_t pid = 0;
  uint16_t port = 0;
  std::string socket_directory;  // empty: none
  std::string listen_host;       // first address; empty: none
};
std::optional<RunningServer> FindRunningServer(const fs::path& data);

// The number in postmaster.pid, if it is that of another process of our account; else 0.
// PostgreSQL takes such a process for a running server.
pid_t StrangerInLockFile(const fs::path& data);

// True when the process exists and is not a zombie.
bool ProcessLives(pid_t pid);

}  // namespace pgquorum::cli
