#include "cli/common/member_status.h"

#include <netdb.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>
#include <ctime>
#include <memory>

#include "cluster/policy/order_policy.h"
#include "transport/client.h"

namespace pgquorum::cli {
namespace {

constexpr int kConnectMs = 2000;

// A connection that is being made, or -1 when it cannot be.
int BeginConnect(const identity::Endpoint& to) {
  addrinfo hints = {};
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* found = nullptr;
  if (getaddrinfo(to.host.c_str(), std::to_string(to.port).c_str(), &hints, &found) != 0) {
    return -1;
  }
  const std::unique_ptr<addrinfo, decltype(&freeaddrinfo)> owned(found, &freeaddrinfo);
  const int fd = socket(found->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  if (fd >= 0 && connect(fd, found->ai_addr, found->ai_addrlen) != 0 && errno != EINPROGRESS) {
    close(fd);
    return -1;
  }
  return fd;
}

template <typename Question>
Result<std::string> Ask(const fs::path& state_directory, const identity::Endpoint& raft,
                        int timeout_ms, Question question) {
  transport::ClientOptions options{.pki_directory = state_directory / identity::kPkiDirectory,
                                   .host = raft.host,
                                   .port = raft.port,
                                   .timeout_ms = timeout_ms};
  const Result<std::string> secure = question(options);
  // A cluster with pgquorum.tls = off answers in the clear; the question tells nobody anything.
  options.insecure = true;
  const Result<std::string> text = secure.ok() ? secure : question(options);
  return text.ok() ? text : secure;
}

}  // namespace

std::set<uint64_t> WhoAnswers(uint64_t self, const std::vector<identity::Peer>& members) {
  std::vector<pollfd> waiting;
  std::vector<uint64_t> ids;
  for (const identity::Peer& member : members) {
    const int fd = member.raft_node_id == self ? -1 : BeginConnect(member.raft);
    if (fd >= 0) {
      waiting.push_back({fd, POLLOUT, 0});
      ids.push_back(member.raft_node_id);
    }
  }
  std::set<uint64_t> answer;
  timespec begun = {};
  clock_gettime(CLOCK_MONOTONIC, &begun);
  for (int left = kConnectMs; left > 0;) {
    if (poll(waiting.data(), waiting.size(), left) <= 0 && errno != EINTR) {
      break;
    }
    bool pending = false;
    for (std::size_t i = 0; i < waiting.size(); ++i) {
      if (waiting[i].fd >= 0 && waiting[i].revents != 0) {
        int error = 0;
        socklen_t size = sizeof error;
        getsockopt(waiting[i].fd, SOL_SOCKET, SO_ERROR, &error, &size);
        if (error == 0 && (waiting[i].revents & POLLOUT) != 0) {
          answer.insert(ids[i]);
        }
        close(waiting[i].fd);
        waiting[i].fd = -1;
      }
      pending = pending || waiting[i].fd >= 0;
    }
    timespec now = {};
    clock_gettime(CLOCK_MONOTONIC, &now);
    left = pending ? kConnectMs - static_cast<int>((now.tv_sec - begun.tv_sec) * 1000 +
                                                   (now.tv_nsec - begun.tv_nsec) / 1'000'000)
                   : 0;
  }
  for (const pollfd& each : waiting) {
    if (each.fd >= 0) {
      close(each.fd);
    }
  }
  return answer;
}

Result<identity::TextRecord> AskMemberStatus(const fs::path& state_directory,
                                             const identity::Endpoint& raft, int timeout_ms) {
  const Result<std::string> text = Ask(state_directory, raft, timeout_ms, transport::QueryStatus);
  return text.ok() ? identity::TextRecord::Parse(text.value(), "status", 1) : text.status();
}

std::string AskStopWarning(const fs::path& state_directory, const identity::Endpoint& raft) {
  constexpr int kTimeoutMs = 500;
  const Result<std::string> text = Ask(state_directory, raft, kTimeoutMs, [](const auto& options) {
    return transport::ForwardRequest(options, consensus::kStopWarningRequest);
  });
  return text.ok() ? text.value() : "";
}

}  // namespace pgquorum::cli
