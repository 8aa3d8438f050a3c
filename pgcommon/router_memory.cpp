#include "pgcommon/router_memory.h"

#include "pgcommon/attach.h"
#include "pgcommon/compat.h"

extern "C" {
#include "common/pg_prng.h"
}

namespace pgquorum::shared {

void EncodedCell::Publish(std::string_view bytes) {
  Bytes copy = {};
  if (bytes.size() <= sizeof copy.data) {
    copy.size = static_cast<uint32_t>(bytes.copy(copy.data, bytes.size()));
  }
  cell_.Publish(copy);
}

std::string EncodedCell::Read() const {
  Bytes copy = {};
  return cell_.Read(copy) ? std::string(copy.data, copy.size) : std::string();
}

}  // namespace pgquorum::shared

namespace pgquorum::shmem {
namespace {

shared::RouterSlot& RouterSlotOf(uint32_t process) {
  return reinterpret_cast<shared::RouterSlot*>(&RouterMemory() + 1)[process];
}

bool HoldsRouterSlot(uint32_t process) {
  const int32_t pid = RouterSlotOf(process).pid.load();
  // The latch has an owner exactly while a process uses the entry.
  return pid != 0 && GetPGProcByNumber(process)->procLatch.owner_pid == pid;
}

}  // namespace

std::size_t RouterMemorySize() {
  return sizeof(shared::RouterMemory) + compat::ProcessSlots() * sizeof(shared::RouterSlot);
}

shared::RouterMemory& RouterMemory() {
  static shared::RouterMemory* memory = nullptr;
  if (memory == nullptr) {
    memory = AttachOrCreate<shared::RouterMemory>(
        "pgquorum router", RouterMemorySize(), [](shared::RouterMemory& created) {
          created.sender_nonce = pg_prng_uint64(&pg_global_prng_state);
        });
  }
  return *memory;
}

std::span<shared::RouterSlot> RouterSlots() {
  return {&RouterSlotOf(0), compat::ProcessSlots()};
}

shared::RouterSlot& OwnRouterSlot() {
  return RouterSlotOf(static_cast<uint32_t>(compat::MyProcNumber()));
}

bool IsTaken(const shared::RouterSlot& slot) {
  return HoldsRouterSlot(static_cast<uint32_t>(&slot - &RouterSlotOf(0)));
}

void TakeRouterSlot(shared::RouterSession kind, uint64_t router_node) {
  shared::RouterSlot& slot = OwnRouterSlot();
  slot.router_node = router_node;
  slot.client = slot.directory = 0;
  slot.pinned = slot.holds_replay = slot.sealed = false;
  slot.demand.Publish({});
  slot.followed.Publish({});
  slot.kind.store(kind);
  slot.pid.store(MyProcPid);
}

std::vector<uint32_t> RouterSessions(shared::RouterSession kind) {
  std::vector<uint32_t> processes;
  for (uint32_t i = 0; i < compat::ProcessSlots(); ++i) {
    if (HoldsRouterSlot(i) && RouterSlotOf(i).kind.load() == kind) {
      processes.push_back(i);
    }
  }
  return processes;
}

void WakeControlSessions() {
  for (uint32_t i = 0; i < compat::ProcessSlots(); ++i) {
    if (HoldsRouterSlot(i) && RouterSlotOf(i).kind.load() != shared::RouterSession::kPooled) {
      SetLatch(&GetPGProcByNumber(i)->procLatch);
    }
  }
}

}  // namespace pgquorum::shmem
