#include "extension/fusion/statements/relation_files.h"

extern "C" {
#include "access/htup_details.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "commands/defrem.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"
#include "utils/varlena.h"
}

#include <algorithm>
#include <array>
#include <string_view>

#include "extension/fusion/index/index_methods.h"

namespace pgquorum::fusion::server::relation_files {
namespace {

constexpr std::array<std::string_view, 8> kModules = {
    "$libdir/amcheck",    "$libdir/pageinspect", "$libdir/pg_freespacemap",
    "$libdir/pg_prewarm", "$libdir/pg_surgery",  "$libdir/pg_visibility",
    "$libdir/pgrowlocks", "$libdir/pgstattuple"};

Oid RelationArgument(FunctionCallInfo fcinfo) {
  Oid* types = nullptr;
  int count = 0;
  get_func_signature(fcinfo->flinfo->fn_oid, &types, &count);
  const bool by_name = types[0] == TEXTOID;
  pfree(types);
  if (!by_name) {
    return PG_GETARG_OID(0);
  }
  List* name = textToQualifiedNameList(PG_GETARG_TEXT_PP(0));
  return RangeVarGetRelid(makeRangeVarFromNameList(name), NoLock, true);
}

Oid AccessMethodOf(Oid relation) {
  HeapTuple row = SearchSysCache1(RELOID, ObjectIdGetDatum(relation));
  if (!HeapTupleIsValid(row)) {
    return InvalidOid;
  }
  const Oid method = reinterpret_cast<Form_pg_class>(GETSTRUCT(row))->relam;
  ReleaseSysCache(row);
  return method;
}

}  // namespace

bool IsReader(HeapTuple function) {
  const auto* form = reinterpret_cast<Form_pg_proc>(GETSTRUCT(function));
  if (form->prolang != ClanguageId || form->pronargs == 0 ||
      (form->proargtypes.values[0] != REGCLASSOID && form->proargtypes.values[0] != TEXTOID)) {
    return false;
  }
  bool missing = false;
  const Datum probin = SysCacheGetAttr(PROCOID, function, Anum_pg_proc_probin, &missing);
  if (missing) {
    return false;
  }
  char* library = TextDatumGetCString(probin);
  const bool found = std::find(kModules.begin(), kModules.end(), library) != kModules.end();
  pfree(library);
  return found;
}

void RefuseFusionArgument(FunctionCallInfo fcinfo) {
  const Oid relation = PG_ARGISNULL(0) ? InvalidOid : RelationArgument(fcinfo);
  const Oid method = AccessMethodOf(relation);
  if (!OidIsValid(method)) {
    return;
  }
  const bool table = method == get_am_oid("fusion", true);
  if (table || FindFusionMethod(method) != nullptr) {
    ereport(ERROR,
            (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
             errmsg("function %s cannot be used on fusion %s \"%s\"",
                    get_func_name(fcinfo->flinfo->fn_oid), table ? "table" : "index",
                    get_rel_name(relation)),
             errdetail("Its pages are in the fusion storage and have a format of their own."),
             errhint("Use access method heap for the table. system.fusion_check() verifies fusion "
                     "tables and indexes, and pg_relation_size() measures them.")));
  }
}

}  // namespace pgquorum::fusion::server::relation_files
