#include "extension/fusion/engine/storage_parameters.h"

extern "C" {
#include "access/htup_details.h"
#include "access/reloptions.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "commands/defrem.h"
#include "nodes/parsenodes.h"
#include "utils/syscache.h"
}

#include <algorithm>
#include <array>
#include <string_view>

namespace pgquorum::fusion::server {
namespace {

// Pages are never frozen and never decoded.
constexpr std::array<std::string_view, 5> kIgnored = {
    "autovacuum_freeze_min_age", "autovacuum_freeze_table_age",
    "autovacuum_multixact_freeze_min_age", "autovacuum_multixact_freeze_table_age",
    "user_catalog_table"};

// The only namespace is "toast", and a fusion table has no TOAST table.
void WarnIfIgnored(const char* table, const DefElem* parameter) {
  const bool toast = parameter->defnamespace != nullptr;
  if (toast || std::find(kIgnored.begin(), kIgnored.end(), parameter->defname) != kIgnored.end()) {
    ereport(WARNING, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                      errmsg("storage parameter \"%s%s\" has no effect on fusion table \"%s\"",
                             toast ? "toast." : "", parameter->defname, table),
                      errhint("Remove it with ALTER TABLE ... RESET, or use access method heap.")));
  }
}

// `converted`: the table's stored parameters are checked in place of the given ones.
void Check(const RangeVar* name, List* given, bool converted) {
  if (given == NIL && !converted) {
    return;
  }
  HeapTuple row = SearchSysCache1(RELOID, ObjectIdGetDatum(RangeVarGetRelid(name, NoLock, true)));
  if (!HeapTupleIsValid(row)) {
    return;
  }
  const Oid method = reinterpret_cast<Form_pg_class>(GETSTRUCT(row))->relam;
  if (OidIsValid(method) && method == get_am_oid("fusion", true)) {
    bool none = false;
    const Datum stored = SysCacheGetAttr(RELOID, row, Anum_pg_class_reloptions, &none);
    ListCell* cell;
    foreach (cell, converted && !none ? untransformRelOptions(stored) : given) {
      WarnIfIgnored(name->relname, lfirst_node(DefElem, cell));
    }
  }
  ReleaseSysCache(row);
}

}  // namespace

void WarnOfIgnoredParameters(Node* statement) {
  if (IsA(statement, CreateStmt)) {
    const auto* create = castNode(CreateStmt, statement);
    Check(create->relation, create->options, false);
  } else if (IsA(statement, CreateTableAsStmt)) {
    const IntoClause* into = castNode(CreateTableAsStmt, statement)->into;
    Check(into->rel, into->options, false);
  } else if (IsA(statement, AlterTableStmt)) {
    const auto* alter = castNode(AlterTableStmt, statement);
    ListCell* cell;
    foreach (cell, alter->cmds) {
      const auto* command = lfirst_node(AlterTableCmd, cell);
      List* given = command->subtype == AT_SetRelOptions ? castNode(List, command->def) : NIL;
      Check(alter->relation, given, command->subtype == AT_SetAccessMethod);
    }
  }
}

}  // namespace pgquorum::fusion::server
