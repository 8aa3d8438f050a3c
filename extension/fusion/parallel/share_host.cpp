#include "extension/fusion/parallel/share_host.h"

#include "extension/fusion/engine/engine.h"
#include "extension/fusion/parallel/protocol.h"

extern "C" {
#include "postmaster/bgworker.h"
#include "storage/dsm.h"
#include "storage/proc.h"
#include "storage/shm_mq.h"
}

#include "pgcommon/guard.h"
#include "pgcommon/worker.h"

namespace pgquorum::fusion::server {
namespace {

// Less than the time after which a wait for the service notices a cancel request by itself.
constexpr uint64_t kLongestWaitUs = 150'000;

std::string Gone() {
  return {static_cast<char>(ShareMessage::kGone)};
}

}  // namespace

bool ShareHost::Start(Share& share) {
  const std::string request = std::move(share.request);
  if (Memory()->state.load() != OpenState::kOpen) {
    return false;
  }
  const Status made = pg::Try([&] {
    share.segment = dsm_create(kShareQueueBytes + request.size(), 0);
    auto* memory = static_cast<char*>(dsm_segment_address(share.segment));
    request.copy(memory + kShareQueueBytes, request.size());
    shm_mq* queue = shm_mq_create(memory, kShareQueueBytes);
    shm_mq_set_receiver(queue, MyProc);

    BackgroundWorker worker =
        pg::Helper("pgquorum", "pgquorum_fusion_share_main", "pgquorum fusion query");
    worker.bgw_start_time = BgWorkerStart_ConsistentState;
    worker.bgw_notify_pid = 0;
    const ShareWorkerArguments arguments = {dsm_segment_handle(share.segment),
                                            static_cast<uint32_t>(request.size())};
    memcpy(worker.bgw_extra, &arguments, sizeof(arguments));
    if (RegisterDynamicBackgroundWorker(&worker, &share.worker)) {
      share.queue = shm_mq_attach(queue, share.segment, share.worker);
      ++Member().service.counters.query_workers;
    }
  });
  return made.ok() && share.queue != nullptr;
}

std::string ShareHost::NextMessage(Share& share) {
  Size size = 0;
  void* bytes = nullptr;
  shm_mq_result result = SHM_MQ_DETACHED;
  if (share.queue != nullptr) {
    (void)pg::Try([&] { result = shm_mq_receive(share.queue, &size, &bytes, true); });
  }
  if (result == SHM_MQ_SUCCESS) {
    return {static_cast<const char*>(bytes), size};
  }
  return result == SHM_MQ_WOULD_BLOCK ? std::string() : Gone();
}

void ShareHost::End(Shares::iterator share) {
  if (share->second.queue != nullptr) {
    shm_mq_detach(share->second.queue);
    TerminateBackgroundWorker(share->second.worker);
    pfree(share->second.worker);
    --Member().service.counters.query_workers;
  }
  if (share->second.segment != nullptr) {
    dsm_detach(share->second.segment);
  }
  shares_.erase(share);
}

void ShareHost::EndAll() {
  while (!shares_.empty()) {
    End(shares_.begin());
  }
}

void ShareHost::Answer(Service& service, const Service::Call& call) {
  const auto step = static_cast<ShareStep>(call.arguments[1] & UINT32_MAX);
  const uint64_t offset = call.arguments[1] >> 32;
  const std::pair key(call.from, call.arguments[2]);
  const auto found = step == ShareStep::kAppend && offset == 0 ? shares_.try_emplace(key).first
                                                               : shares_.find(key);
  if (found == shares_.end()) {
    return service.Reply(call, Gone());
  }
  Share& share = found->second;
  if (step == ShareStep::kWait) {
    share.waiting = call;
    share.waits_until_us = ServerWaits().NowUs() + kLongestWaitUs;
  } else if (step == ShareStep::kPoll) {
    service.Reply(call, NextMessage(share));
  } else if (step == ShareStep::kAppend && offset == share.request.size()) {
    share.request += call.body;
    service.Reply(call, {});
  } else if (step == ShareStep::kStart && Start(share)) {
    service.Reply(call, {});
  } else {
    End(found);
    service.Reply(call, Gone());
  }
}

void ShareHost::Continue(Service& service) {
  for (auto& [key, share] : shares_) {
    if (!share.waiting) {
      continue;
    }
    std::string message = NextMessage(share);
    if (!message.empty() || ServerWaits().NowUs() >= share.waits_until_us) {
      service.Reply(*share.waiting, std::move(message));
      share.waiting.reset();
    }
  }
}

}  // namespace pgquorum::fusion::server
