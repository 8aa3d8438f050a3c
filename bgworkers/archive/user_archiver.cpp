#include "bgworkers/archive/user_archiver.h"

#include "pgcommon/archive_mailbox.h"

extern "C" {
#include "postmaster/pgarch.h"
#include "storage/ipc.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"
}

namespace pgquorum::archiver {
namespace {

ArchiveModuleCallbacks g_callbacks = {};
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

}  // namespace

void LoadUserArchiver() {
  if (!ReadUserLibrary(g_library)) {
    ereport(FATAL, (errcode(ERRCODE_CONFIG_FILE_ERROR),
                    errmsg("pgquorum: could not read archive_library from the configuration files"),
                    errhint("Correct the errors that pg_file_settings shows.")));
  }
  if (g_library[0] == '\0') {
    shell_archive_init(&g_callbacks);
    return;
  }
  const auto initialize = reinterpret_cast<ArchiveModuleInit>(
      load_external_function(g_library, "_PG_archive_module_init", true, nullptr));
  initialize(&g_callbacks);
  if (g_callbacks.archive_file_cb == nullptr) {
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
  return g_callbacks.check_configured_cb == nullptr || g_callbacks.check_configured_cb();
}

bool CallUserArchiver(const char* file, const char* path) {
  return g_callbacks.archive_file_cb(file, path);
}

void ShutDownUserArchiver() {
  if (g_callbacks.shutdown_cb != nullptr) {
    g_callbacks.shutdown_cb();
  }
}

}  // namespace pgquorum::archiver
