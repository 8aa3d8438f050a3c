#include "cachefusion/service/lock_requests.h"

#include <algorithm>
#include <string>
#include <utility>

#include "cachefusion/service/wait_graph.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

std::string Reply(LockResult result) {
  return {static_cast<char>(result)};
}

}  // namespace

void LockRequests::Add(const Request& request) {
  const LockKey key = {{request.arguments[0], request.arguments[1]},
                       ProcessOwner(self_, request.slot)};
  wishes_[key] = {request, static_cast<LockMode>(request.arguments[2]), {}};
  if (request.kind == RequestKind::kUnlock) {
    requests_.Finish(request);
  }
}

void LockRequests::OnEnded(const Action& action) {
  const auto wish = wishes_.find({action.message.lock.resource, action.message.lock.owner});
  if (wish == wishes_.end() || wish->second.wait != WaitId(action.id)) {
    return;
  }
  shared_.counters.deadlocks += action.lock_result == LockResult::kDeadlock ? 1 : 0;
  requests_.Finish(wish->second.request, Reply(action.lock_result));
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
    wish.mode == LockMode::kNl ? locks_.Release(owner, resource, nullptr)
                               : locks_.Downgrade(owner, resource, wish.mode, nullptr);
    acted_ = true;
  }
  requests_.Finish(wish.request, Reply(LockResult::kGranted));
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
