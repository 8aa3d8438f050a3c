#include "bgworkers/consensus/host_probe.h"

#include <fcntl.h>
#include <sched.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <array>

#include "pgcommon/shmem.h"

#include "base/pure.h"

namespace pgquorum::consensus {
namespace {

constexpr std::size_t kMaxKernelFileBytes = std::size_t{256} << 10;

// The kernel's files tell no size in advance.
std::string ReadKernelFile(const std::string& path) {
  std::string text;
  const int fd = open(path.c_str(), O_RDONLY | O_CLOEXEC);
  if (fd < 0) {
    return text;
  }
  std::array<char, 8192> chunk{};
  for (ssize_t got = 1; got > 0 && text.size() < kMaxKernelFileBytes;) {
    got = read(fd, chunk.data(), chunk.size());
    text.append(chunk.data(), got > 0 ? static_cast<std::size_t>(got) : 0);
  }
  close(fd);
  return text;
}

std::set<int64_t> AllowedCpus() {
  std::set<int64_t> cpus;
  cpu_set_t mask;
  if (sched_getaffinity(0, sizeof(mask), &mask) == 0) {
    for (std::size_t cpu = 0; cpu < CPU_SETSIZE; ++cpu) {
      if (CPU_ISSET(cpu, &mask)) {
        cpus.insert(static_cast<int64_t>(cpu));
      }
    }
  }
  return cpus;
}

void AddFileSystem(const char* directory, stats::HostSources& sources) {
  struct statvfs space {};
  struct stat file {};
  if (statvfs(directory, &space) == 0 && stat(directory, &file) == 0) {
    const uint64_t used = (space.f_blocks - space.f_bfree) * space.f_frsize;
    sources.file_systems.push_back(
        {static_cast<int64_t>(used), static_cast<int64_t>(used + space.f_bavail * space.f_frsize),
         std::to_string(major(file.st_dev)) + ":" + std::to_string(minor(file.st_dev))});
  }
}

}  // namespace

HostReading HostProbe::Poll(int64_t now_ns, const std::string& state_directory) {
  if (!started_) {
    started_ = true;
    thread_.Start("pgq-stats");
  }
  const std::lock_guard lock(mutex_);
  if (!measuring_) {
    measuring_ = true;
    thread_.Submit([this, state_directory] { Measure(state_directory); });
  }
  return now_ns - read_at_ns_ < stats::kRateWindow ? reading_ : HostReading();
}

void HostProbe::Measure(const std::string& state_directory) {
  stats::HostSources sources{ReadKernelFile, AllowedCpus(), {}};
  for (const char* directory : {".", "pg_wal", state_directory.c_str()}) {
    AddFileSystem(directory, sources);
  }
  const auto now_ns = static_cast<int64_t>(shmem::BootTimeNs());
  const HostReading reading{meter_.Measure(now_ns, sources), stats::PrivateBytes(sources)};
  const std::lock_guard lock(mutex_);
  reading_ = reading;
  read_at_ns_ = now_ns;
  measuring_ = false;
}

}  // namespace pgquorum::consensus
