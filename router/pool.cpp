#include "router/pool.h"

#include <algorithm>

#include "base/pure.h"

namespace pgquorum::router {
namespace {

constexpr int64_t kLoginTimeoutMs = 15'000;
constexpr int64_t kIdleLifetimeMs = 60'000;
constexpr int64_t kRetryWriterMs = 100;
// Reads go to the primary meanwhile.
constexpr int64_t kRetryReaderMs = 1000;
constexpr int64_t kStalledMs = 200;
constexpr int64_t kYieldMs = 300;
// Then the work of a client that has left gives way to waiting ones.
constexpr int64_t kAbandonedGraceMs = 1000;

}  // namespace

void Pool::Open(const DataNode& node, uint64_t boot_id, uint64_t router_node) {
  const ProxyLogin login{kControlVersion,         purpose_, boot_id,    identity_->role_oid,
                         identity_->database_oid, {},       router_node};
  entries_.push_back({std::make_shared<Backend>(platform_, *this, node, login, *identity_),
                      Use::kConnecting, platform_.NowMs(), boot_id});
  ++use_.backends;
}

Pool::Entry& Pool::EntryOf(const Backend& backend) {
  const auto found = std::find_if(entries_.begin(), entries_.end(), [&backend](const Entry& entry) {
    return entry.backend.get() == &backend;
  });
  PGQUORUM_CHECK(found != entries_.end());
  return *found;
}

bool Pool::MayBecome(Use from, Use to) {
  switch (from) {
    case Use::kConnecting:
    case Use::kCancelling:
      return to == Use::kIdle || to == Use::kClosed;
    case Use::kIdle:
      return to == Use::kLent || to == Use::kClosed;
    case Use::kLent:
    case Use::kPinned:
      return to != from && to != Use::kConnecting;
    case Use::kAbandoned:
      return to == Use::kClosed;
    case Use::kClosed:
      break;
  }
  return false;
}

void Pool::SetUse(Entry& entry, Use use) {
  PGQUORUM_CHECK(MayBecome(entry.use, use));
  if (entry.use == Use::kIdle) {
    std::erase(idle_, entry.backend.get());
  }
  if (use == Use::kIdle) {
    PGQUORUM_CHECK(entry.backend->logged_in() && !entry.backend->cancelling());
    idle_.push_back(entry.backend.get());
    freed_ms_ = platform_.NowMs();
  }
  use_.lent -= entry.use == Use::kLent ? 1 : 0;
  use_.lent += use == Use::kLent ? 1 : 0;
  pinned_ -= entry.use == Use::kPinned ? 1 : 0;
  pinned_ += use == Use::kPinned ? 1 : 0;
  entry.use = use;
  entry.since_ms = platform_.NowMs();
}

Backend* Pool::Lend(uint32_t client) {
  if (idle_.empty()) {
    return nullptr;
  }
  const auto own = std::find_if(idle_.rbegin(), idle_.rend(), [client](Backend* backend) {
    return backend->contents().last_client == client;
  });
  Backend* backend = own == idle_.rend() ? idle_.back() : *own;
  SetUse(EntryOf(*backend), Use::kLent);
  ++(IsReader(purpose_) ? use_.read_transactions : use_.write_transactions);
  return backend;
}

// A cancel that is under way would hit the next client.
void Pool::Release(Backend& backend) {
  backend.Attach(nullptr);
  backend.SetReading(true);
  SetUse(EntryOf(backend), backend.cancelling() ? Use::kCancelling : Use::kIdle);
}

void Pool::Close(Backend& backend) {
  Entry& entry = EntryOf(backend);
  SetUse(entry, Use::kClosed);
  backend.Close();
  closed_.push_back(std::move(entry.backend));
  std::erase_if(entries_, [](const Entry& other) { return other.backend == nullptr; });
  --use_.backends;
}

void Pool::Abandon(Backend& backend) {
  SetUse(EntryOf(backend), Use::kAbandoned);
  backend.Abandon();
}

void Pool::Yield(Backend& backend) {
  Close(backend);
  retry_ms_ = platform_.NowMs() + kYieldMs;
}

bool Pool::stalled() const {
  return platform_.NowMs() - freed_ms_ > kStalledMs;
}

void Pool::SetPinned(Backend& backend, bool pinned) {
  SetUse(EntryOf(backend), pinned ? Use::kPinned : Use::kLent);
}

void Pool::OnAvailable(Backend& backend) {
  login_error_ = Status::Ok();
  SetUse(EntryOf(backend), Use::kIdle);
}

void Pool::OnLost(Backend& backend, const Status& why) {
  if (!backend.logged_in()) {
    login_error_ = why;
    retry_ms_ =
        platform_.NowMs() + (purpose_ == Purpose::kReadWrite ? kRetryWriterMs : kRetryReaderMs);
  }
  Close(backend);
}

std::size_t Pool::CountOf(Use use) const {
  return static_cast<std::size_t>(std::count_if(
      entries_.begin(), entries_.end(), [use](const Entry& entry) { return entry.use == use; }));
}

std::vector<Backend*> Pool::InUse(std::initializer_list<Use> uses, int64_t before_ms) const {
  std::vector<Backend*> backends;
  for (const Entry& entry : entries_) {
    if (entry.since_ms < before_ms && std::count(uses.begin(), uses.end(), entry.use) != 0) {
      backends.push_back(entry.backend.get());
    }
  }
  return backends;
}

bool Pool::CloseIdle(int64_t before_ms) {
  if (idle_.empty() || EntryOf(*idle_.front()).since_ms >= before_ms) {
    return false;
  }
  Close(*idle_.front());
  return true;
}

void Pool::CloseIdleOf(uint32_t client) {
  for (Backend* backend : InUse({Use::kIdle})) {
    if (backend->contents().last_client == client) {
      Close(*backend);
    }
  }
}

void Pool::CloseUnused() {
  for (Backend* backend :
       InUse({Use::kIdle, Use::kConnecting, Use::kCancelling, Use::kAbandoned})) {
    Close(*backend);
  }
}

void Pool::CutLent(const Status& why) {
  for (Backend* backend : InUse({Use::kLent, Use::kPinned})) {
    if (backend->connected()) {
      backend->Cut(why);
    }
  }
}

void Pool::CutOtherBoots(uint64_t boot_id) {
  const auto outdated = [boot_id](const Entry& entry) { return entry.boot_id != boot_id; };
  // A cut changes the entries.
  for (auto found = std::ranges::find_if(entries_, outdated); found != entries_.end();
       found = std::ranges::find_if(entries_, outdated)) {
    found->backend->Cut(Status::Error("08006", "the server has restarted"));
  }
}

void Pool::Tick() {
  closed_.clear();
  const int64_t now = platform_.NowMs();
  for (Backend* backend : InUse({Use::kConnecting, Use::kCancelling}, now - kLoginTimeoutMs)) {
    backend->Cut(Status::Error("08006", "the server does not answer"));
  }
  if (!waiters_.empty()) {
    for (Backend* backend : InUse({Use::kAbandoned}, now - kAbandonedGraceMs)) {
      EntryOf(*backend).since_ms = now;
      backend->Cancel();
    }
  }
  while (CloseIdle(now - kIdleLifetimeMs)) {
  }
}

}  // namespace pgquorum::router
