// Finds out whether the server could start with the configuration files as they are now. Main
// thread only.
#pragma once

#include <string>

#include "base/runtime/child_process.h"
#include "bgworkers/consensus/postgres/postgres_files.h"

namespace pgquorum::consensus {

class StartCheck {
 public:
  // Begins a check if the files have changed since the last, and takes the result of one that has
  // ended.
  void Follow(const ConfigFiles& files);
  // No restart is pending.
  void Forget();

  bool running() const { return process_.running(); }
  // Empty if nothing is known to be wrong.
  const std::string& problem() const { return problem_; }

 private:
  ChildProcess process_;
  std::string checked_;  // the lines of the last check
  std::string problem_;
};

}  // namespace pgquorum::consensus
