// What an instance does for a backup that runs on any instance (cluster_backup.h). Both the hold on
// its redo and the pause end by themselves, so a backup that dies leaves nothing behind.
#pragma once

#include <cstdint>
#include <string>

#include "cachefusion/service/envelope.h"
#include "cachefusion/service/service.h"
#include "cachefusion/tx/transactions.h"

namespace pgquorum::fusion {

// The first argument of such calls; the second is a BackupStep, the third the caller's epoch.
inline constexpr uint64_t kBackupCall = 4;

// Values are never renumbered.
enum class BackupStep : uint64_t {
  kHold = 1,    // keep all redo
  kPause = 2,   // begin no change of a page
  kResume = 3,  // go on, and make the redo durable
  kRelease = 4,
};

// The reply, as CallArguments in this order. None: the epoch is over.
struct ThreadState {
  uint64_t oldest_unresolved = 0;  // read before the end
  uint64_t redo_end = 0;
  uint64_t next_transaction = 0;  // read after it
  uint64_t scn = 0;
};

class BackupHold {
 public:
  static constexpr uint64_t kHoldTicks = 60'000 / kTickMs;
  static constexpr uint64_t kPauseTicks = 1000 / kTickMs;

  BackupHold(Storage& storage, Transactions& transactions, ServiceShared& shared, Waits& waits)
      : storage_(storage), transactions_(transactions), shared_(shared), waits_(waits) {}

  std::string Answer(const Service::Call& call) {
    const auto step = static_cast<BackupStep>(call.arguments[1]);
    if (call.arguments[2] != call.epoch.value()) {
      Set(hold_ticks_, 0);
      return {};
    }
    const CallArguments state = {transactions_.OldestUnresolved(), storage_.redo().end().value(),
                                 storage_.shared().next_transaction.load(),
                                 storage_.shared().scn.load()};
    Set(step == BackupStep::kRelease ? 0
        : step == BackupStep::kHold  ? kHoldTicks
                                     : hold_ticks_,
        step == BackupStep::kPause ? kPauseTicks : 0);
    const bool flushed =
        step != BackupStep::kResume || storage_.FlushRedo(RedoAddress(state[1])).ok();
    return flushed ? EncodeArguments(state) : std::string();
  }

  void Tick() {
    if (hold_ticks_ != 0 || pause_ticks_ != 0) {
      Set(hold_ticks_ == 0 ? 0 : hold_ticks_ - 1, pause_ticks_ == 0 ? 0 : pause_ticks_ - 1);
    }
  }

 private:
  void Set(uint64_t hold_ticks, uint64_t pause_ticks) {
    hold_ticks_ = hold_ticks;
    pause_ticks_ = pause_ticks;
    // A checkpoint that misses this has written its control file, which the backup reads next.
    storage_.HoldRedoFrom(RedoAddress(hold_ticks == 0 ? 0 : kFirstRedoAddress));
    if (shared_.paused.exchange(pause_ticks != 0) && pause_ticks == 0) {
      waits_.Signal(shared_.progress);
    }
  }

  Storage& storage_;
  Transactions& transactions_;
  ServiceShared& shared_;
  Waits& waits_;
  uint64_t hold_ticks_ = 0;
  uint64_t pause_ticks_ = 0;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
