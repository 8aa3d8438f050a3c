// In the service: runs a lock proxy for each transaction of another instance that locks tables
// here. They are bounded by max_worker_processes; a caller beyond that is told so.
#pragma once

#include <map>
#include <optional>
#include <vector>

#include "cachefusion/service/service.h"
#include "extension/fusion/instance/helper_process.h"
#include "extension/fusion/instance/lock_protocol.h"

namespace pgquorum::fusion::server {

class ProxyHost {
 public:
  void Answer(Service& service, const Service::Call& call);
  void Continue(Service& service);
  // Before the service's own. A wait for a proxy becomes one for its owner.
  void Tick(Service& service, const Roster& roster, std::vector<LocalWait>& waits);
  bool empty() const { return proxies_.empty(); }

 private:
  struct Proxy {
    HelperProcess helper;
    LockOwner owner;  // none: it is free
    LockCall wanted;
    uint64_t ordered = 0;                           // the number of the order in its mailbox
    std::optional<Service::Call> call;              // that has no reply yet
    std::optional<std::vector<uint32_t>> blockers;  // by AdvanceUpgrade()

    void Reply(Service& service, const LockReply& reply);
  };

  Proxy* Find(const LockCall& call);
  Proxy* FindFree();

  std::map<std::size_t, Proxy> proxies_;  // by the place of the mailbox
};

}  // namespace pgquorum::fusion::server
