// pgquorum-vip holds a virtual IP address while its server has the lease (protocol.h).
//
// Every local user can run it, so it trusts nothing but its real user id and root's list.
#include <fcntl.h>
#include <poll.h>
#include <pwd.h>
#include <sys/signalfd.h>
#include <sys/stat.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <csignal>
#include <cstdio>
#include <ctime>
#include <system_error>
#include <tuple>
#include <utility>

#include "base/storage/unique_fd.h"
#include "cluster/virtual_ip/interface.h"
#include "cluster/virtual_ip/protocol.h"

namespace pgquorum::virtual_ip {
namespace {

constexpr int64_t kSecondMs = 1000;
// For the last packets of a server that stops: they tell its clients to reconnect.
constexpr int64_t kGraceMs = 100;
// The longest pgquorum.lease_duration.
constexpr int64_t kMaxLeaseMs = (kMaxLifetimeS - 2) * kSecondMs;
// One a second, for a lease and so much longer: that long a former holder may answer too.
constexpr int64_t kAnnouncementsAfterLease = 8;

int64_t BootTimeMs() {
  timespec now = {};
  clock_gettime(CLOCK_BOOTTIME, &now);
  return now.tv_sec * kSecondMs + now.tv_nsec / 1'000'000;
}

class Holder {
 public:
  explicit Holder(Binding binding) : binding_(std::move(binding)) {}

  Status Step(int64_t now_ms, int64_t deadline_ms) {
    const bool wanted = now_ms < deadline_ms;
    if (wanted && holding_ && deadline_ms <= expires_ms_ && now_ms < renew_at_ms_) {
      return Status::Ok();
    }
    const Result<bool> assigned = IsAssigned(binding_);
    if (!assigned.ok()) {
      return assigned.status();
    }
    if (!holding_ || !assigned.value()) {
      announcements_left_ = kAnnouncementsAfterLease + (deadline_ms - now_ms) / kSecondMs;
    }
    if (!std::exchange(started_, true)) {
      holding_ = assigned.value();  // left by a holder that was killed
    }
    return wanted ? Hold(now_ms, deadline_ms) : Release();
  }

  Status Release() { return std::exchange(holding_, false) ? Remove(binding_) : Status::Ok(); }

  bool holding() const { return holding_; }

 private:
  Status Hold(int64_t now_ms, int64_t deadline_ms) {
    const int64_t lifetime_s = (deadline_ms - now_ms - 1) / kSecondMs + 2;
    if (Status assigned = Assign(binding_, static_cast<uint32_t>(lifetime_s)); !assigned.ok()) {
      return assigned;
    }
    holding_ = true;
    expires_ms_ = now_ms + lifetime_s * kSecondMs;
    renew_at_ms_ = now_ms + kSecondMs;
    if (announcements_left_ > 0) {
      --announcements_left_;
      Announce(binding_);
    }
    return Status::Ok();
  }

  Binding binding_;
  bool started_ = false;
  bool holding_ = false;
  int64_t expires_ms_ = 0;  // when the kernel removes the address
  int64_t renew_at_ms_ = 0;
  int64_t announcements_left_ = 0;
};

Result<std::string> ReadPermits() {
  constexpr off_t kMaxBytes = 65'536;
  const UniqueFd file(open(kPermitFile, O_RDONLY | O_CLOEXEC | O_NONBLOCK));
  struct stat info = {};
  if (!file.valid() || fstat(file.get(), &info) != 0) {
    return Status::Error("58P01", std::string("could not open ") + kPermitFile + ": " +
                                      std::system_category().message(errno));
  }
  if (info.st_uid != 0 || (info.st_mode & (S_IWGRP | S_IWOTH)) != 0) {
    return Status::Error("42501", kPermitFile + std::string(" must be writable by root alone"));
  }
  std::string text(static_cast<std::size_t>(std::min(info.st_size, kMaxBytes)), '\0');
  if (read(file.get(), text.data(), text.size()) != info.st_size) {
    return Status::Error("58030", kPermitFile + std::string(" is unreadable, or above 64 kB"));
  }
  return text;
}

Result<Binding> Authorize(const Address& address) {
  const passwd* user = getpwuid(getuid());  // NOLINT(concurrency-mt-unsafe)
  const std::string account = user != nullptr ? user->pw_name : std::to_string(getuid());
  const Result<std::string> permits = ReadPermits();
  const Result<std::string> interface =
      permits.ok() ? PermittedInterface(permits.value(), account, address) : permits.status();
  const Status raised = interface.ok() ? RaiseCapabilities() : interface.status();
  return raised.ok() ? Result<Binding>(Binding{address, interface.value()}) : raised;
}

// The deadlines on standard input, and the signals that end it.
class Orders {
 public:
  Orders() {
    sigset_t signals;
    sigemptyset(&signals);
    for (const int number : {SIGTERM, SIGINT, SIGQUIT, SIGHUP, SIGPIPE}) {
      sigaddset(&signals, number);
    }
    pthread_sigmask(SIG_BLOCK, &signals, nullptr);
    signals_ = UniqueFd(signalfd(-1, &signals, SFD_CLOEXEC));
  }

