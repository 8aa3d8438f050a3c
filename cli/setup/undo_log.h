// The changes of a set-up, so that it can be taken back when it fails or is interrupted.
#pragma once

#include <functional>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "cli/common/files.h"

namespace pgquorum::cli {

class UndoLog {
 public:
  // From here on SIGINT, SIGTERM and SIGHUP end the running child program instead of this process.
  UndoLog();

  // Add a step before its change begins: it must cope with a change that was made in part.
  void Add(std::function<Status()> step);

  // Keeps the file's present content, or its absence.
  Status Remember(const fs::path& file);
  // Remember() and WriteFile(). A symbolic link stays, and its target is written.
  Status Write(const fs::path& file, std::string_view content);

  // Keeps the changes if `result` is a success and no signal came. Otherwise runs the steps in
  // reverse order and returns the error.
  Status Finish(Status result);
  // Runs the steps, for changes that were only a trial.
  void Undo();

 private:
  std::vector<std::function<Status()>> steps_;
};

}  // namespace pgquorum::cli
