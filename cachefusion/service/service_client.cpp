#include "cachefusion/service/service_client.h"

#include "base/atomics.h"
#include "base/check.h"
#include "cachefusion/storage/format.h"

#include "base/pure.h"

namespace pgquorum::fusion {

Status ServiceClient::MayGoOn(uint64_t since_us) {
  return shared_.stopped.load()
             ? Status::Error(kErrStorageClosed, "this fusion instance has stopped")
             : waits_.MayGoOn(waits_.NowUs() - since_us);
}

Status ServiceClient::Ask(RequestKind kind, const CallArguments& arguments,
                          const std::function<bool()>& give_up) {
  slot_.kind.store(kind);
  for (std::size_t i = 0; i < arguments.size(); ++i) {
    slot_.arguments[i].store(arguments[i]);
  }
  const uint32_t asked = slot_.request.fetch_add(1) + 1;
  shared_.asked[mine_ / 64 % ServiceShared::kAskedWords].fetch_or(uint64_t{1} << mine_ % 64);
  waits_.WakeService();
  const uint64_t since = waits_.NowUs();
  while (slot_.request.load() == asked) {
    const bool gives_up = give_up && give_up();
    if (Status status = gives_up ? Status::Ok() : MayGoOn(since); gives_up || !status.ok()) {
      uint32_t expected = asked;
      return slot_.request.compare_exchange_strong(expected, asked + 3) ? status : Status::Ok();
    }
    waits_.Sleep(slot_.request, asked);
  }
  return Status::Ok();
}

Status ServiceClient::Await(Event& event, const std::function<bool()>& done) {
  for (uint64_t since = 0;;) {
    const uint32_t seen = event.count.load();
    if (done()) {
      return Status::Ok();
    }
    since = since == 0 ? waits_.NowUs() : since;
    if (Status status = MayGoOn(since); !status.ok()) {
      return status;
    }
    event.sleepers.fetch_add(1);
    waits_.Sleep(event.count, seen);
    event.sleepers.fetch_sub(1);
  }
}

Status ServiceClient::RequestPage(PageId page, BlockMode mode) {
  return Ask(RequestKind::kPage, {page.segment, page.block, static_cast<uint64_t>(mode), 0});
}

Status ServiceClient::RequestRun(PageId first, uint32_t count, BlockMode mode) {
  return Ask(RequestKind::kPageRun,
             {first.segment, first.block, static_cast<uint64_t>(mode), count});
}

Status ServiceClient::ForgetSegment(uint64_t segment) {
  return Ask(RequestKind::kForgetSegment, {segment, 0, 0, 0});
}

// An error only spoils that cut.
void ServiceClient::AwaitResume() {
  if (shared_.paused.load()) {
    (void)AwaitProgress([this] { return !shared_.paused.load(); });
  }
}

Result<std::string> ServiceClient::AskForReply(RequestKind kind, const CallArguments& arguments,
                                               std::string_view body) {
  PGQUORUM_CHECK(body.size() <= slot_.body.size());
  slot_.body_size.store(static_cast<uint32_t>(body.copy(slot_.body.data(), body.size())));
  Status asked = Ask(kind, arguments);
  slot_.body_size.store(0);
  if (!asked.ok()) {
    return asked;
  }
  return std::string(slot_.reply.data(), slot_.reply_size);
}

Result<std::string> ServiceClient::CallPrimary(const CallArguments& arguments,
                                               std::string_view body) {
  return AskForReply(RequestKind::kCallPrimary, arguments, body);
}

Result<std::string> ServiceClient::Call(InstanceId callee, CallArguments arguments,
                                        std::string_view body) {
  arguments.back() = callee.value();
  return AskForReply(RequestKind::kCallOne, arguments, body);
}

Status ServiceClient::Tell(InstanceId callee, CallArguments arguments) {
  arguments.back() = callee.value();
  return Ask(RequestKind::kTellOne, arguments);
}

Status ServiceClient::CallOthers(const CallArguments& arguments,
                                 const std::function<bool()>& give_up) {
  return Ask(RequestKind::kCallOthers, arguments, give_up);
}

Result<LockResult> ServiceClient::Lock(ResourceId resource, LockMode mode, bool wait,
                                       const std::function<bool()>& give_up) {
  bool gave_up = false;
  const Status asked =
      Ask(RequestKind::kLock,
          {resource.space, resource.key, static_cast<uint64_t>(mode), wait ? 1U : 0U},
          [&] { return gave_up = give_up(); });
  if (!asked.ok()) {
    return asked;
  }
  return gave_up ? LockResult::kCancelled : static_cast<LockResult>(slot_.reply[0]);
}

Status ServiceClient::Unlock(ResourceId resource, LockMode mode, std::string_view value) {
  slot_.body_size.store(static_cast<uint32_t>(value.copy(slot_.body.data(), LockValue::kSize)));
  Status asked =
      Ask(RequestKind::kUnlock, {resource.space, resource.key, static_cast<uint64_t>(mode), 0});
  slot_.body_size.store(0);
  return asked;
}

void ServiceClient::BroadcastClock(uint64_t scn) {
  RaiseTo(shared_.clock_wanted, scn);
  if (shared_.clock_everywhere.load() < scn) {
    waits_.WakeService();
  }
}

Status ServiceClient::AwaitEcho(uint64_t scn) {
  return AwaitProgress([&] { return shared_.clock_everywhere.load() >= scn; });
}

Status ServiceClient::AwaitOutcome(const std::function<bool()>& known) {
  return Await(shared_.outcomes, known);
}

Status ServiceClient::AwaitProgress(const std::function<bool()>& done) {
  return Await(shared_.progress, done);
}

uint64_t ServiceClient::OldestTransaction(InstanceId instance) const {
  return shared_.oldest_transaction[(instance.value() - 1U) % kMaxInstances].load();
}

void ServiceClient::BeginRowWait(TxWord holder) {
  slot_.wait.store(0);
  slot_.holder.store(holder.bits());
  slot_.wait.store(shared_.waits.fetch_add(1) + 1);
}

}  // namespace pgquorum::fusion
