#include "pgcommon/ask.h"

extern "C" {
#include "catalog/pg_authid.h"
#include "commands/extension.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
}

namespace pgquorum::pg {

bool IsInstalled() {
  return OidIsValid(get_extension_oid("pgquorum", true));
}

void RequireInstalled() {
  if (!IsInstalled()) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("extension pgquorum is not installed in this database"),
                    errhint("CREATE EXTENSION pgquorum;")));
  }
}

char* AskAsSuperuser(const char* statement) {
  RequireInstalled();
  return QueryAsSuperuser(statement);
}

char* QueryAsSuperuser(const char* statement) {
  MemoryContext caller = CurrentMemoryContext;
  Oid user = InvalidOid;
  int security = 0;
  GetUserIdAndSecContext(&user, &security);
  SetUserIdAndSecContext(BOOTSTRAP_SUPERUSERID, security | SECURITY_LOCAL_USERID_CHANGE);
  PushActiveSnapshot(GetTransactionSnapshot());
  if (SPI_connect() != SPI_OK_CONNECT) {
    elog(ERROR, "SPI_connect failed");
  }
  SPI_execute(statement, false, 1);
  char* answer = nullptr;
  if (SPI_processed > 0 && SPI_tuptable != nullptr) {
    const char* value = SPI_getvalue(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1);
    answer = value == nullptr ? nullptr : MemoryContextStrdup(caller, value);
  }
  SPI_finish();
  PopActiveSnapshot();
  SetUserIdAndSecContext(user, security);
  return answer;
}

void RunSchemaChange(const char* statement) {
  if (SPI_connect() != SPI_OK_CONNECT) {
    elog(ERROR, "SPI_connect failed");
  }
  if (int result = SPI_execute(statement, false, 0); result < 0) {
    ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("the statement cannot run at all sites"),
                    errdetail_internal("%s", SPI_result_code_string(result))));
  }
  SPI_finish();
}

}  // namespace pgquorum::pg
