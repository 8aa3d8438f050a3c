#include "extension/boot/stop_callback.h"

#include "pgcommon/pg.h"

extern "C" {
#include "miscadmin.h"
#include "storage/ipc.h"
}

#include <unistd.h>

#include "base/runtime/child_process.h"
#include "cluster/identity/callback_state.h"
#include "pgcommon/guc.h"

namespace pgquorum::boot {
namespace {

struct StopCallback {
  std::string state_file;
  std::string cluster;
  std::string role;  // unless the worker has told the callbacks another one
};

// Leaked on purpose: used while the process exits.
const StopCallback* g_stop_callback = nullptr;

void RunStopCallback(int /*code*/, Datum /*argument*/) {
  if (getpid() != PostmasterPid || guc::on_stop == nullptr || *guc::on_stop == '\0') {
    return;
  }
  const auto told = identity::Load<identity::CallbackState>(g_stop_callback->state_file);
  const std::string role = told.ok() ? told.value().role : g_stop_callback->role;
  ChildCommand command = ChildCommand::Shell(identity::CallbackScript(guc::on_stop),
                                             {"on_stop", role, g_stop_callback->cluster});
  command.timeout = std::chrono::milliseconds(guc::callback_timeout);
  const Result<ChildResult> result = RunChild(std::move(command));
  const std::string ending = result.ok() ? result.value().Describe() : result.status().message();
  ereport(LOG, (errmsg_internal("pgquorum: callback on_stop (%s) %s: %s", role.c_str(),
                                result.ok() && result.value().ok() ? "succeeded" : "failed",
                                ending.c_str())));
}

}  // namespace

void ArmStopCallback(const std::string& state_directory, const identity::NodeIdentity& node) {
  g_stop_callback = new StopCallback{state_directory + "/" + identity::kCallbacksFile,
                                     node.cluster_name, node.witness ? "witness" : "replica"};
  on_proc_exit(RunStopCallback, 0);
}

}  // namespace pgquorum::boot
