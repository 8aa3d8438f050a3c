#include "pgcommon/pg.h"

extern "C" {
#include "miscadmin.h"
#include "utils/guc.h"
#include "utils/varlena.h"
}

#include <cerrno>
#include <csignal>
#include <utility>

#include "pgcommon/config_fallback.h"
#include "pgcommon/guc.h"
#include "pgcommon/send_buffer.h"
#include "pgcommon/shmem.h"
#include "pgcommon/capabilities.h"

namespace pgquorum::guc {

#include "settings_definitions.inc"

namespace {

char* g_regular_config_file = nullptr;
void (*g_next_sighup)(int) = nullptr;
void (*g_at_reload)() = nullptr;

void ChooseConfigFile(int signal) {
  const int saved_errno = errno;
  ConfigFileName = pg::ConfigFileToReload(g_regular_config_file);
  errno = saved_errno;
  g_next_sighup(signal);
}

// The startup process passes no hook between the signal and the reload.
void FollowConfigFallback() {
  struct sigaction action {};
  if (g_next_sighup == nullptr && sigaction(SIGHUP, nullptr, &action) == 0) {
    g_regular_config_file = ConfigFileName;
    g_next_sighup = std::exchange(action.sa_handler, ChooseConfigFile);
    sigaction(SIGHUP, &action, nullptr);
  }
}

void AssignSyncGeneration(int value, void*) {
  if (MyBackendType == B_STARTUP) {
    FollowConfigFallback();
  }
  shmem::NoteSyncGeneration(static_cast<uint64_t>(value));
  if (g_at_reload != nullptr) {
    g_at_reload();
  }
}

bool CheckCapabilities(char** value, void**, GucSource) {
  const bool valid = pgquorum::capabilities::Parse(*value).has_value();
  if (!valid) {
    GUC_check_errhint("Use all, or a list of router, fusion, multimaster and sharding.");
  }
  return valid;
}

void AssignSendBufferSize(int value, void*) {
  send_buffer::Apply(value);
}

bool CheckNameList(char** value, void**, GucSource) {
  char* text = pstrdup(*value);
  List* names = NIL;
  const bool valid = SplitIdentifierString(text, ',', &names);
  list_free(names);
  pfree(text);
  if (!valid) {
    GUC_check_errdetail("List syntax is invalid.");
    GUC_check_errhint("Separate names by commas, and put double quotes around one with spaces.");
  }
  return valid;
}

}  // namespace

void CallAtReload(void (*function)()) {
  g_at_reload = function;
}

void Define() {
#include "settings_calls.inc"
  MarkGUCPrefixReserved("pgquorum");
}

}  // namespace pgquorum::guc
