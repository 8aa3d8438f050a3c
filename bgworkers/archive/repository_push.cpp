#include "bgworkers/archive/repository_push.h"

extern "C" {
#include "miscadmin.h"
}

#include "bgworkers/archive/archiver_process.h"
#include "base/runtime/child_process.h"
#include "backup/repository.h"

namespace pgquorum::archiver {
namespace {

Status PushWithConfig(const std::string& config, const std::string& stanza,
                      const std::string& path) {
  ChildCommand command = {{"pgbackrest", "--config=" + config, "--stanza=" + stanza, "archive-push",
                           DataDir + ("/" + path)}};
  command.hidden_environment = backup::kPgBackRestEnvironment;
  command.timeout = std::chrono::minutes(10);
  ChildProcess push;
  if (Status started = push.Start(command); !started.ok()) {
    return started;
  }
  std::optional<ChildResult> result;
  while (!(result = push.Poll())) {
    Wait(push.output_fd());
  }
  return result->ok() ? Status::Ok()
                      : Status::Error("58030", "pgbackrest ended with " + result->Describe());
}

}  // namespace

Status PushToRepository(const shared::ArchiveTask& task, const std::string& path) {
  Status first = PushWithConfig(task.repository_config.data, task.stanza.data, path);
  if (!first.ok() || task.second_config.view().empty()) {
    return first;
  }
  const Status second = PushWithConfig(task.second_config.data, task.stanza.data, path);
  return second.ok() ? second
                     : Status::Error(second.sqlstate(), "second repository: " + second.message());
}

}  // namespace pgquorum::archiver
