// There is no hook for that, but a new slot becomes consistent at a record of running transactions,
// whose decoder can be replaced as in decoding_gate.cpp. A walsender is outside any transaction
// there, and tables may be created later, so the catalogs are not consulted.
#include "extension/fusion/statements/slot_warning.h"

#include "pgcommon/pg.h"

extern "C" {
#include "access/xlog_internal.h"
#include "replication/decode.h"
#include "replication/logical.h"
}

#include <string_view>

namespace pgquorum::hooks {
namespace {

decltype(RmgrData::rm_decode) g_standby_decoder = nullptr;

// Publications and multi-master groups refuse fusion tables, so their slots miss nothing.
bool SendsEveryTable(std::string_view plugin) {
  return plugin != "pgoutput" && !plugin.starts_with("pgquorum");
}

void DecodeStandbyRecord(LogicalDecodingContext* context, XLogRecordBuffer* record) {
  g_standby_decoder(context, record);
  const ReplicationSlotPersistentData& slot = context->slot->data;
  if (XLogRecPtrIsInvalid(slot.confirmed_flush) && DecodingContextReady(context) &&
      SendsEveryTable(NameStr(slot.plugin))) {
    ereport(WARNING, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                      errmsg("replication slot \"%s\" will not receive changes of fusion tables",
                             NameStr(slot.name)),
                      errdetail("Changes of fusion tables are not in WAL."),
                      errhint("Use access method heap for the tables that its consumer needs.")));
  }
}

}  // namespace

void InstallSlotWarning() {
  g_standby_decoder = RmgrTable[RM_STANDBY_ID].rm_decode;
  RmgrTable[RM_STANDBY_ID].rm_decode = DecodeStandbyRecord;
}

}  // namespace pgquorum::hooks
