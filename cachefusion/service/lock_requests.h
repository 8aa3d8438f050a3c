// The processes' requests for global locks, on their way to the lock service.
//
// A request says in which mode its process wants to hold a resource from now on, and replaces the
// one before. So a process that gives up a wait just asks for its former mode, whether or not the
// grant has won the race.
//
// The body of a request that gives rights up is the resource's new value block, if any. A grant's
// reply has the block after its result, if it is valid.
#pragma once

#include <deque>
#include <map>

#include "cachefusion/ges/lock_client.h"
#include "cachefusion/service/request.h"

namespace pgquorum::fusion {

class LockRequests {
 public:
  LockRequests(InstanceId self, LockClient& locks, Requests& requests, ServiceShared& shared)
      : self_(self), locks_(locks), requests_(requests), shared_(shared) {}

  // One that gives rights up is answered at once.
  void Add(const Request& request);
  void OnEnded(const Action& action);
  // Passes on what the lock service can take now. True: it was given something.
  bool Continue();
  std::size_t waiting() const;

 private:
  struct Wish {
    Request request;
    LockMode mode = LockMode::kNl;
    WaitId wait;  // once it is asked for
  };

  // True: nothing more is to be done for it.
  bool Pursue(const LockKey& key, Wish& wish);

  void GiveUp(const LockKey& key, LockMode mode);
  void Keep(ResourceId resource);
  std::string Reply(const LockKey& key, LockResult result) const;

  InstanceId self_;
  LockClient& locks_;
  Requests& requests_;
  ServiceShared& shared_;
  std::map<LockKey, Wish> wishes_;  // at most one for each lock of the server's lock table
  // Not passed on yet. They outlast a wish that is replaced.
  std::map<LockKey, std::array<char, LockValue::kSize>> written_;
  std::deque<ResourceId> kept_;  // by Keep(), oldest first
  bool acted_ = false;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
