// system.wal_sender_buffers.
#include "pgcommon/settings_memory.h"

extern "C" {
#include "storage/proc.h"
}

#include "pgcommon/rows.h"

PGQUORUM_FUNCTION(pgquorum_send_buffers) {
  ReturnSetInfo* result = pgquorum::api::BeginRows(fcinfo);
  const PGPROC* process = ProcGlobal->allProcs;
  for (const pgquorum::shared::SendBuffer& buffer : pgquorum::shmem::SendBuffers()) {
    const int32_t pid = buffer.pid.load();
    if (pid != 0 && pid == process->pid) {
      pgquorum::api::Row row;
      row.Int(pid);
      row.LongOrNull(static_cast<uint64_t>(buffer.bytes.load()));
      row.LongOrNull(buffer.wal_bytes.load());
      row.LongOrNull(buffer.sent_bytes.load());
      row.PutInto(result);
    }
    ++process;
  }
  return 0;
}
