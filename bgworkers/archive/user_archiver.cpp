#include "bgworkers/archive/user_archiver.h"

#include <utility>

#include "pgcommon/archive_mailbox.h"

extern "C" {
#include "access/xlog.h"
#include "storage/fd.h"
#include "storage/ipc.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"
}

#include "pgcommon/compat_archive.h"
#include "pgcommon/guard.h"

namespace pgquorum::archiver {
namespace {

compat::ArchiveModule g_module;
char g_library[MAXPGPATH] = "";
TimestampTz g_read_at = 0;

// The setting itself names this module, so the user's value is read from where it was set. Returns
// false if the files have an error.
bool ReadUserLibrary(char (&library)[MAXPGPATH]) {
  g_read_at = PgReloadTime;
  if (const void* given = *find_rendezvous_variable(shared::kCommandLineArchiveLibrary)) {
    strlcpy(library, static_cast<const char*>(given), sizeof(library));
    return true;
  }
  MemoryContext context =
      AllocSetContextCreate(TopMemoryContext, "pgquorum archive", ALLOCSET_SMALL_SIZES);
  MemoryContext before = MemoryContextSwitchTo(context);
  ConfigVariable* head = nullptr;
  ConfigVariable* tail = nullptr;
  bool ok = ParseConfigFile(ConfigFileName, true, nullptr, 0, 0, DEBUG2, &head, &tail);
  ok = ParseConfigFile(PG_AUTOCONF_FILENAME, false, nullptr, 0, 0, DEBUG2, &head, &tail) && ok;
  library[0] = '\0';
  for (const ConfigVariable* line = head; line != nullptr; line = line->next) {
    if (line->name != nullptr && pg_strcasecmp(line->name, "archive_library") == 0) {
      const bool own = strcmp(line->value, shared::kArchiveModule) == 0;
      strlcpy(library, own ? "" : line->value, sizeof(library));
    }
  }
  MemoryContextSwitchTo(before);
  MemoryContextDelete(context);
  return ok;
}

// Modules for PostgreSQL 17 and later report a failure by an error, and leave the cleanup to their
// caller. The server's variable has archive_command only meanwhile (boot/archive_module.cpp).
bool CallModule(auto callback, auto... arguments) {
  static MemoryContext memory =
      AllocSetContextCreate(TopMemoryContext, "pgquorum user archiver", ALLOCSET_SMALL_SIZES);
  MemoryContext before =
      MemoryContextSwitchTo(compat::kArchiverResetsMemory ? memory : CurrentMemoryContext);
  char* hidden =
      std::exchange(XLogArchiveCommand, *compat::FindStringSetting("archive_command")->variable);
  bool done = false;
  if (const Status called = pg::Try([&] { done = g_module.Call(callback, arguments...); });
      !called.ok()) {
    LWLockReleaseAll();
    AtEOXact_Files(false);
    ereport(LOG,
            (errmsg("archive library \"%s\" failed: %s", g_library, called.message().c_str())));
  }
  XLogArchiveCommand = hidden;
  MemoryContextSwitchTo(before);
  MemoryContextReset(memory);
  return done;
}

}  // namespace

void LoadUserArchiver() {
  if (!ReadUserLibrary(g_library)) {
    ereport(FATAL, (errcode(ERRCODE_CONFIG_FILE_ERROR),
                    errmsg("pgquorum: could not read archive_library from the configuration files"),
                    errhint("Correct the errors that pg_file_settings shows.")));
  }
  if (g_library[0] == '\0') {
    g_module.Start(shell_archive_init);
    return;
  }
  const auto initialize = reinterpret_cast<ArchiveModuleInit>(
      load_external_function(g_library, "_PG_archive_module_init", true, nullptr));
  g_module.Start(initialize);
  if (g_module.callbacks().archive_file_cb == nullptr) {
    ereport(FATAL, (errmsg("archive library \"%s\" has no function to archive a file", g_library)));
  }
}

void FollowUserLibrary() {
  char library[MAXPGPATH];
  if (g_read_at != PgReloadTime && ReadUserLibrary(library) && strcmp(library, g_library) != 0) {
    ereport(LOG, (errmsg("pgquorum: restarting the archiver for a new archive_library")));
    proc_exit(0);
  }
}

bool UserArchiverIsConfigured() {
  const auto check = g_module.callbacks().check_configured_cb;
  return check == nullptr || CallModule(check);
}

bool CallUserArchiver(const char* file, const char* path) {
  return CallModule(g_module.callbacks().archive_file_cb, file, path);
}

void ShutDownUserArchiver() {
  if (const auto shut_down = g_module.callbacks().shutdown_cb) {
    g_module.Call(shut_down);
  }
}

}  // namespace pgquorum::archiver
