#include "cachefusion/service/lock_requests.h"

#include <algorithm>
#include <string>
#include <utility>

#include "cachefusion/service/wait_graph.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

constexpr std::size_t kMaxKeptValues = 1024;
constexpr std::size_t kKeeperSlot = UINT32_MAX;  // of no process

}  // namespace

std::string LockRequests::Reply(const LockKey& key, LockResult result) const {
  std::string reply = {static_cast<char>(result)};
  const LockClient::Lock* lock = locks_.Find(key.second, key.first);
  if (const auto written = written_.find(key); written != written_.end()) {
    reply.append(written->second.data(), LockValue::kSize);
  } else if (lock != nullptr && lock->value.valid) {
    reply.append(lock->value.bytes.data(), LockValue::kSize);
  }
  return reply;
}

// A value block lives while its resource has a holder, so the service takes a null lock.
void LockRequests::Keep(ResourceId resource) {
  const LockOwner keeper = ProcessOwner(self_, kKeeperSlot);
  if (locks_.Find(keeper, resource) != nullptr) {
    return;
  }
  for (auto oldest = kept_.begin(); kept_.size() >= kMaxKeptValues && oldest != kept_.end();) {
    const LockClient::Lock* lock = locks_.Find(keeper, *oldest);
    const bool busy = lock != nullptr && lock->doing != LockClient::Lock::Doing::kNothing;
    if (lock != nullptr && !busy) {
      locks_.Release(keeper, *oldest, nullptr);
    }
    oldest = busy ? std::next(oldest) : kept_.erase(oldest);
  }
  locks_.Ask(keeper, resource, LockMode::kNl, WaitId(shared_.waits.fetch_add(1) + 1), kForever);
  kept_.push_back(resource);
}

void LockRequests::GiveUp(const LockKey& key, LockMode mode) {
  const auto& [resource, owner] = key;
  const auto written = written_.extract(key);
  const auto* value = written ? &written.mapped() : nullptr;
  if (written) {
    Keep(resource);
  }
  if (mode == LockMode::kNl) {
    locks_.Release(owner, resource, value);
  } else {
    locks_.Downgrade(owner, resource, mode, value);
  }
}

void LockRequests::Add(const Request& request) {
  const LockKey key = {{request.arguments[0], request.arguments[1]},
                       ProcessOwner(self_, request.slot)};
  wishes_[key] = {request, static_cast<LockMode>(request.arguments[2]), {}};
  if (request.kind == RequestKind::kUnlock) {
    if (!request.body.empty()) {
      request.body.copy(written_[key].data(), LockValue::kSize);
    }
    requests_.Finish(request);
  }
}

void LockRequests::OnEnded(const Action& action) {
  const auto wish = wishes_.find({action.message.lock.resource, action.message.lock.owner});
  if (wish == wishes_.end() || wish->second.wait != WaitId(action.id)) {
    return;
  }
  shared_.counters.deadlocks += action.lock_result == LockResult::kDeadlock ? 1 : 0;
  requests_.Finish(wish->second.request, Reply(wish->first, action.lock_result));
  wishes_.erase(wish);
}

bool LockRequests::Pursue(const LockKey& key, Wish& wish) {
  using Doing = LockClient::Lock::Doing;
  const auto& [resource, owner] = key;
  const LockClient::Lock* lock = locks_.Find(owner, resource);
  if (lock != nullptr && lock->doing != Doing::kNothing) {
    if (lock->doing == Doing::kLocking && lock->part.wait != wish.wait) {
      locks_.Cancel(lock->part.wait);
      acted_ = true;
    }
    return false;
  }
  if (wish.wait) {
    return false;  // its end is among the actions
  }
  const LockMode held = lock != nullptr ? lock->mode : LockMode::kNl;
  if (wish.mode > held && wish.request.kind == RequestKind::kLock) {
    wish.wait = WaitId(shared_.waits.fetch_add(1) + 1);
    locks_.Ask(owner, resource, wish.mode, wish.wait,
               wish.request.arguments[3] != 0 ? kForever : 0);
    acted_ = true;
    return false;
  }
  if (wish.mode < held) {
    GiveUp(key, wish.mode);
    acted_ = true;
  }
  requests_.Finish(wish.request, Reply(key, LockResult::kGranted));
  return true;
}

bool LockRequests::Continue() {
  for (auto wish = wishes_.begin(); wish != wishes_.end();) {
    wish = Pursue(wish->first, wish->second) ? wishes_.erase(wish) : std::next(wish);
  }
  return std::exchange(acted_, false);
}

std::size_t LockRequests::waiting() const {
  return static_cast<std::size_t>(std::ranges::count_if(
      wishes_, [](const auto& entry) { return entry.second.request.kind == RequestKind::kLock; }));
}

}  // namespace pgquorum::fusion
