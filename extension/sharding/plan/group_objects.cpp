#include "extension/sharding/plan/group_objects.h"

#include "extension/sharding/catalog.h"

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "catalog/dependency.h"
#include "catalog/pg_extension.h"
#include "utils/inval.h"
#include "utils/jsonb.h"
}

namespace pgquorum::sharding {
namespace {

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

}  // namespace pgquorum::sharding
