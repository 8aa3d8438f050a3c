#include "bgworkers/archive/repository_push.h"

extern "C" {
#include "miscadmin.h"
}

#include "bgworkers/archive/archiver_process.h"
#include "base/runtime/child_process.h"
#include "backup/repository.h"

namespace pgquorum::archiver {

Status PushToRepository(const shared::ArchiveTask& task, const std::string& path) {
  ChildCommand command = {{"pgbackrest", std::string("--config=") + task.repository_config.data,
                           std::string("--stanza=") + task.stanza.data, "archive-push",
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

}  // namespace pgquorum::archiver
