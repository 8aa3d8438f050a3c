#include "router/program/postmaster_watch.h"

#include <array>
#include <cstdlib>
#include <fstream>
#include <string>

namespace pgquorum::router {
namespace {

// The process id is the first, the status the last (PostgreSQL's pidfile.h).
constexpr std::size_t kLockFileLines = 8;

std::filesystem::path ProcessFile(pid_t pid, const char* name) {
  return "/proc/" + std::to_string(pid) + "/" + name;
}

// A zombie has ended too.
bool IsRunning(pid_t pid) {
  std::string line;
  std::getline(std::ifstream(ProcessFile(pid, "stat")), line);
  const std::size_t state = line.rfind(") ");
  return state != std::string::npos && line[state + 2] != 'Z';
}

}  // namespace

PostmasterWatch::PostmasterWatch(pid_t postmaster) : postmaster_(postmaster) {
  std::error_code error;
  const auto data_directory = std::filesystem::read_symlink(ProcessFile(postmaster, "cwd"), error);
  if (!error) {
    lock_file_ = data_directory / "postmaster.pid";
  }
}

PostmasterWatch::State PostmasterWatch::Poll() {
  if (!crashed_ && IsRunning(postmaster_)) {
    return State::kRunning;
  }
  std::ifstream file(lock_file_);
  if (!file.is_open()) {
    // A new postmaster removes the stale file just before it writes its own.
    misses_ = IsRunning(postmaster_) ? 0 : misses_ + 1;
    return crashed_ && misses_ < 2 ? State::kCrashed : State::kStopped;
  }
  std::array<std::string, kLockFileLines> lines;
  for (std::string& line : lines) {
    std::getline(file, line);
  }
  // A rewind's server in single-user mode writes a negative one.
  if (const long pid = std::strtol(lines.front().c_str(), nullptr, 10); pid > 0) {
    postmaster_ = static_cast<pid_t>(pid);
  }
  misses_ = 0;
  crashed_ = !IsRunning(postmaster_) || !lines.back().starts_with("ready");
  return crashed_ ? State::kCrashed : State::kRunning;
}

}  // namespace pgquorum::router
