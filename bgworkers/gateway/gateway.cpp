#include "bgworkers/gateway/gateway.h"

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <utility>

#include <sys/epoll.h>
#include <sys/socket.h>

#include "bgworkers/gateway/scrape.h"
#include "bgworkers/gateway/snapshot.h"
#include "pgcommon/shmem.h"

namespace pgquorum::gateway {
namespace {

constexpr int64_t kListenIntervalNs = 1'000'000'000;
// However many clients ask, the consensus worker computes a view at most ten times a second,
// unless the cluster's state changes.
constexpr int64_t kMaxViewAgeNs = 100'000'000;
// Far below the connection limit, so that a flood cannot evict a request before it is read.
constexpr int kAcceptsPerTurn = 32;

int64_t NowNs() {
  return static_cast<int64_t>(shmem::BootTimeNs());
}

}  // namespace

Status Gateway::Serve(std::shared_ptr<const TlsCredentials> tls) {
  if (server_ != nullptr && server_->uses_tls() == (tls != nullptr)) {
    server_->ReplaceCredentials(std::move(tls));
    return Status::Ok();
  }
  Result<std::unique_ptr<HttpServer>> server = HttpServer::Start(*this, counters_, std::move(tls));
  Status status = server.ok() ? Watch(server.value()->fd()) : server.status();
  if (status.ok()) {
    server_ = std::move(server).value();
  }
  return status;
}

bool Gateway::Turn(bool timed_out, std::vector<Status>& problems) {
  if (server_ == nullptr) {
    return false;
  }
  const int64_t now = NowNs();
  OpenListeners(now, problems);
  if (views_.Step(now)) {
    server_->ResumeWaiting();
  }
  FollowMembers(now);
  if (!timed_out) {
    for (const int listener : listeners_.sockets()) {
      Accept(listener, now);
    }
  }
  return server_->Run(now);
}

Status Gateway::Watch(int fd) const {
  epoll_event event{};
  event.events = EPOLLIN;
  return epoll_ctl(epoll_fd_, EPOLL_CTL_ADD, fd, &event) == 0
             ? Status::Ok()
             : Status::Error("58000", std::string("epoll_ctl() failed: ") + std::strerror(errno));
}

void Gateway::OpenListeners(int64_t now, std::vector<Status>& problems) {
  if (now < listen_due_) {
    return;
  }
  listen_due_ = now + kListenIntervalNs;
  const Listeners::Progress progress = listeners_.Open();
  problems.insert(problems.end(), progress.problems.begin(), progress.problems.end());
  for (const int listener : progress.opened) {
    if (Status watched = Watch(listener); !watched.ok()) {
      problems.push_back(std::move(watched));
    }
  }
}

void Gateway::Accept(int listener, int64_t now) {
  for (int i = 0; i < kAcceptsPerTurn; ++i) {
    const int socket = accept4(listener, nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (socket < 0) {
      if (errno == EMFILE || errno == ENFILE) {
        server_->EvictOldest();
      }
      return;
    }
    server_->Add(socket, now);
  }
}

// Probes depend on tags and must not wait, so tags are fetched whenever Raft has applied an entry.
void Gateway::FollowMembers(int64_t now) {
  const uint64_t index = AppliedIndex();
  if (index != applied_index_ || changed_at_ == 0) {
    applied_index_ = index;
    changed_at_ = now;
  }
  const bool failed = views_.Find(http::kMembersView) == nullptr;
  views_.Refresh(http::kMembersView,
                 failed ? std::max(changed_at_, now - kMaxViewAgeNs) : changed_at_, now);
}

bool Gateway::Prepare(const http::Request& request, int64_t received) {
  const bool scrape = http::KnownPath(request.path) == http::kMetricsPath;
  const int64_t since = std::max(received - kMaxViewAgeNs, std::min(received, changed_at_));
  bool ready = true;
  for (const std::string& view : scrape ? ScrapedViews() : http::ViewsFor(request.path)) {
    ready = views_.Refresh(view, since, NowNs()) && ready;
  }
  return ready;
}

http::Response Gateway::Respond(const http::Request& request) {
  http::Node node = ReadNode();
  if (const http::Rows* details = views_.FindLast(http::kMembersView)) {
    http::AddMemberDetails(*details, node);
  }
  const auto render_metrics = [&] {
    const int64_t began = NowNs();
    ++counters_.scrapes;
    std::string text = RenderMetrics({node, views_, counters_});
    counters_.last_scrape_us = static_cast<uint64_t>(NowNs() - began) / 1000;
    counters_.last_scrape_bytes = text.size();
    return text;
  };
  return http::Respond(request, {node, views_, counters_, render_metrics});
}

}  // namespace pgquorum::gateway
