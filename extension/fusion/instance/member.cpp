#include "extension/fusion/instance/member.h"

#include <linux/futex.h>
#include <sys/eventfd.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <climits>
#include <optional>

#include "cachefusion/storage/votes.h"
#include "extension/fusion/engine/memory.h"
#include "extension/fusion/engine/settings.h"
#include "extension/fusion/engine/storage_lock.h"

extern "C" {
#include "access/xact.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "postmaster/interrupt.h"
#include "storage/pmsignal.h"
#include "utils/timestamp.h"
#include "utils/wait_event.h"
}

#include "extension/member/commit_gate.h"
#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"
#include "pgcommon/guc.h"
#include "pgcommon/shmem.h"

namespace pgquorum::fusion::server {
namespace {

class FutexWaits final : public Waits {
 public:
  bool without_limit = false;

  void WakeService() override {
    Member().service_awake.store(true);
    if (Member().service_sleeps.load() && Member().service_sleeps.exchange(false)) {
      eventfd_write(Member().roster.wake_fd, 1);
    }
  }
  void Sleep(std::atomic<uint32_t>& word, uint32_t seen) override {
    const timespec longest = {0, kLongestSleepNs};
    pgstat_report_wait_start(PG_WAIT_EXTENSION);
    syscall(SYS_futex, &word, FUTEX_WAIT, seen, &longest, nullptr, 0);
    pgstat_report_wait_end();
  }
  void WakeAll(std::atomic<uint32_t>& word) override {
    syscall(SYS_futex, &word, FUTEX_WAKE, INT_MAX, nullptr, nullptr, 0);
  }
  uint64_t NowUs() override { return shmem::BootTimeNs() / 1000; }

  Status MayGoOn(uint64_t waited_us) override {
    if (!PostmasterIsAlive()) {
      return Status::Error("57P01", "the server is going down");
    }
    if (without_limit) {
      return Status::Ok();
    }
    if (waited_us > kCancelDelayUs &&
        (QueryCancelPending != 0 || ProcDiePending != 0 || ShutdownRequestPending != 0)) {
      return Status::Error("57014", "canceling the wait for another fusion instance");
    }
    if (waited_us / 1000 > static_cast<uint64_t>(guc::fusion_transfer_timeout)) {
      return Status::Error("RX303", "timed out waiting for another fusion instance")
          .WithHint("system.fusion_members shows whether one is evicted or being recovered.");
    }
    return Status::Ok();
  }

 private:
  static constexpr long kLongestSleepNs = 100'000'000;
  // Most waits end sooner, and PostgreSQL then reports the interrupt with its true reason.
  static constexpr uint64_t kCancelDelayUs = 250'000;
};

FutexWaits& TheWaits() {
  static FutexWaits waits;
  return waits;
}

const shared::NodeView* ReadNodeView() {
  static shared::NodeView view;  // too large for the stack
  return shmem::Attach()->node.Read(view) ? &view : nullptr;
}

}  // namespace

bool IsInstance() {
  return Memory() != nullptr && Memory()->clustered;
}

bool StandbysMayJoin() {
  return IsInstance() &&
         (Member().roster.standbys_join.load() || Member().roster.applied.sequence() == 0);
}

bool IsStandbyTransaction() {
  return IsInstance() && TransactionStartedDuringRecovery();
}

bool IsSettledPrimary() {
  return !RecoveryInProgress() && commit_gate::IsOpen();
}

MemberMemory& Member() {
  return Memory()->member;
}

ServiceMemory ServiceMemoryHere() {
  return {Member().service, ServiceSlots()};
}

StorageFiles Files() {
  return {StorageFileSystem(), Directory()};
}

Waits& ServerWaits() {
  return TheWaits();
}

ServiceClient& Client() {
  static ServiceClient client(ServiceMemoryHere(), static_cast<std::size_t>(compat::MyProcNumber()),
                              TheWaits());
  return client;
}

void WaitWithoutLimit(bool without_limit) {
  TheWaits().without_limit = without_limit;
}

void CloseVoteOfEndedLife() {
  if (!Member().joined.load()) {
    return;
  }
  const RosterEntry& self = Member().self;
  pg::ErrorText ignored = {};  // the others then wait for another proof
  pg::Attempt(
      [&]() -> Status {
        const Result<bool> ended = HasLifeEnded(Directory(), self.boot);
        return ended.ok() && ended.value()
                   ? RenewVote(PosixFileSystem(), Directory(), self.instance, self.boot, false,
                               GetCurrentTimestamp())
                         .status()
                   : ended.status();
      },
      ignored);
}

Result<Roster> AppliedRoster(uint64_t* version) {
  shared::RosterValue value;
  if (!Member().roster.applied.Read(value)) {
    return Status::Error("55000", "this node has not caught up with the cluster yet");
  }
  if (version != nullptr) {
    *version = value.version;
  }
  return DecodeRoster(value.view());
}

const shared::MemberView* FindNode(uint64_t node) {
  const shared::NodeView* view = ReadNodeView();
  for (uint32_t i = 0; view != nullptr && i < view->member_count; ++i) {
    if (view->members[i].raft_node_id == node) {
      return &view->members[i];
    }
  }
  return nullptr;
}

bool AwaitsPromotion() {
  const shared::NodeView* view = IsInstance() ? ReadNodeView() : nullptr;
  return view != nullptr &&
         (view->primary_id == shmem::Attach()->boot.raft_node_id || view->member_count <= 1);
}

const char* PrimaryHint() {
  static char hint[sizeof(shared::Name) + sizeof(shared::Host) + 64];
  const shared::NodeView* view = ReadNodeView();
  if (view == nullptr || view->primary_id == 0) {
    return "Use the primary.";
  }
  snprintf(hint, sizeof(hint), "Use the primary, \"%s\" (%s:%u).", view->primary_name.data,
           view->primary_host.data, view->primary_port);
  return hint;
}

}  // namespace pgquorum::fusion::server
