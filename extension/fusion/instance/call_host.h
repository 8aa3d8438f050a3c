// In the service of the primary: answers the calls of standbys. Most need a helper in their
// database, and wait in a queue for it. A call that finds the queue full fails with 53400.
#pragma once

#include <array>
#include <list>
#include <map>
#include <optional>

#include "cachefusion/service/service.h"
#include "extension/fusion/instance/call_protocol.h"
#include "extension/fusion/instance/helper_process.h"

namespace pgquorum::fusion::server {

class CallHost {
 public:
  explicit CallHost(Service& service) : service_(service) {}

  void Add(const Service::Call& call);
  // Replies for the helpers that have finished, and hands out the next calls.
  void Continue();
  void Tick(const Roster& roster);

 private:
  struct Job {
    Service::Call call;
    CallId id = {};
    LockOwner caller = {};  // none: the call has no id
  };
  struct Helper {
    HelperProcess process;
    uint64_t database = 0;
    std::optional<Job> job;
  };
  struct LatestCall {
    CallId id;
    Service::Call call;  // as it was last repeated
    std::string reply;   // empty until there is one
  };
  // One transaction notifies at a time, as on one server. It keeps its helper until its outcome.
  struct Notifier {
    Helper* helper = nullptr;  // null: there is none
    LockOwner caller = {};
    uint64_t life = 0;
    bool prepared = false;
    uint64_t replied_at_us = 0;
  };

  void AddOnce(const Service::Call& call);
  void Enqueue(Job job);
  void Reply(const Job& job, const Result<ReservedValues>& result);
  void Refuse(const Job& job, const char* reason);
  Helper* FindHelper(uint64_t database);
  // False: there is no helper for it yet.
  bool HandOut(const Job& job);
  void Order(Helper& helper, const Job& job);
  void Finish(Helper& helper);
  void ContinueNotifier(const Job& job);
  void AbandonNotifier();
  std::size_t PlaceOf(const Helper& helper) const {
    return static_cast<std::size_t>(&helper - helpers_.data());
  }

  Service& service_;
  std::list<Job> waiting_;
  std::array<Helper, std::tuple_size_v<decltype(MemberMemory::calls)>> helpers_;
  std::map<LockOwner, LatestCall> latest_;  // of each process
  Notifier notifier_;
};

}  // namespace pgquorum::fusion::server
