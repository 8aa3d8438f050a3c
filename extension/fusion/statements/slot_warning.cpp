// There is no hook for that, but a new slot becomes consistent at a record of running transactions.
// A walsender is outside any transaction there, and tables may be created later, so the catalogs
// are not consulted.
#include "extension/fusion/statements/slot_warning.h"

#include "pgcommon/pg.h"

extern "C" {
#include "access/xlog_internal.h"
#include "replication/decode.h"
#include "replication/logical.h"
}

#include <string_view>

namespace pgquorum::fusion::server {
namespace {

// Publications and multi-master groups refuse fusion tables, so their slots miss nothing.
bool SendsEveryTable(std::string_view plugin) {
  return plugin != "pgoutput" && !plugin.starts_with("pgquorum");
}

}  // namespace

void WarnOfNewSlot(LogicalDecodingContext* context, XLogRecordBuffer* record) {
  const ReplicationSlotPersistentData& slot = context->slot->data;
  if (XLogRecGetRmid(record->record) == RM_STANDBY_ID &&
      XLogRecPtrIsInvalid(slot.confirmed_flush) && DecodingContextReady(context) &&
      SendsEveryTable(NameStr(slot.plugin))) {
    ereport(WARNING, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                      errmsg("replication slot \"%s\" will not receive changes of fusion tables",
                             NameStr(slot.name)),
                      errdetail("Changes of fusion tables are not in WAL."),
                      errhint("Use access method heap for the tables that its consumer needs.")));
  }
}

}  // namespace pgquorum::fusion::server
