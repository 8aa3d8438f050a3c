#include "extension/fusion/engine/latches.h"

#include "extension/fusion/engine/settings.h"

extern "C" {
#include "miscadmin.h"
#include "storage/pmsignal.h"
#include "utils/timestamp.h"
}

namespace pgquorum::fusion::server {
namespace {

constexpr int64_t kOutagePauseUs = 100'000;

LWLockMode ModeOf(LatchMode mode) {
  return mode == LatchMode::kShared ? LW_SHARED : LW_EXCLUSIVE;
}

}  // namespace

ServerLatches::ServerLatches() : locks_(LatchArray()) {
  LWLockRegisterTranche(Memory()->latch_tranche, "pgquorum_fusion");
}

void ServerLatches::Acquire(LatchId latch, LatchMode mode) {
  LWLockAcquire(&locks_[latch].lock, ModeOf(mode));
}

bool ServerLatches::TryAcquire(LatchId latch, LatchMode mode) {
  return LWLockConditionalAcquire(&locks_[latch].lock, ModeOf(mode));
}

void ServerLatches::Release(LatchId latch) {
  LWLockRelease(&locks_[latch].lock);
}

bool ServerLatches::AcquireOrWait(LatchId latch) {
  return LWLockAcquireOrWait(&locks_[latch].lock, LW_EXCLUSIVE);
}

// Like a write to a slow disk, this cannot be cancelled: the caller may be committing.
bool ServerLatches::AwaitStorage(const Status& error, int failures) {
  if (failures == 1) {
    outage_since_ = GetCurrentTimestamp();
    HOLD_INTERRUPTS();
    ereport(LOG, (errmsg("waiting up to %d s for the fusion storage: %s", kOutageTimeoutMs / 1000,
                         error.message().c_str()),
                  errhidestmt(true), errhidecontext(true)));
    RESUME_INTERRUPTS();
  }
  pg_usleep(kOutagePauseUs);  // lint: allow(sleep) nothing signals that a disk has room again
  return PostmasterIsAlive() &&
         !TimestampDifferenceExceeds(outage_since_, GetCurrentTimestamp(), kOutageTimeoutMs);
}

}  // namespace pgquorum::fusion::server
