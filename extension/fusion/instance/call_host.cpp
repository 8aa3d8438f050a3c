#include "extension/fusion/instance/call_host.h"

#include <algorithm>
#include <utility>

#include "cachefusion/service/table_lock_rules.h"
#include "extension/fusion/standby/notifications.h"

extern "C" {
#include "miscadmin.h"
}

#include "pgcommon/compat_stats.h"
#include "pgcommon/guard.h"
#include "pgcommon/guc.h"

namespace pgquorum::fusion::server {
namespace {

void AddRowCountsOfCall(const CallArguments& a) {
  const caches::TableCounts counts = {.database = static_cast<Oid>(a[1] >> 32),
                                      .table = static_cast<Oid>(a[1]),
                                      .dead = static_cast<int64_t>(a[2] >> 32),
                                      .inserted = static_cast<int64_t>(a[2] & UINT32_MAX),
                                      .changed = static_cast<int64_t>(a[3])};
  if (!pg::Try([&] { compat::AddRowCounts(counts); }).ok()) {
    LWLockReleaseAll();  // out of memory, which costs only these counts
  }
}

bool BeginsNotifying(const CallArguments& arguments) {
  return arguments[0] == kNotify && NotifyStepOf(arguments) <= NotifyStep::kPrepare &&
         arguments[3] == 0;
}

}  // namespace

void CallHost::Add(const Service::Call& call) {
  switch (call.arguments[0]) {
    case kCountRows:
      return AddRowCountsOfCall(call.arguments);
    case kIdentify:
      return Reply({call}, ReservedValues{static_cast<int64_t>(Member().self.incarnation.value())});
    case kReserveValues:
      return Enqueue({call});
    case kSetValue:
    case kNotify:
      return AddOnce(call);
    default:
      return Reply({call}, Status::Error("0A000", "the primary runs an older pgquorum"));
  }
}

void CallHost::AddOnce(const Service::Call& call) {
  ByteReader in(call.body);
  Job job = {call, {in.U64(), in.U64(), in.U64(), in.U64()}};
  if (!in.ok()) {
    return Reply(job, Status::Error("RX321", "the call to the primary cannot be read"));
  }
  if (job.id.primary != 0 && job.id.primary != Member().self.incarnation.value()) {
    return Reply(job, SetValueInDoubt("the primary has changed"));
  }
  job.caller = ProcessOwner(call.from, job.id.process);
  job.call.body.erase(0, sizeof(CallId));
  LatestCall& latest = latest_[job.caller];
  latest.call = {call.from, call.epoch, call.id};
  if (std::exchange(latest.id, job.id) != job.id) {
    latest.reply.clear();
    // Its caller has given it up. Only the outcome of its notifications still matters.
    waiting_.remove_if([&](const Job& old) {
      return old.caller == job.caller &&
             (old.call.arguments[0] == kSetValue || BeginsNotifying(old.call.arguments));
    });
    Enqueue(std::move(job));
  } else if (!latest.reply.empty()) {
    service_.Reply(call, latest.reply);
  }
}

void CallHost::Enqueue(Job job) {
  // One of each backend, unless callers have given up. A commit does not stay, and is never
  // refused.
  if (waiting_.size() < kMaxInstances * static_cast<std::size_t>(MaxBackends) ||
      (job.call.arguments[0] == kNotify &&
       NotifyStepOf(job.call.arguments) == NotifyStep::kCommit)) {
    waiting_.push_back(std::move(job));
  } else {
    Refuse(job, "too many calls wait for the primary");
  }
}

void CallHost::Reply(const Job& job, const Result<ReservedValues>& result) {
  if (!job.caller) {
    service_.Reply(job.call, EncodeCallReply(result));
  } else if (LatestCall& latest = latest_[job.caller]; latest.id == job.id) {
    latest.reply = EncodeCallReply(result);
    service_.Reply(latest.call, latest.reply);
  }
}

void CallHost::Refuse(const Job& job, const char* reason) {
  ++Member().call_counters.refused;
  Reply(job, Status::Error("53400", reason));
}

CallHost::Helper* CallHost::FindHelper(uint64_t database) {
  constexpr int kHelpersOfDatabase = 2;
  const auto idle = [this](const Helper& h) {
    return h.process.serves() && !h.job && &h != notifier_.helper;
  };
  const auto fits = [&](const Helper& h) { return h.process.serves() && h.database == database; };
  auto* helper =
      std::ranges::find_if(helpers_, [&](const Helper& h) { return idle(h) && fits(h); });
  if (helper != helpers_.end()) {
    return helper;
  }
  const auto fitting = std::ranges::count_if(helpers_, fits);
  helper = std::ranges::find_if(helpers_, [](const Helper& h) { return !h.process.started(); });
  if (helper != helpers_.end() && fitting < kHelpersOfDatabase) {
    CallMailbox& mailbox = Member().calls[PlaceOf(*helper)];
    helper->database = mailbox.arguments[1] = database;
    if (helper->process.Start(mailbox, PlaceOf(*helper), "pgquorum_fusion_sequence_main",
                              "pgquorum fusion sequence")) {
      return helper;
    }
  }
  if (helper = std::ranges::find_if(helpers_, idle); fitting == 0 && helper != helpers_.end()) {
    helper->process.Dismiss();
  }
  return nullptr;
}

bool CallHost::HandOut(const Job& job) {
  if (Helper* helper = FindHelper(job.call.arguments[1])) {
    if (job.call.arguments[0] == kNotify) {
      notifier_ = {helper, job.caller, job.id.life};
    }
    Order(*helper, job);
  } else if (std::ranges::any_of(helpers_, [](const Helper& h) { return h.process.started(); })) {
    return false;
  } else {
    Refuse(job, "the primary needs a higher max_worker_processes to serve other instances");
  }
  return true;
}

void CallHost::Order(Helper& helper, const Job& job) {
  CallMailbox& mailbox = Member().calls[PlaceOf(helper)];
  mailbox.arguments = job.call.arguments;
  mailbox.size =
      static_cast<uint32_t>(job.call.body.copy(mailbox.bytes.data(), mailbox.bytes.size()));
  helper.job = job;
  helper.process.Order();
}

// The helper has replied, or has ended.
void CallHost::Finish(Helper& helper) {
  const Job job = std::exchange(helper.job, std::nullopt).value_or(Job());
  const CallMailbox& mailbox = Member().calls[PlaceOf(helper)];
  Result<ReservedValues> result =
      Status::Error("40001", "the primary could not serve this instance");
  if (!helper.process.busy()) {
    result = DecodeCallReply({mailbox.bytes.data(), mailbox.size});
  } else if (job.call.arguments[0] == kSetValue) {
    result = SetValueInDoubt("the primary's worker has ended");
  }
  if (&helper == notifier_.helper) {
    const NotifyStep step = NotifyStepOf(job.call.arguments);
    notifier_.prepared = step == NotifyStep::kPrepare;
    notifier_.replied_at_us = ServerWaits().NowUs();
    if (!result.ok() && step == NotifyStep::kCommit) {
      DisconnectListeners(static_cast<Oid>(helper.database));
    }
    if (!result.ok() || step > NotifyStep::kPrepare) {
      notifier_ = {};
    }
  }
  Reply(job, result);
}

void CallHost::ContinueNotifier(const Job& job) {
  if (notifier_.caller == job.caller) {
    return Order(*notifier_.helper, job);
  }
  // The last primary may have sent them, so they are not sent again.
  if (NotifyStepOf(job.call.arguments) == NotifyStep::kCommit) {
    DisconnectListeners(static_cast<Oid>(job.call.arguments[1]));
  }
  Reply(job, Status::Error("40001", "the primary no longer has the notifications"));
}

// Listeners go before the helper's lock does, so none hears a later notification.
void CallHost::AbandonNotifier() {
  if (notifier_.prepared) {
    DisconnectListeners(static_cast<Oid>(notifier_.helper->database));
  }
  notifier_.helper->process.Dismiss();
  notifier_ = {};
}

void CallHost::Continue() {
  for (Helper& helper : helpers_) {
    if (helper.job && !helper.process.busy()) {
      Finish(helper);
    }
  }
  bool has_helpers = true;
  waiting_.remove_if([&](const Job& job) {
    const auto serves_caller = [&](const Helper& h) {
      return h.job && h.job->caller == job.caller;
    };
    const bool begins = BeginsNotifying(job.call.arguments);
    if (job.caller && std::ranges::any_of(helpers_, serves_caller)) {
      return false;
    }
    if (begins && notifier_.caller == job.caller) {
      AbandonNotifier();  // the outcome of its last transaction has not arrived
    } else if (begins && notifier_.helper != nullptr) {
      return false;
    }
    if (job.call.arguments[0] == kNotify && !begins) {
      ContinueNotifier(job);
      return true;
    }
    has_helpers = has_helpers && HandOut(job);
    return has_helpers;
  });
  Member().call_counters.queued.store(waiting_.size());
}

void CallHost::Tick(const Roster& roster) {
  waiting_.remove_if(
      [&](const Job& job) { return job.caller && HasOutcomes(roster, Incarnation(job.id.life)); });
  for (Helper& helper : helpers_) {
    const bool ended = helper.process.HasEnded();
    if (helper.job && ended) {
      Finish(helper);
    } else if (!helper.job && &helper != notifier_.helper) {
      helper.process.TickUnused();
    }
  }
  if (notifier_.helper != nullptr && !notifier_.helper->job &&
      (!notifier_.helper->process.started() || HasOutcomes(roster, Incarnation(notifier_.life)) ||
       std::cmp_greater((ServerWaits().NowUs() - notifier_.replied_at_us) / 1000,
                        guc::fusion_transfer_timeout))) {
    AbandonNotifier();
  }
}

}  // namespace pgquorum::fusion::server
