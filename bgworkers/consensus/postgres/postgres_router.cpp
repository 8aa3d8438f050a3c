#include "bgworkers/consensus/postgres/postgres_router.h"

#include <algorithm>
#include <filesystem>

#include "cluster/identity/identity.h"
#include "pgcommon/router_memory.h"

extern "C" {
#include "miscadmin.h"
#include "postmaster/postmaster.h"
#include "utils/varlena.h"
}

#include "pgcommon/cluster_summary.h"
#include "pgcommon/shmem.h"

namespace pgquorum::consensus {
namespace {

using shared::RouterSession;

bool WaitsForCommand(uint32_t process) {
  return std::ranges::any_of(shmem::Attach()->requests.slots, [process](const auto& slot) {
    return slot.state.load() == static_cast<uint32_t>(shared::SlotState::kTaken) &&
           slot.backend_procno.load() == static_cast<int32_t>(process) &&
           slot.arguments.verb != shared::Verb::kView;
  });
}

std::string FirstSocketDirectory() {
  std::string setting = Unix_socket_directories;
  List* directories = NIL;
  if (!SplitDirectoriesString(setting.data(), ',', &directories) || directories == NIL) {
    return "";
  }
  const std::string first = static_cast<char*>(linitial(directories));
  list_free_deep(directories);
  return first.starts_with('/') || first.starts_with('@') ? first : DataDir + ("/" + first);
}

}  // namespace

void PublishToRouters(const std::string& topology, double olap_cost_threshold,
                      bool spreads_writes) {
  shmem::RouterMemory().olap_cost_threshold.store(olap_cost_threshold);
  shmem::RouterMemory().spreads_writes.store(spreads_writes);
  shmem::RouterMemory().topology.Publish(topology);
  shmem::WakeControlSessions();
}

std::vector<shared::MemberView> PublishedMembers() {
  static shared::NodeView view;  // too large for the stack
  if (!shmem::Attach()->node.Read(view)) {
    return {};
  }
  return {shared::MembersOf(view).begin(), shared::MembersOf(view).end()};
}

void PauseRouters(bool paused) {
  if (shmem::RouterMemory().paused.exchange(paused) != paused) {
    shmem::WakeControlSessions();
  }
}

bool AnyRouterConnected() {
  return OwnRouterConnected() || !shmem::RouterSessions(RouterSession::kControl).empty();
}

bool OwnRouterConnected() {
  return !shmem::RouterSessions(RouterSession::kOwnControl).empty();
}

bool AnyPooledBackend() {
  return !std::ranges::all_of(shmem::RouterSessions(RouterSession::kPooled), WaitsForCommand);
}

bool SealNotifications(bool sealed) {
  const auto listeners =
      sealed ? shmem::RouterSessions(RouterSession::kListener) : std::vector<uint32_t>();
  if ((!sealed || !listeners.empty()) && shmem::RouterMemory().sealing.exchange(sealed) != sealed) {
    shmem::WakeControlSessions();
  }
  return std::ranges::all_of(
      listeners, [](uint32_t process) { return shmem::RouterSlots()[process].sealed.load(); });
}

std::vector<std::string> RouterCommandLine() {
  const shared::Boot& boot = shmem::Attach()->boot;
  return {std::filesystem::path(my_exec_path).replace_filename("pgquorum-router"),
          std::to_string(PostmasterPid),
          std::to_string(boot.cluster_id),
          std::to_string(boot.raft_node_id),
          boot.node_name.data,
          boot.listen_host.data,
          std::to_string(PostPortNumber),
          FirstSocketDirectory(),
          std::string(boot.state_directory.view()) + "/" + identity::kPkiDirectory};
}

}  // namespace pgquorum::consensus
