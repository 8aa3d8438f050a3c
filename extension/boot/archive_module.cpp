#include "extension/boot/archive_module.h"

#include "pgcommon/archive_mailbox.h"

extern "C" {
#include "access/xlog.h"
#include "postmaster/pgarch.h"
#include "storage/ipc.h"
#include "utils/guc.h"
#include "utils/memutils.h"
}

#include "pgcommon/compat.h"

namespace pgquorum::boot {

void RequestArchiveMemory() {
  RequestAddinShmemSpace(sizeof(shared::ArchiveMailbox));
}

void InstallArchiveModule() {
  if (XLogArchiveMode == ARCHIVE_MODE_OFF) {
    return;
  }
  // The module finds a value in the configuration files by itself.
  if (compat::FindSetting("archive_library")->source == PGC_S_ARGV) {
    *find_rendezvous_variable(shared::kCommandLineArchiveLibrary) =
        MemoryContextStrdup(TopMemoryContext, XLogArchiveLibrary);
  }
  SetConfigOption("archive_library", shared::kArchiveModule, PGC_POSTMASTER, PGC_S_OVERRIDE);
}

}  // namespace pgquorum::boot
