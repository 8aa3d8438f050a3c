#include "extension/sharding/plan/group_objects.h"

#include "extension/sharding/catalog.h"
#include "extension/sharding/session/participant.h"

extern "C" {
#include "access/genam.h"
#include "catalog/dependency.h"
#include "catalog/namespace.h"
#include "catalog/pg_extension.h"
#include "catalog/pg_ts_config_map.h"
#include "utils/catcache.h"
#include "utils/inval.h"
#include "utils/jsonb.h"
#include "utils/plancache.h"
#include "utils/syscache.h"
}

namespace pgquorum::sharding {
namespace {

constexpr int kMappedTokenTypes = 19;
constexpr char kConfigurationCast[] = "regconfig";

struct Defined {
  List* indexes = NIL;
  List* extensions = NIL;  // the results of extension_signature()
  MemoryContext memory = nullptr;
  Oid source = InvalidOid;
  uint64 invalidations = 1;
  uint64 loaded_at = 0;
};

Defined g_defined;

// Calls `visit` with each row, and its value of a column that is not null.
template <typename F>
void ForEachValue(Oid relation, int column, F visit) {
  Relation table = table_open(relation, AccessShareLock);
  SysScanDesc scan = systable_beginscan(table, InvalidOid, false, nullptr, 0, nullptr);
  while (HeapTuple row = systable_getnext(scan)) {
    bool is_null = false;
    if (const Datum value = heap_getattr(row, column, table->rd_att, &is_null); !is_null) {
      visit(row, value);
    }
  }
  systable_endscan(scan);
  table_close(table, AccessShareLock);
}

List* KeysOfMember(Jsonb* object, std::string_view name) {
  const JsonbValue* member = getKeyJsonValueFromContainer(&object->root, name.data(),
                                                          static_cast<int>(name.size()), nullptr);
  if (member == nullptr || member->type != jbvBinary) {
    return NIL;
  }
  List* keys = NIL;
  JsonbValue key;
  for (JsonbIterator* each = JsonbIteratorInit(member->val.binary.data); each != nullptr;) {
    if (JsonbIteratorNext(&each, &key, true) == WJB_KEY) {
      keys = lappend(
          keys, makeString(pnstrdup(key.val.string.val, static_cast<Size>(key.val.string.len))));
    }
  }
  return keys;
}

void AddDefinition(HeapTuple /*row*/, Datum value) {
  Jsonb* definition = DatumGetJsonbP(value);
  const List* indexes = KeysOfMember(definition, "indexes");
  const List* extensions = KeysOfMember(definition, "extensions");
  InContext(g_defined.memory, [&] {
    for (const String* name : Each<String>(indexes)) {
      g_defined.indexes = lappend_oid(g_defined.indexes, atooid(name->sval + 1));
    }
    g_defined.extensions = list_concat_unique(g_defined.extensions, Copy(extensions));
  });
}

const Defined& CurrentDefinitions() {
  if (g_defined.memory == nullptr) {
    g_defined.memory = NewContext(CacheMemoryContext);
    CacheRegisterRelcacheCallback(
        [](Datum, Oid relation) {
          g_defined.invalidations += relation == g_defined.source || !OidIsValid(relation) ? 1 : 0;
        },
        0);
  }
  while (g_defined.loaded_at != g_defined.invalidations) {
    const uint64 seen = g_defined.invalidations;
    MemoryContextReset(g_defined.memory);
    g_defined.indexes = g_defined.extensions = NIL;
    g_defined.source = InternalTable("shard_table");
    ForEachValue(g_defined.source, get_attnum(g_defined.source, "definition"), AddDefinition);
    g_defined.loaded_at = seen;
  }
  return g_defined;
}

// Releases the row, which may be null.
TransactionId WriterOfCached(HeapTuple row) {
  if (row == nullptr) {
    return InvalidTransactionId;
  }
  const TransactionId writer = HeapTupleHeaderGetRawXmin(row->t_data);
  ReleaseSysCache(row);
  return writer;
}

void RaiseAltered(const char* configuration) {
  ereport(
      ERROR,
      (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
       errmsg("text search configuration \"%s\" was altered at a shard group", configuration),
       errhint(
           "Use a copy of it, or alter it at the coordinator too. The search then runs there.")));
}

}  // namespace

bool GroupsHaveIndex(Oid index) {
  return list_member_oid(CurrentDefinitions().indexes, index);
}

bool GroupsHaveObject(Oid catalog, Oid object) {
  if (object < FirstNormalObjectId || !HasTables() || CurrentDefinitions().extensions == NIL) {
    return false;
  }
  const Oid extension = getExtensionOfObject(catalog, object);
  char* signature = nullptr;
  ForEachValue(
      ExtensionRelationId, Anum_pg_extension_extversion, [&](HeapTuple row, Datum version) {
        if (const auto* form = reinterpret_cast<Form_pg_extension>(GETSTRUCT(row));
            form->oid == extension) {
          signature =
              psprintf("%s %s in schema %s", NameStr(form->extname), TextDatumGetCString(version),
                       get_namespace_name(form->extnamespace));
        }
      });
  return signature != nullptr &&
         list_member(CurrentDefinitions().extensions, makeString(signature));
}

bool GroupsHaveConfiguration(Oid configuration) {
  // Plans depend on the answer.
  if (static bool watched = false; !std::exchange(watched, true)) {
    for (const int cache : {TSCONFIGOID, TSCONFIGMAP, TSDICTOID}) {
      CacheRegisterSyscacheCallback(
          cache, [](Datum, int, uint32) { ResetPlanCache(); }, 0);
    }
  }
  // initdb makes this type after the configurations. Freezing leaves a row's raw xmin as it is.
  const TransactionId initdb = WriterOfCached(
      SearchSysCache2(TYPENAMENSP, CStringGetDatum("_sql_identifier"),
                      ObjectIdGetDatum(get_namespace_oid("information_schema", true))));
  const auto is_original = [initdb](SysCacheIdentifier cache, Datum object) {
    return DatumGetObjectId(object) < FirstNormalObjectId &&
           WriterOfCached(SearchSysCache1(cache, object)) < initdb;
  };
  CatCList* mappings = SearchSysCacheList1(TSCONFIGMAP, ObjectIdGetDatum(configuration));
  bool original = mappings->n_members == kMappedTokenTypes &&
                  is_original(TSCONFIGOID, ObjectIdGetDatum(configuration));
  for (int i = 0; original && i < mappings->n_members; ++i) {
    HeapTuple mapping = &mappings->members[i]->tuple;
    const Oid dictionary = reinterpret_cast<Form_pg_ts_config_map>(GETSTRUCT(mapping))->mapdict;
    original = HeapTupleHeaderGetRawXmin(mapping->t_data) < initdb &&
               is_original(TSDICTOID, ObjectIdGetDatum(dictionary));
  }
  ReleaseSysCacheList(mappings);
  return original;
}

void RequireOriginalConfigurations(const char* sql, List* queries) {
  AnyInTree(strstr(sql, kConfigurationCast) != nullptr ? queries : NIL, 0, [](Node* node, int) {
    if (const auto* value = reinterpret_cast<Const*>(node);
        IsA(node, Const) && value->consttype == REGCONFIGOID && !value->constisnull &&
        !GroupsHaveConfiguration(DatumGetObjectId(value->constvalue))) {
      RaiseAltered(DatumGetCString(DirectFunctionCall1(regconfigout, value->constvalue)));
    }
    return false;
  });
}

void CheckConfigurationsOfOldGroups(const char* sql, GroupSet groups) {
  for (const int group : strstr(sql, kConfigurationCast) != nullptr ? groups : GroupSet()) {
    if (At(group).Supports(GroupLevel::kOperations)) {
      continue;
    }
    const char* query = psprintf(
        "SELECT cfgname FROM pg_ts_config c LEFT JOIN pg_ts_config_map m ON mapcfg = c.oid "
        "LEFT JOIN pg_ts_dict d ON d.oid = mapdict, pg_type t "
        "WHERE typname = '_sql_identifier' AND cfgnamespace = 'pg_catalog'::regnamespace "
        "AND strpos(%s, cfgname) > 0 GROUP BY 1, t.oid HAVING count(*) <> %d OR bool_or("
        "t.xmin::text::int8 <= ANY (ARRAY[c.xmin, m.xmin, d.xmin]::text[]::int8[]))",
        quote_literal_cstr(sql), kMappedTokenTypes);
    if (const char* altered = RunSql(group, query, Access::kRead)) {
      RaiseAltered(altered);
    }
  }
}

}  // namespace pgquorum::sharding
