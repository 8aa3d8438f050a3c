#include "pgcommon/pg.h"

extern "C" {
#include "utils/guc.h"
#include "utils/varlena.h"
}

#include "pgcommon/guc.h"
#include "pgcommon/send_buffer.h"
#include "pgcommon/shmem.h"

namespace pgquorum::guc {

#include "settings_definitions.inc"

namespace {

void AssignSyncGeneration(int value, void*) {
  shmem::NoteSyncGeneration(static_cast<uint64_t>(value));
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

void Define() {
#include "settings_calls.inc"
  MarkGUCPrefixReserved("pgquorum");
}

}  // namespace pgquorum::guc
