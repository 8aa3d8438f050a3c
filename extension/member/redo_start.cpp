// Redo skips the PREPARE of a transaction that has a state file. If recovery has not loaded that
// file either, the prepared transaction is lost (docs/design/0054-postgresql-versions.md).
#include "pgcommon/pg.h"

extern "C" {
#include "access/transam.h"
#include "storage/fd.h"
}

#include "extension/member/redo_start.h"

namespace pgquorum::member {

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

}  // namespace pgquorum::member
