#include "extension/fusion/instance/proxy_host.h"

#include <vector>

#include "cachefusion/service/table_lock_rules.h"
#include "extension/fusion/engine/memory.h"
#include "extension/fusion/instance/catalog_changes.h"
#include "extension/fusion/instance/lock_table.h"

extern "C" {
#include "access/xlog.h"
#include "postmaster/interrupt.h"
#include "storage/proc.h"
}

namespace pgquorum::fusion::server {
namespace {

// The commit of a dead primary may still be replayed here, until its successor has taken over.
bool OwnerHasEnded(const LockCall& call, const Roster& roster) {
  if (call.reign != 0) {
    return CatalogReign() > call.reign || !RecoveryInProgress();
  }
  return HasOutcomes(roster, Incarnation(call.life));
}

bool WaitsForLock(const HelperProcess& helper) {
  return helper.process() >= 0 && ProcGlobal->allProcs[helper.process()].waitLock != nullptr;
}

// The primary then locks through the WAL. A joiner needs that: its sessions wait for their
// admission with their tables locked.
bool Declines(const LockCall& call) {
  return call.order.verb != LockVerb::kRelease &&
         (call.order.mode > AccessExclusiveLock || call.order.held > RowExclusiveLock ||
          (call.order.verb != LockVerb::kFindLocker && ShutdownRequestPending != 0) ||
          (call.reign != 0 && Memory()->state.load() != OpenState::kOpen));
}

void TreatVictims(const Service& service, const std::vector<LocalWait>& waits) {
  for (const LocalWait& wait : waits) {
    const bool chosen = std::ranges::count(service.victims(), wait.id()) != 0;
    if (const TableRequest& request = service.RequestOf(wait.waiter); request.MustYield()) {
      WakeToYield(wait.waiter, request);
    } else if (chosen && wait.cause == kQueuedBehind) {
      PassLockQueue(wait.waiter, wait.since);
    } else if (chosen && wait.owner) {
      FailLockWait(wait.waiter, wait.since);
    }
  }
}

}  // namespace

void ProxyHost::Proxy::Reply(Service& service, const LockReply& reply) {
  if (call) {
    service.Reply(*call, EncodeLockReply(reply));
    call.reset();
  }
}

ProxyHost::Proxy* ProxyHost::Find(const LockCall& call) {
  for (auto& [place, proxy] : proxies_) {
    if (proxy.owner && proxy.wanted.life == call.life && proxy.wanted.process == call.process) {
      return &proxy;
    }
  }
  return nullptr;
}

ProxyHost::Proxy* ProxyHost::FindFree() {
  std::size_t unused = 0;
  for (auto& [place, proxy] : proxies_) {
    if (!proxy.owner && proxy.helper.serves()) {
      return &proxy;
    }
    unused += place == unused ? 1 : 0;
  }
  Proxy proxy;
  const bool started = unused < Member().proxies.size() &&
                       proxy.helper.Start(Member().proxies[unused], unused,
                                          "pgquorum_fusion_lock_main", "pgquorum fusion lock");
  return started ? &(proxies_[unused] = proxy) : nullptr;
}

void ProxyHost::Answer(Service& service, const Service::Call& call) {
  const std::optional<LockCall> wanted = DecodeLockCall(call.body);
  if (!wanted || Declines(*wanted)) {
    return service.Reply(call, EncodeLockReply({LockAnswer::kDeclined}));
  }
  if (wanted->order.verb == LockVerb::kFindLocker) {
    return service.Reply(call, EncodeLockReply(FindLocker(wanted->order)));
  }
  const bool releases = wanted->order.verb == LockVerb::kRelease;
  Proxy* proxy = Find(*wanted);
  proxy = proxy != nullptr || releases ? proxy : FindFree();
  if (proxy == nullptr) {
    return service.Reply(call,
                         EncodeLockReply({releases ? LockAnswer::kDone : LockAnswer::kNoWorker}));
  }
  proxy->owner = ProcessOwner(call.from, wanted->process);
  proxy->wanted = *wanted;
  proxy->call = call;
}

void ProxyHost::Continue(Service& service) {
  std::vector<int32_t> processes;
  for (auto& [place, proxy] : proxies_) {
    if (!proxy.owner) {
      continue;
    }
    const LockOrder& order = proxy.wanted.order;
    if (proxy.helper.process() >= 0) {
      processes.push_back(proxy.helper.process());
    }
    const ProxyStep step = NextProxyStep(proxy.helper.busy(), proxy.ordered, order.number);
    proxy.blockers.reset();
    if (step == ProxyStep::kWait && ShutdownRequestPending == 0) {
      proxy.blockers = AdvanceUpgrade(proxy.helper.process(), order);
    } else if (step == ProxyStep::kWait || step == ProxyStep::kCancel) {
      if (WaitsForLock(proxy.helper)) {
        proxy.helper.Cancel();
      }
    } else if (step == ProxyStep::kOrder) {
      proxy.ordered = order.number;
      Member().proxies[place].order = order;
      proxy.helper.Order();
    } else {
      proxy.Reply(service, {Member().proxies[place].answer});
      if (order.verb == LockVerb::kRelease && order.from == 0) {
        proxy.owner = LockOwner();
        proxy.ordered = 0;
      }
    }
  }
  if (!processes.empty()) {
    GrantBesideReplay(processes);
  }
}

void ProxyHost::Tick(Service& service, const Roster& roster, std::vector<LocalWait>& waits) {
  for (auto& [place, proxy] : proxies_) {
    if (proxy.helper.HasEnded()) {
      proxy.Reply(service, {LockAnswer::kDeclined});
    } else if (!proxy.owner) {
      proxy.helper.TickUnused();
    } else if (OwnerHasEnded(proxy.wanted, roster)) {
      proxy.Reply(service, {LockAnswer::kDeclined});
      proxy.wanted.order = {LockVerb::kRelease, NoLock, InvalidOid, InvalidOid, UINT64_MAX, 0};
    } else if (!proxy.helper.busy()) {
      for (LocalWait& wait : waits) {
        wait.owner = std::cmp_equal(wait.holder, proxy.helper.process()) ? proxy.owner : wait.owner;
      }
    } else if (proxy.wanted.order.verb != LockVerb::kRelease) {
      std::erase_if(waits, [&waiting = proxy](const LocalWait& wait) {
        return waiting.blockers && std::cmp_equal(wait.waiter, waiting.helper.process()) &&
               std::ranges::count(*waiting.blockers, wait.holder) == 0;
      });
      // The caller looks at its timeouts, and asks again.
      proxy.Reply(service,
                  {LockAnswer::kWaiting, WaitsForLock(proxy.helper) ? proxy.helper.process() : -1});
    }
  }
  std::erase_if(proxies_, [](const auto& entry) { return !entry.second.helper.started(); });
  TreatVictims(service, waits);
}

}  // namespace pgquorum::fusion::server
