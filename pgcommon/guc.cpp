#include "pgcommon/pg.h"

extern "C" {
#include "utils/guc.h"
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

}  // namespace

void Define() {
#include "settings_calls.inc"
  MarkGUCPrefixReserved("pgquorum");
}

}  // namespace pgquorum::guc
