#include "cachefusion/service/service.h"

#include <algorithm>
#include <utility>

#include "cachefusion/wire/codec.h"

#include "base/pure.h"

namespace pgquorum::fusion {

Service::Service(const RosterEntry& self, const InstanceOptions& options, Storage& storage,
                 const StorageFiles& files, ServiceMemory memory, Network& network, Waits& waits)
    : self_(self.instance),
      storage_(storage),
      memory_(memory),
      waits_(waits),
      instance_(self.instance, self.incarnation, options),
      requests_(memory, waits),
      locks_(self.instance, instance_.locks(), requests_, memory.shared),
      peers_(self.instance, self.incarnation, memory, storage.shared().scn, network, waits),
      dead_redo_(storage, files),
      pages_(instance_, storage, dead_redo_, peers_, requests_, memory.shared, waits,
             [this](const Action& action) { OnAction(action); }) {}

void Service::SetRoster(const Roster& roster) {
  const bool new_epoch = roster.epoch != roster_.epoch;
  roster_ = roster;
  if (!new_epoch) {
    return;
  }
  const Membership membership = roster.ToMembership();
  peers_.NewMembership(membership);
  removals_.NewEpoch(peers_.others());
  dead_redo_.Clear();
  scan_problem_ = Status::Ok();
  for (auto& [id, errand] : errands_) {
    errand.begun = false;
  }
  pages_.NewMembership(membership);
  for (const auto& [from, envelope] : std::exchange(early_, {})) {
    failure_ = failure_.ok() ? Open(from, envelope) : failure_;
  }
}

void Service::Receive(InstanceId from, std::string_view datagram) {
  const Result<std::vector<Envelope>> envelopes = peers_.Receive(from, datagram);
  if (!envelopes.ok()) {
    failure_ = envelopes.status();
    return;
  }
  for (const Envelope& envelope : envelopes.value()) {
    failure_ = failure_.ok() ? Open(from, envelope) : failure_;
  }
}

Status Service::Open(InstanceId from, const Envelope& envelope) {
  if (envelope.epoch > roster_.epoch) {
    early_.emplace_back(from, envelope);
  }
  if (envelope.epoch != roster_.epoch) {
    return Status::Ok();
  }
  if (envelope.kind == EnvelopeKind::kMessage) {
    Result<Message> message = DecodeMessage(envelope.body);
    if (message.ok() && removals_.Filter(from, message.value())) {
      pages_.Deliver(message.value());
    }
    return message.status();
  }
  if (envelope.kind == EnvelopeKind::kReply) {
    Reply({self_, envelope.epoch, envelope.id}, envelope.body);
    return Status::Ok();
  }
  const Result<CallArguments> arguments =
      DecodeArguments(std::string_view(envelope.body).substr(0, sizeof(CallArguments)));
  if (arguments.ok() && envelope.kind == EnvelopeKind::kForgot) {
    Forget(envelope.id, arguments.value()[0], from);
  } else if (arguments.ok()) {
    calls_.push_back({from, envelope.epoch, envelope.id, arguments.value(),
                      envelope.body.substr(sizeof(CallArguments))});
  }
  return arguments.status();
}

void Service::Reply(const Call& call, std::string reply) {
  if (call.epoch != roster_.epoch) {
    return;  // the caller asks again
  }
  if (call.from != self_) {
    peers_.Send(call.from, EnvelopeKind::kReply, call.id, std::move(reply));
  } else if (const auto errand = errands_.find(call.id);
             errand != errands_.end() && --errand->second.replies_missing == 0) {
    requests_.Finish(errand->second.request, reply);
  }
}

void Service::TellPrimary(const CallArguments& arguments) {
  if (const InstanceId owner = peers_.CatalogOwner()) {
    peers_.Send(owner, EnvelopeKind::kCall, 0, EncodeArguments(arguments));
  }
}

void Service::Forget(uint64_t id, uint64_t segment, InstanceId from) {
  if (!removals_.Note(id, segment, from)) {
    return;
  }
  pages_.Forget(segment);
  if (Status forgotten = storage_.ForgetSegment(segment); !forgotten.ok()) {
    failure_ = std::move(forgotten);
    return;
  }
  peers_.others().ForEach([&](InstanceId peer) {
    peers_.Send(peer, EnvelopeKind::kForgot, id, EncodeArguments({segment, 0, 0, 0}));
  });
}

void Service::Begin(uint64_t id, Errand& errand) {
  const CallArguments& arguments = errand.request.arguments;
  if (errand.request.kind == RequestKind::kForgetSegment) {
    // A dead thread cannot log the removal.
    errand.begun = unfrozen() && roster_.ToMembership().dead_threads.empty();
    if (errand.begun) {
      Forget(id, arguments[0], InstanceId());
    }
    return;
  }
  InstanceSet called = peers_.others();
  if (errand.request.kind == RequestKind::kCallPrimary) {
    const bool here = memory_.shared.catalog.owned.load();
    called = InstanceSet(InstanceSet::Bit(here ? self_ : peers_.CatalogOwner()));
  }
  const bool tells = errand.request.kind == RequestKind::kTellOne;
  if (tells || errand.request.kind == RequestKind::kCallOne) {
    const InstanceId callee(static_cast<uint8_t>(arguments.back()));
    called = InstanceSet(callee == self_ || called.Has(callee) ? InstanceSet::Bit(callee) : 0);
  }
  errand.begun = !called.empty() || errand.request.kind != RequestKind::kCallPrimary;
  errand.replies_missing = tells ? 0 : called.size();
  called.ForEach([&](InstanceId callee) {
    if (callee == self_) {
      calls_.push_back({self_, roster_.epoch, id, arguments, errand.request.body});
    } else {
      peers_.Send(callee, EnvelopeKind::kCall, id,
                  EncodeArguments(arguments) + errand.request.body);
    }
  });
}

void Service::RunErrands() {
  std::erase_if(errands_, [this](const auto& e) { return !requests_.IsAwaited(e.second.request); });
  for (auto& [id, errand] : errands_) {
    if (!errand.begun) {
      Begin(id, errand);
    }
    if (errand.begun && errand.replies_missing == 0 && !removals_.IsOpen(id) && failure_.ok()) {
      requests_.Finish(errand.request);
    }
  }
}

void Service::OnAction(const Action& action) {
  if (action.type == ActionType::kScanRedo) {
    dead_redo_.BeginScan(roster_.Find(action.thread)->instance, action.thread);
  } else if (action.type == ActionType::kRecovered) {
    dead_redo_.Clear();
  } else if (action.type == ActionType::kRetireRedo) {
    retired_in_ = roster_.epoch;
  } else if (action.type == ActionType::kLockEnded) {
    locks_.OnEnded(action);
  } else if (action.type == ActionType::kVictim) {
    victims_.emplace_back(action.id);
    for (ServiceSlot& slot : memory_.slots) {
      if (const uint64_t attempt = slot.table_request.attempt.load();
          PassiveWait(attempt) == victims_.back()) {
        slot.table_request.victim.store(attempt);
      }
      if (slot.wait.load() == action.id && slot.victim.exchange(action.id) != action.id) {
        ++memory_.shared.counters.deadlocks;
      }
    }
    waits_.Signal(memory_.shared.outcomes);
  }
}

void Service::ContinueScan() {
  const Result<std::optional<DeadRedo::Scanned>> scanned = dead_redo_.ContinueScan();
  scan_problem_ = scanned.status();
  if (!scanned.ok()) {
    return;
  }
  if (const std::optional<DeadRedo::Scanned>& thread = scanned.value()) {
    instance_.RedoScanned(thread->thread, roster_.epoch.value(), thread->marks);
    pages_.Drain();
  }
}

void Service::Tick(std::span<const LocalWait> local) {
  victims_.clear();
  peers_.Tick();
  peers_.ShareLoads(instance_.affinity(), instance_.map().masters());
  pages_.Tick();
  std::vector<WaitEdge> edges = WaitEdges(self_, memory_.slots, local);
  const std::size_t waits =
      locks_.waiting() +
      static_cast<std::size_t>(std::ranges::count_if(
          edges, [](const WaitEdge& edge) { return edge.wait.value() < kPassiveWait; }));
  // A cycle that enters this instance must leave it again.
  instance_.SetLocalEdges(waits == 0 ? std::vector<WaitEdge>() : std::move(edges));
  instance_.Tick();
  pages_.Drain();
  if (dead_redo_.scanning() && !Scans()) {
    ContinueScan();
  }
  ServiceCounters& counters = memory_.shared.counters;
  const Directory& directory = instance_.block_master().directory();
  counters.directory_entries.store(directory.size() + directory.extents().size());
  std::ranges::copy(instance_.blocks().counters().shipped_by_writers,
                    counters.sent_by_writers.begin());
  counters.remastered.store(instance_.remastered());
  counters.pages_to_recover.store(instance_.recovery().pages_left());
  counters.global_locks.store(instance_.locks().locks().size());
  counters.lock_waits.store(waits);
  counters.epoch.store(roster_.epoch.value());
  counters.frozen.store(instance_.frozen());
}

void Service::Turn(const LocalStatus& local) {
  for (const Request& request : requests_.TakeNew()) {
    if (request.kind == RequestKind::kPage) {
      pages_.Serve(request);
    } else if (request.kind == RequestKind::kPageRun) {
      pages_.ServeRun(request);
    } else if (request.kind == RequestKind::kLock || request.kind == RequestKind::kUnlock) {
      locks_.Add(request);
    } else {
      errands_.emplace(++last_errand_, Errand{request});
    }
  }
  if (Scans()) {
    ContinueScan();
  }
  while (locks_.Continue() && failure().ok()) {
    pages_.Drain();
  }
  RunErrands();
  peers_.Exchange(local);
  more_demands_ = pages_.ServeDemands();
  peers_.Flush();
}

}  // namespace pgquorum::fusion
