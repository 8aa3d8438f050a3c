// Lets a schema change wait for the standbys' users of its tables before it locks them.
//
// A lock that is logged cannot be taken back: if the statement then ends by lock_timeout, new
// queries on a standby still queue behind the old one. So a statement with a lock_timeout waits
// first.
#pragma once

#include <deque>
#include <utility>
#include <vector>

#include "cachefusion/service/service.h"

struct Node;

namespace pgquorum::fusion::server {

// On the primary, before a statement that may change catalogs. Raises.
void AwaitLockersElsewhere(Node* statement);

// In the service of a standby: answers each such call when the transactions have ended that had the
// table locked when it came.
class LockerWatch {
 public:
  void Add(Service& service, const Service::Call& call);
  void Tick(Service& service);

 private:
  struct Watched {
    Service::Call call;
    std::vector<uint64_t> lockers;  // virtual transaction ids
  };

  // Those whose callers have timed out stay until their lockers end; beyond a bound the oldest
  // goes.
  std::deque<Watched> watched_;
};

}  // namespace pgquorum::fusion::server
