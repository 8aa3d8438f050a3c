// Runs the block protocol (instance.h) on the real cache.
//
// A granted frame is used, written and evicted by the instance's processes without a word to the
// protocol. It learns what has become of a page just before a message about it is delivered:
//   - a page that has left the cache is evicted there too, and loses its retained grant
//   - a page that has come in under a retained grant is held there too
//   - a demand waits here until the page is unlatched, its redo durable and, for a write or recall,
//     the page clean. Then it is served at once. To the protocol that is a slow network.
// A frame is pinned while anything about its page is under way.
#pragma once

#include <deque>
#include <optional>
#include <unordered_map>
#include <vector>

#include "cachefusion/instance.h"
#include "cachefusion/service/dead_redo.h"
#include "cachefusion/service/migratory_pages.h"
#include "cachefusion/service/page_grants.h"
#include "cachefusion/service/peers.h"
#include "cachefusion/service/request.h"
#include "cachefusion/storage/frame_access.h"

namespace pgquorum::fusion {

class PageService {
 public:
  // Actions that are not about pages go to `other_action`.
  using OtherAction = std::function<void(const Action&)>;

  PageService(Instance& instance, Storage& storage, DeadRedo& dead_redo, Peers& peers,
              Requests& requests, ServiceShared& shared, Waits& waits, OtherAction other_action);

  void Serve(const Request& request);
  void ServeRun(Request request);
  void Deliver(const Message& message);
  void NewMembership(const Membership& membership);
  // Carries out what the protocol has asked for, after it was given an input elsewhere.
  // True if it has delivered messages of this instance to itself.
  bool Drain();
  // Flushes and writes for the demands that wait, and serves those that can be served. Unpins
  // the frames about which nothing is under way any more.
  // True: a further call has work to do.
  bool ServeDemands();
  void Tick();
  // Demands beyond so many pages in a tick wait for the next one.
  void LimitTransfers(uint64_t pages_a_tick) { transfer_limit_ = pages_a_tick; }
  // Before Storage::ForgetSegment().
  void Forget(uint64_t segment);

  // After an error the instance must stop.
  const Status& failure() const { return failure_; }
  // Why a page cannot be recovered; it is tried again at each tick.
  const Status& recovery_problem() const { return recovery_problem_; }

 private:
  struct Busy {
    uint32_t frame = 0;
    std::optional<Message> demand = {};
    std::vector<Request> behind_demand = {};
    GrantKind came_by = GrantKind::kLocal;
  };

  Busy* Attach(PageId page);
  Busy& Occupy(PageId page);
  void DetachIdle();
  void Acquire(const Request& request);
  void Dispatch(const Message& message);
  FrameAccess::Obstacle TryDemand(PageId page, Busy& busy);
  void CarryOutActions();
  void CarryOut(Action& action);
  void Grant(const Action& action);
  void Install(const Action& action);
  void Mirror(PageId page, GrantKind came_by);
  void PromotePast(PageId page);
  void ReadVersion(const Action& action);
  void Replay(PageId page, uint64_t id);
  void TendPastImages();

  struct Past {
    std::string bytes;
    RedoAddress redo;
  };

  Instance& instance_;
  Storage& storage_;
  FrameAccess frames_;
  PageGrants grants_{instance_, frames_};
  DeadRedo& dead_redo_;
  Peers& peers_;
  Requests& requests_;
  ServiceShared& shared_;
  Waits& waits_;
  OtherAction other_action_;

  MigratoryPages migratory_{frames_.frame_count()};
  std::unordered_map<PageId, Busy> busy_;
  std::unordered_map<uint64_t, Request> acquiring_;  // by waiter id
  uint64_t last_waiter_ = 0;
  std::unordered_map<uint32_t, std::size_t> run_pages_missing_;  // by slot
  uint64_t transfer_limit_ = UINT64_MAX;
  uint64_t transfers_ = 0;          // in this tick
  FrameAccess::Image surrendered_;  // of the demand that is being delivered
  std::unordered_map<PageId, Past> past_images_;
  std::unordered_map<PageId, std::string> replay_bases_;  // past images of other instances
  std::vector<std::pair<PageId, uint64_t>> failed_replays_;
  std::unordered_map<PageId, uint32_t> pinned_while_frozen_;
  Status failure_;
  Status recovery_problem_;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
