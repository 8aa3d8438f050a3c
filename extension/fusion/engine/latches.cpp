#include "extension/fusion/engine/latches.h"

namespace pgquorum::fusion::server {
namespace {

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

}  // namespace pgquorum::fusion::server
