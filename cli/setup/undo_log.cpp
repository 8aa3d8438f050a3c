#include "cli/setup/undo_log.h"

#include <string>
#include <system_error>
#include <utility>

#include "cli/config/configuration.h"
#include "cli/common/console.h"
#include "cli/common/process.h"
#include "base/storage/files.h"

namespace pgquorum::cli {

UndoLog::UndoLog() {
  CatchInterrupts();
}

void UndoLog::Add(std::function<Status()> step) {
  steps_.push_back(std::move(step));
}

Status UndoLog::Remember(const fs::path& file) {
  if (!Exists(file)) {
    Add([file] { return Exists(file) ? identity::RemoveFileDurably(file) : Status::Ok(); });
    return Status::Ok();
  }
  const Result<std::string> old = ReadConfigFile(file);
  if (old.ok()) {
    Add([file, text = old.value()] {
      // A write that failed, on a full disk perhaps, has left the old content.
      const Result<std::string> now = identity::ReadFile(file, text.size());
      return now.ok() && now.value() == text ? Status::Ok() : WriteFile(file, text);
    });
  }
  return old.status();
}

Status UndoLog::Write(const fs::path& file, std::string_view content) {
  std::error_code error;
  const fs::path resolved = fs::canonical(file, error);
  const fs::path& target = error ? file : resolved;
  const Status remembered = Remember(target);
  return remembered.ok() ? WriteFile(target, content) : remembered;
}

Status UndoLog::Finish(Status result) {
  if (IgnoreInterrupts()) {
    result = Status::Error("57014", "interrupted by a signal");
  }
  if (result.ok() || steps_.empty()) {
    return result;
  }
  Say("undoing the changes");
  Undo();
  return result;
}

void UndoLog::Undo() {
  for (auto step = steps_.rbegin(); step != steps_.rend(); ++step) {
    if (const Status undone = (*step)(); !undone.ok()) {
      Warn("could not undo a change: " + undone.ToString());
    }
  }
  steps_.clear();
}

}  // namespace pgquorum::cli