  // Until the next line, or the deadline if that lies ahead. True if a line has come.
  bool Await(bool holding) {
    std::array fds = {pollfd{STDIN_FILENO, POLLIN, 0}, pollfd{signals_.get(), POLLIN, 0}};
    const int64_t left_ms = std::max<int64_t>(deadline_ms_ - BootTimeMs(), 0);
    if (poll(fds.data(), ended_ ? 0 : fds.size(),
             holding || ended_ ? static_cast<int>(left_ms) : -1) <= 0) {
      return false;
    }
    std::array<char, 4096> buffer = {};
    const ssize_t size = fds[1].revents != 0 ? 0 : read(STDIN_FILENO, buffer.data(), buffer.size());
    line_.append(buffer.data(), static_cast<std::size_t>(std::max<ssize_t>(size, 0)));
    for (std::size_t end = 0; (end = line_.find('\n')) != std::string::npos;) {
      int64_t deadline_ms = 0;  // also for a line that is no number
      std::from_chars(line_.data(), line_.data() + end, deadline_ms);
      SetDeadline(deadline_ms);
      line_.erase(0, end + 1);
    }
    ended_ = size <= 0 || line_.size() > buffer.size();
    if (ended_) {
      SetDeadline(0);
    }
    return !ended_;
  }

  int64_t deadline_ms() const { return deadline_ms_; }
  bool ended() const { return ended_; }

 private:
  void SetDeadline(int64_t deadline_ms) {
    const int64_t now_ms = BootTimeMs();
    deadline_ms_ =
        std::clamp(deadline_ms, std::min(deadline_ms_, now_ms + kGraceMs), now_ms + kMaxLeaseMs);
  }

  UniqueFd signals_;
  std::string line_;
  int64_t deadline_ms_ = 0;
  bool ended_ = false;
};

Status Serve(const Address& address) {
  const Result<Binding> binding = Authorize(address);
  if (!binding.ok()) {
    return binding.status();
  }
  Holder holder(binding.value());
  Orders orders;
  while (!orders.ended() || holder.holding()) {
    const bool asked = orders.Await(holder.holding());
    if (Status status = holder.Step(BootTimeMs(), orders.deadline_ms()); !status.ok()) {
      std::ignore = holder.Release();  // else the address expires
      return status;
    }
    // A reader that is gone shows as SIGPIPE.
    std::ignore = asked && write(STDOUT_FILENO, holder.holding() ? &kHolding : &kReady, 1) == 1;
  }
  return Status::Ok();
}

}  // namespace
}  // namespace pgquorum::virtual_ip

int main(int argc, char** argv) try {
  const auto addresses = pgquorum::virtual_ip::ParseAddresses(argc == 2 ? argv[1] : "");
  if (!addresses.ok() || addresses.value().size() != 1) {
    std::fputs("pgquorum-vip is started by the server. Set pgquorum.virtual_ip.\n", stderr);
    return 2;
  }
  const pgquorum::Status status = pgquorum::virtual_ip::Serve(addresses.value().front());
  if (!status.ok()) {
    std::fprintf(stderr, "%s\n", status.message().c_str());
  }
  return status.ok() ? 0 : 1;
} catch (...) {
  std::fputs("out of memory\n", stderr);
  return 1;
}
