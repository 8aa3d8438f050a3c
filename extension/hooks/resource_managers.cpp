// The owner of RmgrTable.
//
// PostgreSQL has no hook between reading a WAL record and decoding it, but it calls the decoders
// through this table. Replacing them there covers walsenders and the SQL functions alike, and also
// the positions that keepalive messages report.
#include "extension/hooks/hooks.h"

extern "C" {
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "replication/decode.h"
}

namespace pgquorum::hooks {
namespace {

std::array<decltype(RmgrData::rm_decode), RM_MAX_ID + 1> g_decoders;
std::array<decltype(RmgrData::rm_redo), RM_MAX_ID + 1> g_replayers;
void (*g_next_redo_start)() = nullptr;

void OnDecode(LogicalDecodingContext* context, XLogRecordBuffer* record) {
  Notify<&Handlers::before_decode>(context, record);
  if (const auto decoder = g_decoders[XLogRecGetRmid(record->record)]) {
    decoder(context, record);
  } else {
    // What LogicalDecodingProcessRecord() does where there is no decoder.
    ReorderBufferProcessXid(context->reorder, XLogRecGetXid(record->record), record->origptr);
  }
  Notify<&Handlers::after_decode>(context, record);
}

void OnRedoStart() {
  Notify<&Handlers::before_redo>();
  if (g_next_redo_start != nullptr) {
    g_next_redo_start();
  }
}

void OnReplay(XLogReaderState* record) {
  Notify<&Handlers::before_replay>(record);
  g_replayers[XLogRecGetRmid(record)](record);
}

}  // namespace

void InstallResourceManagers() {
  if (BecomesHandled<&Handlers::before_redo>()) {
    g_next_redo_start = RmgrTable[RM_XACT_ID].rm_startup;
    RmgrTable[RM_XACT_ID].rm_startup = OnRedoStart;
  }
  if (BecomesHandled<&Handlers::before_replay>()) {
    for (const auto id :
         {RM_STANDBY_ID, RM_HEAP2_ID, RM_BTREE_ID, RM_HASH_ID, RM_SMGR_ID, RM_XLOG_ID}) {
      g_replayers[id] = RmgrTable[id].rm_redo;
      RmgrTable[id].rm_redo = OnReplay;
    }
  }
  if (!XLogLogicalInfoActive() ||
      !BecomesHandled<&Handlers::before_decode, &Handlers::after_decode>()) {
    return;
  }
  for (int id = 0; id <= RM_MAX_ID; ++id) {
    if (RmgrIdExists(static_cast<RmgrId>(id))) {
      g_decoders[static_cast<std::size_t>(id)] = RmgrTable[id].rm_decode;
      RmgrTable[id].rm_decode = OnDecode;
    }
  }
}

}  // namespace pgquorum::hooks
