// A background worker that the consensus worker starts and watches. Main thread only.
#pragma once

#include "base/status.h"

struct BackgroundWorker;
struct BackgroundWorkerHandle;

namespace pgquorum::consensus {

class HelperProcess {
 public:
  // 53400 while no worker slot is free. Precondition: !Runs().
  Status Start(const BackgroundWorker& description);
  // It was started and has not ended.
  bool Runs();
  // Does not wait.
  void Terminate();
  // Lets it run on unwatched.
  void Forget();

 private:
  BackgroundWorkerHandle* handle_ = nullptr;
};

}  // namespace pgquorum::consensus
