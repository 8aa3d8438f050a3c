// A background worker that carries out the service's orders, one at a time: what needs a database,
// or may wait.
#pragma once

#include "extension/fusion/instance/member.h"

struct BackgroundWorkerHandle;

namespace pgquorum::fusion::server {

// The service's end.
class HelperProcess {
 public:
  // `function` gets `place` as its argument. False: max_worker_processes is exhausted.
  bool Start(Mailbox& mailbox, std::size_t place, const char* function, const char* type);
  // After the order is in the mailbox.
  void Order();
  void Cancel() const;
  void Dismiss();
  // Dismisses it after some ticks without an order.
  void TickUnused();
  // True once; the mailbox is then free.
  bool HasEnded();

  bool started() const { return handle_ != nullptr; }
  bool serves() const { return started() && !mailbox_->dismissed.load(); }
  bool busy() const { return mailbox_->busy.load(); }
  int32_t process() const { return mailbox_->process.load(); }

 private:
  void Wake() const;

  Mailbox* mailbox_ = nullptr;
  BackgroundWorkerHandle* handle_ = nullptr;
  int unused_ticks_ = 0;
};

// The helper's end. False: it is to exit. Raises for an interrupt.
bool AwaitOrder(Mailbox& mailbox);
void FinishOrder(Mailbox& mailbox);

}  // namespace pgquorum::fusion::server
