// One process's end of the service: requests through its slot, and waits for what the service
// publishes.
#pragma once

#include <functional>
#include <string>

#include "cachefusion/output.h"
#include "cachefusion/service/shared.h"
#include "cachefusion/storage/interconnect.h"
#include "cachefusion/tx/word.h"

namespace pgquorum::fusion {

class ServiceClient final : public Interconnect {
 public:
  // `mine`: the index of this process's slot.
  ServiceClient(ServiceMemory memory, std::size_t mine, Waits& waits)
      : shared_(memory.shared), slot_(memory.slots[mine]), mine_(mine), waits_(waits) {}

  Status RequestPage(PageId page, BlockMode mode) override;
  Status RequestRun(PageId first, uint32_t count, BlockMode mode) override;
  void WakeService() override { waits_.WakeService(); }
  void AwaitResume() override;
  Status ForgetSegment(uint64_t segment) override;
  void BroadcastClock(uint64_t scn) override;
  Status AwaitEcho(uint64_t scn) override;
  Status AwaitOutcome(const std::function<bool()>& known) override;
  void OutcomeChanged() override { waits_.Signal(shared_.outcomes); }
  uint64_t Horizon() const override { return shared_.horizon_everywhere.load(); }
  uint64_t OldestTransaction(InstanceId instance) const override;

  // The reply of the instance that owns the catalogs. The call may be carried out more than once.
  Result<std::string> CallPrimary(const CallArguments& arguments, std::string_view body = {});
  // Likewise of any instance, also this one; empty if it is no member. It sets the last argument.
  Result<std::string> Call(InstanceId callee, CallArguments arguments, std::string_view body = {});
  // The same without a wait for the callee.
  Status Tell(InstanceId callee, CallArguments arguments);
  // Until every other instance has replied, or `give_up` says so.
  Status CallOthers(const CallArguments& arguments, const std::function<bool()>& give_up);
  // Calls `done` whenever the service has published something, until it is true.
  Status AwaitProgress(const std::function<bool()>& done);

  // A global lock of this process, in kPr or kEx; kCancelled if `give_up` has said so. Unless it is
  // granted, Unlock() to the former mode must follow.
  Result<LockResult> Lock(ResourceId resource, LockMode mode, bool wait,
                          const std::function<bool()>& give_up);
  // Right after a grant: the resource's value block; empty if it has no valid one.
  std::string_view GrantedValue() const { return {&slot_.reply[1], slot_.reply_size - 1}; }
  // Down to `mode`; kNl ends it. Others may get it a moment later. From kEx it can leave a value
  // block, of LockValue::kSize bytes.
  Status Unlock(ResourceId resource, LockMode mode, std::string_view value = {});

  // Shows the deadlock detector a wait for a top-level transaction.
  void BeginRowWait(TxWord holder);
  void EndRowWait() { slot_.wait.store(0); }
  bool IsDeadlockVictim() const {
    return slot_.wait.load() != 0 && slot_.victim.load() == slot_.wait.load();
  }

  ServiceShared& shared() { return shared_; }
  ServiceSlot& slot() { return slot_; }

 private:
  Status Ask(RequestKind kind, const CallArguments& arguments,
             const std::function<bool()>& give_up = nullptr);
  Result<std::string> AskForReply(RequestKind kind, const CallArguments& arguments,
                                  std::string_view body);
  Status Await(Event& event, const std::function<bool()>& done);
  Status MayGoOn(uint64_t since_us);

  ServiceShared& shared_;
  ServiceSlot& slot_;
  std::size_t mine_;
  Waits& waits_;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
