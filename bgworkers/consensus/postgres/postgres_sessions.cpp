#include "bgworkers/consensus/postgres/postgres_sessions.h"

#include "pgcommon/pg.h"

extern "C" {
#include "storage/proc.h"
}

#include <csignal>

#include "pgcommon/shmem.h"

namespace pgquorum::consensus {

std::vector<int32_t> ClientSessions() {
  shared::Root* root = shmem::Attach();
  std::vector<int32_t> pids;
  for (uint32_t i = 0; i < root->process_slots; ++i) {
    const int32_t pid = root->processes()[i].client_pid.load();
    // The latch has an owner exactly while a process uses the entry.
    if (pid != 0 && GetPGProcByNumber(i)->procLatch.owner_pid == pid) {
      pids.push_back(pid);
    }
  }
  return pids;
}

void TerminateSessions(const std::vector<int32_t>& pids) {
  for (const int32_t pid : pids) {
    kill(pid, SIGTERM);
  }
}

}  // namespace pgquorum::consensus
