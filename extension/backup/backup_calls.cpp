#include "extension/backup/backup_calls.h"

extern "C" {
#include "catalog/namespace.h"
#include "catalog/pg_proc.h"
#include "nodes/parsenodes.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"
}

#include "backup/fusion_session.h"
#include "pgcommon/ask.h"

namespace pgquorum::backup::server {
namespace {

// It has the arguments and the result of the original, and grants of its own.
Oid StandInFor(Oid original) {
  pg::RequireInstalled();
  Oid* types = nullptr;
  int count = 0;
  get_func_signature(original, &types, &count);
  const char* name = original == F_PG_BACKUP_START ? "fusion_backup_start" : "fusion_backup_stop";
  const Oid found =
      GetSysCacheOid3(PROCNAMEARGSNSP, Anum_pg_proc_oid, CStringGetDatum(name),
                      PointerGetDatum(buildoidvector(types, count)),
                      ObjectIdGetDatum(get_namespace_oid("pgquorum_internal", false)));
  if (!OidIsValid(found) || get_func_rettype(found) != get_func_rettype(original)) {
    ereport(ERROR, (errcode(ERRCODE_UNDEFINED_FUNCTION),
                    errmsg("function pgquorum_internal.%s does not exist", name),
                    errhint("Run ALTER EXTENSION pgquorum UPDATE.")));
  }
  return found;
}

}  // namespace

void RedirectBackupCalls(const Query& query) {
  const RangeTblEntry* from =
      list_length(query.rtable) == 1 ? linitial_node(RangeTblEntry, query.rtable) : nullptr;
  if (from == nullptr || from->rtekind != RTE_FUNCTION) {
    return;
  }
  Node* expression = linitial_node(RangeTblFunction, from->functions)->funcexpr;
  FuncExpr* call = IsA(expression, FuncExpr) ? castNode(FuncExpr, expression) : nullptr;
  if (call != nullptr && (call->funcid == F_PG_BACKUP_START || call->funcid == F_PG_BACKUP_STOP) &&
      GetConfigOption(backup::kFusionSessionSetting, true, false) != nullptr) {
    call->funcid = StandInFor(call->funcid);
  }
}

}  // namespace pgquorum::backup::server
