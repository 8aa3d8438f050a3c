#include "extension/boot/archive_module.h"

#include "pgcommon/archive_mailbox.h"

extern "C" {
#include "access/xlog.h"
#include "postmaster/pgarch.h"
#include "storage/ipc.h"
#include "utils/guc.h"
#include "utils/memutils.h"
}

#include "pgcommon/compat_archive.h"

namespace pgquorum::boot {
namespace {

// From PostgreSQL 16 on the archiver refuses to run with both a library and a command. So the
// setting gets a variable of its own, and the server's stays empty.
void HideCommandFromArchiver() {
  static char* command = XLogArchiveCommand;
  static char none[] = "";
  config_string* setting = compat::FindStringSetting("archive_command");
  setting->variable = &command;
  setting->show_hook = nullptr;
  XLogArchiveCommand = none;
}

}  // namespace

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
  HideCommandFromArchiver();
}

}  // namespace pgquorum::boot
