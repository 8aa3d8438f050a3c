// The process that runs one share of another session's query.
#include "extension/fusion/engine/engine.h"
#include "extension/fusion/parallel/protocol.h"

extern "C" {
#include "access/detoast.h"
#include "access/htup_details.h"
#include "access/xact.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/bgworker.h"
#include "storage/ipc.h"
#include "storage/proc.h"
#include "storage/shm_mq.h"
#include "tcop/tcopprot.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
}

#include "extension/fusion/parallel/share_request.h"
#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"
#include "pgcommon/guard.h"

namespace pgquorum::fusion::server {
namespace {

constexpr int kRowBytesAtOnce = kMaxCallReplyBytes - sizeof(ShareMessage);
static_assert(sizeof(pg::ErrorText) <= kRowBytesAtOnce);

void Send(shm_mq_handle* queue, ShareMessage kind, const void* bytes = "", std::size_t size = 0) {
  shm_mq_iovec parts[] = {{reinterpret_cast<const char*>(&kind), sizeof(kind)},
                          {static_cast<const char*>(bytes), size}};
  if (shm_mq_sendv(queue, parts, 2, false, true) != SHM_MQ_SUCCESS) {
    proc_exit(0);  // the leader wants no more
  }
  ServerWaits().WakeService();
}

// Leaves less than one message's worth, or nothing.
void SendRows(shm_mq_handle* queue, StringInfo rows, bool all) {
  int sent = 0;
  while (rows->len - sent >= (all ? 1 : kRowBytesAtOnce)) {
    const int size = std::min(rows->len - sent, kRowBytesAtOnce);
    Send(queue, ShareMessage::kRows, rows->data + sent, static_cast<std::size_t>(size));
    sent += size;
  }
  if (sent != 0) {
    rows->len -= sent;
    memmove(rows->data, rows->data + sent, static_cast<std::size_t>(rows->len));
  }
}

// With the values that the slot only points to.
void AppendRow(StringInfo rows, TupleTableSlot* slot) {
  TupleDesc columns = slot->tts_tupleDescriptor;
  slot_getallattrs(slot);
  auto* values = static_cast<Datum*>(palloc(sizeof(Datum) * static_cast<Size>(columns->natts)));
  for (int i = 0; i < columns->natts; ++i) {
    auto* value = reinterpret_cast<varlena*>(DatumGetPointer(slot->tts_values[i]));
    const bool external = !slot->tts_isnull[i] && TupleDescAttr(columns, i)->attlen == -1 &&
                          VARATT_IS_EXTERNAL(value);
    values[i] = external ? PointerGetDatum(detoast_external_attr(value)) : slot->tts_values[i];
  }
  MinimalTuple tuple = compat::FormMinimalTuple(columns, values, slot->tts_isnull);
  appendBinaryStringInfo(rows, reinterpret_cast<const char*>(tuple),
                         static_cast<int>(tuple->t_len));
}

void RunShare(StringInfo request, shm_mq_handle* queue) {
  StartTransactionCommand();
  QueryDesc* query = StartShare(request);
  pgstat_report_activity(STATE_RUNNING, query->sourceText);
  Send(queue, ShareMessage::kStarted);

  MemoryContext executor = query->estate->es_query_cxt;
  MemoryContext per_row =
      AllocSetContextCreate(executor, "fusion share row", ALLOCSET_DEFAULT_SIZES);
  MemoryContext caller = MemoryContextSwitchTo(executor);
  StringInfo rows = makeStringInfo();
  for (TupleTableSlot* slot = ExecProcNode(query->planstate); !TupIsNull(slot);
       slot = ExecProcNode(query->planstate)) {
    MemoryContextSwitchTo(per_row);
    AppendRow(rows, slot);
    MemoryContextSwitchTo(executor);
    MemoryContextReset(per_row);
    SendRows(queue, rows, false);
  }
  SendRows(queue, rows, true);
  MemoryContextSwitchTo(caller);
  ExecutorFinish(query);
  ExecutorEnd(query);
  FreeQueryDesc(query);
  PopActiveSnapshot();
  CommitTransactionCommand();
  Send(queue, ShareMessage::kComplete);
}

[[noreturn]] void ShareMain() {
  ShareWorkerArguments arguments = {};
  memcpy(&arguments, MyBgworkerEntry->bgw_extra, sizeof(arguments));
  pqsignal(SIGTERM, die);
  BackgroundWorkerUnblockSignals();
  dsm_segment* segment = dsm_attach(arguments.segment);
  if (segment == nullptr) {
    proc_exit(0);
  }
  auto* memory = static_cast<char*>(dsm_segment_address(segment));
  shm_mq_set_sender(reinterpret_cast<shm_mq*>(memory), MyProc);
  shm_mq_handle* queue = shm_mq_attach(reinterpret_cast<shm_mq*>(memory), segment, nullptr);
  StringInfo request = makeStringInfo();
  appendBinaryStringInfo(request, memory + kShareQueueBytes,
                         static_cast<int>(arguments.request_bytes));
  compat::DisableTransactionTimeout();
  BackgroundWorkerInitializeConnectionByOid(
      reinterpret_cast<const ShareHeader*>(request->data)->database, InvalidOid, 0);
  pg::ErrorText error = {};
  if (!pg::Attempt([&] { return pg::Try([&] { RunShare(request, queue); }); }, error)) {
    AbortCurrentTransaction();
    Send(queue, ShareMessage::kError, &error, sizeof(error));
  }
  proc_exit(0);
}

}  // namespace
}  // namespace pgquorum::fusion::server

PGQUORUM_EXPORT void pgquorum_fusion_share_main(Datum);
void pgquorum_fusion_share_main(Datum) {
  pgquorum::fusion::server::ShareMain();
}
