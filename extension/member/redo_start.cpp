// Redo skips the PREPARE of a transaction that has a state file. If recovery has not loaded that
// file either, the prepared transaction is lost (docs/design/0054-postgresql-versions.md).
#include "pgcommon/pg.h"

extern "C" {
#include "access/transam.h"
#include "access/xlog_internal.h"
#include "storage/fd.h"
}

#include "extension/hooks/hooks.h"
#include "pgcommon/compat_storage.h"

namespace pgquorum::hooks {
namespace {

void (*g_next_redo_start)() = nullptr;

// Such a transaction began after the checkpoint, so the WAL has all of it.
void RemoveFutureTwoPhaseFiles() {
  constexpr const char* kDirectory = "pg_twophase";
  constexpr std::size_t kDigits = 16;
  const uint64_t next = U64FromFullTransactionId(ReadNextFullTransactionId());
  DIR* directory = AllocateDir(kDirectory);
  while (const dirent* entry = ReadDir(directory, kDirectory)) {
    const char* name = entry->d_name;
    if (strlen(name) == kDigits && strspn(name, "0123456789ABCDEF") == kDigits &&
        strtoull(name, nullptr, 16) >= next) {
      durable_unlink(psprintf("%s/%s", kDirectory, name), FATAL);
    }
  }
  FreeDir(directory);
}

void OnRedoStart() {
  RemoveFutureTwoPhaseFiles();
  if (g_next_redo_start != nullptr) {
    g_next_redo_start();
  }
}

}  // namespace

void InstallRedoStart() {
  if (compat::kLeavesFutureTwoPhaseFiles) {
    g_next_redo_start = RmgrTable[RM_XACT_ID].rm_startup;
    RmgrTable[RM_XACT_ID].rm_startup = OnRedoStart;
  }
}

}  // namespace pgquorum::hooks
