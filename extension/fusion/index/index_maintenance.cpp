// PostgreSQL's maintenance functions for BRIN and GIN, as plans call them (relation_sizes.h). A
// fusion index has no unsummarized range and no pending list, so they find no work there.
#include "extension/fusion/index/index_methods.h"
#include "extension/fusion/standby/standby_writes.h"

extern "C" {
#include "access/htup_details.h"
#include "access/xlog.h"
#include "catalog/pg_am.h"
#include "catalog/pg_class.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/syscache.h"
}

#include "pgcommon/compat.h"

namespace pgquorum::fusion::server {
namespace {

// False: the call is left to PostgreSQL's function, which also raises the errors for bad arguments.
bool MaintainsFusionIndex(FunctionCallInfo fcinfo, Oid builtin, int64 max_block = 0) {
  if (WritesOnStandby()) {
    RaiseNeedsPrimary("maintain an index");
  }
  const int64 block = PG_NARGS() > 1 ? PG_GETARG_INT64(1) : 0;
  if (RecoveryInProgress() || block < 0 || block > max_block) {
    return false;
  }
  HeapTuple row = SearchSysCache1(RELOID, PG_GETARG_DATUM(0));
  if (row == nullptr) {
    return false;
  }
  const auto* index = reinterpret_cast<Form_pg_class>(GETSTRUCT(row));
  const IndexMethod* method = FindFusionMethod(index->relam);
  const bool ours =
      index->relkind == RELKIND_INDEX && method != nullptr && method->builtin == builtin;
  if (ours && !compat::OwnsRelation(index->oid)) {
    aclcheck_error(ACLCHECK_NOT_OWNER, OBJECT_INDEX, NameStr(index->relname));
  }
  ReleaseSysCache(row);
  return ours;
}

}  // namespace
}  // namespace pgquorum::fusion::server

namespace server = pgquorum::fusion::server;

PGQUORUM_FUNCTION(pgquorum_gin_clean_pending_list) {
  return server::MaintainsFusionIndex(fcinfo, GIN_AM_OID) ? Int64GetDatum(0)
                                                          : gin_clean_pending_list(fcinfo);
}

PGQUORUM_FUNCTION(pgquorum_brin_summarize_new_values) {
  return server::MaintainsFusionIndex(fcinfo, BRIN_AM_OID) ? Int32GetDatum(0)
                                                           : brin_summarize_new_values(fcinfo);
}

PGQUORUM_FUNCTION(pgquorum_brin_summarize_range) {
  constexpr BlockNumber kAllRanges = InvalidBlockNumber;
  return server::MaintainsFusionIndex(fcinfo, BRIN_AM_OID, kAllRanges)
             ? Int32GetDatum(0)
             : brin_summarize_range(fcinfo);
}

PGQUORUM_FUNCTION(pgquorum_brin_desummarize_range) {
  if (!server::MaintainsFusionIndex(fcinfo, BRIN_AM_OID, MaxBlockNumber)) {
    return brin_desummarize_range(fcinfo);
  }
  ereport(WARNING, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("brin_desummarize_range() has no effect on fusion indexes"),
                    errhint("Use REINDEX to narrow the summaries.")));
  PG_RETURN_VOID();
}
