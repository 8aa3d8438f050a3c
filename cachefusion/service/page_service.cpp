#include "cachefusion/service/page_service.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "cachefusion/wire/codec.h"

#include "base/pure.h"

namespace pgquorum::fusion {
namespace {

using Obstacle = FrameAccess::Obstacle;

// Beyond this share of the cache's size, all past images are asked to be written.
constexpr uint32_t kFramesPerPastImage = 4;

PageId PageOf(const Request& request) {
  return {request.arguments[0], static_cast<uint32_t>(request.arguments[1])};
}

bool IsTransactionTable(PageId page) {
  return HoldsTransactions(page.segment);
}

bool IsDemand(MessageType type) {
  return type == MessageType::kShip || type == MessageType::kInvalidate ||
         type == MessageType::kRecall || type == MessageType::kWrite;
}

// The strongest mode that a frame has after the demand.
BlockMode ModeAfter(const Message& demand) {
  if (demand.type == MessageType::kWrite) {
    return BlockMode::kExclusive;
  }
  const bool shares = demand.type == MessageType::kShip && demand.mode == BlockMode::kShared;
  return shares ? BlockMode::kShared : BlockMode::kNull;
}

}  // namespace

PageService::PageService(Instance& instance, Storage& storage, DeadRedo& dead_redo, Peers& peers,
                         Requests& requests, ServiceShared& shared, Waits& waits,
                         OtherAction other_action)
    : instance_(instance),
      storage_(storage),
      frames_(storage),
      dead_redo_(dead_redo),
      peers_(peers),
      requests_(requests),
      shared_(shared),
      waits_(waits),
      other_action_(std::move(other_action)) {}

// ---- frames ---------------------------------------------------------------------------------

// Null if the page has no frame.
PageService::Busy* PageService::Attach(PageId page) {
  if (const auto found = busy_.find(page); found != busy_.end()) {
    return &found->second;
  }
  const std::optional<uint32_t> frame = frames_.PinIfPresent(page);
  grants_.Reconcile(page, frame);
  return frame ? &busy_.emplace(page, Busy{*frame}).first->second : nullptr;
}

// Of a page that was asked for.
PageService::Busy& PageService::Occupy(PageId page) {
  const auto found = busy_.find(page);
  PGQUORUM_CHECK(found != busy_.end());
  return found->second;
}

void PageService::DetachIdle() {
  std::erase_if(busy_, [this](const auto& entry) {
    const Frame* held = instance_.blocks().Find(entry.first);
    const bool asked =
        held != nullptr && (held->wanted != BlockMode::kNull || !held->waiters.empty());
    if (asked || entry.second.demand) {
      return false;
    }
    frames_.Unpin(entry.second.frame);
    return true;
  });
}

// ---- inputs ---------------------------------------------------------------------------------

void PageService::Acquire(const Request& request) {
  acquiring_[++last_waiter_] = request;
  const PageId page = PageOf(request);
  auto mode = static_cast<BlockMode>(request.arguments[2]);
  if (request.kind == RequestKind::kPage && !IsTransactionTable(page) &&
      frames_.ModeOf(Occupy(page).frame) == BlockMode::kNull) {
    mode = migratory_.ModeToAsk(page, mode);
  }
  instance_.blocks().Acquire(page, mode, last_waiter_);
}

void PageService::Serve(const Request& request) {
  Busy* busy = Attach(PageOf(request));
  if (busy != nullptr && busy->demand) {
    busy->behind_demand.push_back(request);
  } else if (busy != nullptr) {  // otherwise the process has given up
    Acquire(request);
  }
  Drain();
}

void PageService::ServeRun(Request request) {
  std::size_t& missing = run_pages_missing_[request.slot] = 0;
  for (uint64_t i = 0; i < request.arguments[3]; ++i, ++request.arguments[1]) {
    const Busy* busy = Attach(PageOf(request));
    if (busy != nullptr && !busy->demand && frames_.ModeOf(busy->frame) == BlockMode::kNull) {
      ++missing;
      Acquire(request);
    }
  }
  if (missing == 0) {
    requests_.Finish(request);
  }
  Drain();
}

void PageService::Deliver(const Message& message) {
  Dispatch(message);
  Drain();
}

void PageService::Dispatch(const Message& message) {
  if (!IsDemand(message.type)) {
    const bool adopts = message.type == MessageType::kAdopt && !message.past;
    if (adopts) {
      Attach(message.page);
    } else if (message.type == MessageType::kGrant || message.type == MessageType::kUpgrade) {
      grants_.AcceptExtent(message);
    }
    instance_.Deliver(message);
    if (adopts || message.type == MessageType::kUpgrade) {
      Mirror(message.page, GrantKind::kUpgrade);
    }
    if (message.type == MessageType::kUpgrade) {
      migratory_.Upgraded(message.page);
    }
    return;
  }
  Busy* busy = Attach(message.page);
  if (busy == nullptr || frames_.ModeOf(busy->frame) == BlockMode::kNull) {
    if (message.type == MessageType::kShip || message.type == MessageType::kInvalidate) {
      grants_.CedeExtent(message, ModeAfter(message));
    } else {
      instance_.Deliver(message);
    }
    if (IsTransactionTable(message.page)) {
      waits_.Signal(shared_.outcomes);
    }
    return;
  }
  PGQUORUM_CHECK(!busy->demand);
  busy->demand = message;
  frames_.SetDemanded(busy->frame, true);
  TryDemand(message.page, *busy);
}

Obstacle PageService::TryDemand(PageId page, Busy& busy) {
  const Message demand = busy.demand.value_or(Message());
  if (demand.type == MessageType::kShip && transfers_ >= transfer_limit_) {
    return Obstacle::kInUse;
  }
  const bool writes = demand.type == MessageType::kWrite || demand.type == MessageType::kRecall;
  const Obstacle obstacle = frames_.Surrender(busy.frame, ModeAfter(demand), writes, surrendered_);
  if (obstacle != Obstacle::kNone) {
    return obstacle;
  }
  busy.demand.reset();
  busy.came_by = GrantKind::kLocal;
  frames_.SetDemanded(busy.frame, false);
  migratory_.Demanded(page, surrendered_.psn);
  instance_.blocks().Sync(page, surrendered_.psn, surrendered_.dirty_from);
  instance_.Deliver(demand);
  for (const Request& request : std::exchange(busy.behind_demand, {})) {
    Acquire(request);
  }
  CarryOutActions();
  if (IsTransactionTable(page) && ModeAfter(demand) == BlockMode::kNull) {  // it is about to change
    waits_.Signal(shared_.outcomes);
  }
  return obstacle;
}

bool PageService::ServeDemands() {
  std::vector<PageId> pages;
  for (const auto& [page, busy] : busy_) {
    if (busy.demand) {
      pages.push_back(page);
    }
  }
  bool flush = false;
  std::vector<uint32_t> dirty;
  for (const PageId page : pages) {
    const Obstacle obstacle = TryDemand(page, Occupy(page));
    flush = flush || obstacle == Obstacle::kRedoNotDurable;
    if (obstacle == Obstacle::kDirty) {
      dirty.push_back(Occupy(page).frame);
    }
  }
  if (flush || !dirty.empty()) {
    peers_.Flush();  // nothing that is ready waits for the disk
  }
  if (flush && failure_.ok()) {
    ++shared_.counters.flushes_for_pages;
    failure_ = storage_.FlushRedo(storage_.redo().end());
  }
  if (!dirty.empty() && failure_.ok()) {
    failure_ = frames_.Write(dirty);
  }
  const bool delivered = Drain();
  DetachIdle();
  return delivered || flush || !dirty.empty();
}

void PageService::NewMembership(const Membership& membership) {
  for (const auto& [page, frame] : std::exchange(pinned_while_frozen_, grants_.ReconcileAll())) {
    frames_.Unpin(frame);
  }
  CarryOutActions();
  failed_replays_.clear();
  replay_bases_.clear();
  recovery_problem_ = Status::Ok();
  instance_.NewMembership(membership);
  for (auto& [page, busy] : busy_) {
    busy.demand.reset();
    frames_.SetDemanded(busy.frame, false);
    for (const Request& request : std::exchange(busy.behind_demand, {})) {
      Acquire(request);
    }
  }
  Drain();
}

void PageService::Forget(uint64_t segment) {
  std::erase_if(busy_, [&](const auto& entry) {
    if (entry.first.segment == segment) {
      frames_.SetDemanded(entry.second.frame, false);
      frames_.Unpin(entry.second.frame);
    }
    return entry.first.segment == segment;
  });
  // The removal can get here before the coordinator's word that the directory is rebuilt.
  std::erase_if(pinned_while_frozen_, [&](const auto& entry) {
    if (entry.first.segment == segment) {
      frames_.Unpin(entry.second);
    }
    return entry.first.segment == segment;
  });
  std::erase_if(acquiring_, [&](const auto& e) { return PageOf(e.second).segment == segment; });
  std::erase_if(past_images_, [&](const auto& entry) { return entry.first.segment == segment; });
  instance_.ForgetSegment(segment);
  Drain();
}

void PageService::TendPastImages() {
  const bool too_many = past_images_.size() > frames_.frame_count() / kFramesPerPastImage;
  const RedoAddress before(too_many ? UINT64_MAX : shared_.write_past_images_before.load());
  RedoAddress oldest;
  for (const auto& [page, past] : past_images_) {
    oldest = oldest ? std::min(oldest, past.redo) : past.redo;
    if (past.redo < before) {
      instance_.blocks().RequestWrite(page);
    }
  }
  // During a checkpoint the address only falls: a past image may have become a dirty frame that the
  // checkpoint had passed.
  if (storage_.latches().TryAcquire(kCheckpointLatch, LatchMode::kShared)) {
    storage_.shared().past_images_from.store(oldest.value());
    storage_.latches().Release(kCheckpointLatch);
  }
  shared_.counters.past_images.store(past_images_.size());
}

void PageService::Tick() {
  transfers_ = 0;
  std::erase_if(acquiring_, [this](const auto& entry) {
    const bool abandoned = !requests_.IsAwaited(entry.second);
    if (abandoned) {
      instance_.blocks().Withdraw(PageOf(entry.second), entry.first);
    }
    return abandoned;
  });
  Drain();
  recovery_problem_ = Status::Ok();
  for (const auto& [page, id] : std::exchange(failed_replays_, {})) {
    Replay(page, id);
  }
  Drain();
  if (instance_.blocks().frames().size() > 2 * std::size_t{frames_.frame_count()}) {
    grants_.ForgetEvicted();
    Drain();
  }
  TendPastImages();
  Drain();
}

// ---- actions --------------------------------------------------------------------------------

void PageService::CarryOutActions() {
  for (std::vector<Action> actions = instance_.TakeActions(); !actions.empty();
       actions = instance_.TakeActions()) {
    for (Action& action : actions) {
      CarryOut(action);
    }
  }
}

bool PageService::Drain() {
  bool delivered = false;
  CarryOutActions();
  while (failure_.ok()) {
    const std::optional<Message> own = instance_.TakeOwnMessage();
    if (!own) {
      break;
    }
    delivered = true;
    Dispatch(*own);
    CarryOutActions();
  }
  return delivered;
}

void PageService::CarryOut(Action& action) {
  const PageId page = action.page;
  switch (action.type) {
    case ActionType::kSendPage:
      ++shared_.counters.pages_sent;
      shared_.counters.past_image_transfers += action.message.past ? 1 : 0;
      ++transfers_;
      action.message.data =
          action.message.recover ? past_images_.at(page).bytes : surrendered_.bytes;
      [[fallthrough]];
    case ActionType::kSend:
      peers_.Send(action.message.to, EnvelopeKind::kMessage, 0, EncodeMessage(action.message));
      return;
    case ActionType::kInstall:
      return Install(action);
    case ActionType::kKeepPast: {
      // Getting a page again does not move the address that its older past image needed.
      Past& past = past_images_.try_emplace(page, Past{{}, surrendered_.dirty_from}).first->second;
      past.bytes = surrendered_.bytes;
      return;
    }
    case ActionType::kPromotePast:
      return PromotePast(page);
    case ActionType::kDropPage:  // the frame has no mode already
      return;
    case ActionType::kDropPast:
      past_images_.erase(page);
      return;
    case ActionType::kReadPage:
      instance_.blocks().PageRead(page, action.id, Psn());
      return Mirror(page, GrantKind::kDisk);
    case ActionType::kReadVersion:
      return ReadVersion(action);
    case ActionType::kGranted:
      return Grant(action);
    case ActionType::kReplay:
      return Replay(page, action.id);
    case ActionType::kUnfrozen:
      for (const auto& [pinned, frame] : std::exchange(pinned_while_frozen_, {})) {
        frames_.Unpin(frame);
      }
      [[fallthrough]];
    default:
      PGQUORUM_CHECK(action.type != ActionType::kWritePage &&
                     action.type != ActionType::kFlushRedo);
      other_action_(action);
  }
}

void PageService::Grant(const Action& action) {
  const Request request = acquiring_.at(action.id);
  acquiring_.erase(action.id);
  const Busy& busy = Occupy(action.page);
  if (request.kind == RequestKind::kPage) {
    ++frames_.Grantees(busy.frame);
    if (!requests_.Finish(request)) {
      --frames_.Grantees(busy.frame);
    }
  } else if (requests_.IsAwaited(request) && --run_pages_missing_.at(request.slot) == 0) {
    requests_.Finish(request);
  }
  instance_.blocks().Release(action.page, action.mode);
  shared_.counters.grants[static_cast<std::size_t>(busy.came_by)].Add(waits_.NowUs() -
                                                                      request.taken_us);
}

// The frame gets the mode and the duty that the protocol has given it.
void PageService::Mirror(PageId page, GrantKind came_by) {
  const Frame& held = *instance_.blocks().Find(page);
  Busy& busy = Occupy(page);
  busy.came_by = came_by;
  if (held.dirty && frames_.IsLoaded(busy.frame)) {
    frames_.MarkDirty(busy.frame);
  }
  frames_.Raise(busy.frame, held.mode);
}

void PageService::Install(const Action& action) {
  if (action.message.recover) {
    replay_bases_[action.page] = action.message.data;
    return;
  }
  migratory_.Arrived(action.page, action.psn);
  frames_.Fill(Occupy(action.page).frame, action.message.data);
  Mirror(action.page,
         action.message.mode == BlockMode::kShared ? GrantKind::kShared : GrantKind::kExclusive);
}

void PageService::PromotePast(PageId page) {
  const Result<uint32_t> frame = frames_.Pin(page);
  if (!frame.ok()) {
    failure_ = frame.status();
    return;
  }
  const auto past = past_images_.extract(page);
  frames_.Fill(frame.value(), past.mapped().bytes);
  frames_.MarkDirty(frame.value(), past.mapped().redo);
  frames_.Raise(frame.value(), BlockMode::kShared);
  frames_.Unpin(frame.value());
}

void PageService::ReadVersion(const Action& action) {
  PageRoom room;
  storage_.pages().NoticeRemovals();
  Result<PageCheck> check = PageCheck::kEmpty;
  const auto read = [&] {
    check = storage_.segments().Read(action.page, room.bytes);
    return check.status();
  };
  if (!storage_.Retry(read).ok()) {
    failure_ = check.status();
    return;
  }
  // No dead instance was writing it, so this is no torn page: an older image must not hide it.
  const bool damaged = check.value() == PageCheck::kDamaged;
  instance_.VersionRead(action.page, action.id,
                        Psn(damaged ? UINT64_MAX : HeaderOf(room.bytes).psn));
}

void PageService::Replay(PageId page, uint64_t id) {
  std::vector<std::string_view> bases = {replay_bases_[page]};
  if (const auto own = past_images_.find(page); own != past_images_.end()) {
    bases.emplace_back(own->second.bytes);
  }
  const Result<DeadRedo::Replayed> replayed = dead_redo_.Replay(page, bases);
  const Result<uint32_t> frame = replayed.ok() ? frames_.Pin(page) : replayed.status();
  if (!frame.ok()) {
    recovery_problem_ = frame.status();
    failed_replays_.emplace_back(page, id);
    return;
  }
  replay_bases_.erase(page);
  frames_.Fill(frame.value(), replayed.value().bytes);
  instance_.Replayed(page, id, replayed.value().psn, replayed.value().on_disk);
  if (replayed.value().psn > replayed.value().on_disk) {
    frames_.MarkDirty(frame.value());
  }
  frames_.Raise(frame.value(), BlockMode::kExclusive);
  frames_.Unpin(frame.value());
  ++shared_.counters.pages_recovered;
}

}  // namespace pgquorum::fusion
