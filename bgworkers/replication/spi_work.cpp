#include "bgworkers/replication/spi_work.h"

#include <map>
#include <string>

#include "pgcommon/pg.h"

extern "C" {
#include "access/xact.h"
#include "catalog/pg_extension.h"
#include "commands/extension.h"
#include "executor/spi.h"
#include "replication/origin.h"
#include "storage/lmgr.h"
#include "utils/snapmgr.h"
}

#include "pgcommon/boundary.h"

#include "pgcommon/boundary.h"

namespace pgquorum::replication::server {

void BeginWork() {
  StartTransactionCommand();
  PushActiveSnapshot(GetTransactionSnapshot());
  if (SPI_connect() != SPI_OK_CONNECT) {
    elog(ERROR, "SPI_connect failed");
  }
}

void BeginOwnWork() {
  replorigin_session_origin = InvalidRepOriginId;
  BeginWork();
}

bool BeginWorkOnExtension() {
  BeginWork();
  const Oid extension = get_extension_oid("pgquorum", true);
  if (OidIsValid(extension)) {
    LockDatabaseObject(ExtensionRelationId, extension, 0, AccessShareLock);
  }
  return OidIsValid(extension) && get_extension_oid("pgquorum", true) == extension;
}

void EndWork() {
  SPI_finish();
  PopActiveSnapshot();
  CommitTransactionCommand();
}

void RunRepeated(const char* statement, bool read_only, long most_rows) {
  static std::map<std::string, SPIPlanPtr> plans;
  SPIPlanPtr* plan = nullptr;
  pg::Boundary([&] { plan = &plans[statement]; });
  if (*plan == nullptr) {
    SPIPlanPtr prepared = SPI_prepare(statement, 0, nullptr);
    if (SPI_keepplan(prepared) != 0) {
      elog(ERROR, "could not prepare \"%s\"", statement);
    }
    *plan = prepared;
  }
  SPI_execute_plan(*plan, nullptr, nullptr, read_only, most_rows);
}

bool Holds(const char* condition) {
  SPI_execute(psprintf("SELECT %s", condition), true, 1);
  bool is_null = false;
  return DatumGetBool(SPI_getbinval(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1, &is_null));
}

bool IsTrue(const char* condition) {
  BeginOwnWork();
  bool holds = Holds(condition);
  EndWork();
  return holds;
}

}  // namespace pgquorum::replication::server
