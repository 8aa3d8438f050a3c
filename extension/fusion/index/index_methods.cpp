#include <array>

#include "cachefusion/index/index_tree.h"

#include "extension/fusion/index/index_methods.h"

extern "C" {
#include "access/brin_internal.h"
#include "access/gin_private.h"
#include "access/gist_private.h"
#include "access/hash.h"
#include "access/nbtree.h"
#include "access/reloptions.h"
#include "access/transam.h"
#include "catalog/pg_am.h"
#include "commands/defrem.h"
#include "utils/builtins.h"
#include "utils/rel.h"
#include "utils/syscache.h"
}

#include "pgcommon/guard.h"

namespace pgquorum::fusion::server {
namespace {

constexpr std::array<IndexMethod, 5> kIndexMethods = {{
    {BTREE_AM_OID, "btree", "fusion_btree", btvalidate},
    {GIN_AM_OID, "gin", "fusion_gin", ginvalidate},
    {HASH_AM_OID, "hash", "fusion_hash", hashvalidate},
    {GIST_AM_OID, "gist", "fusion_gist", gistvalidate},
    {BRIN_AM_OID, "brin", "fusion_brin", brinvalidate},
}};

}  // namespace

const IndexMethod* MethodOf(Relation index) {
  for (const IndexMethod& method : kIndexMethods) {
    if (index->rd_indam->amvalidate == method.validate) {
      return &method;
    }
  }
  return nullptr;
}

const IndexMethod* FindFusionMethod(const char* name) {
  for (const IndexMethod& method : kIndexMethods) {
    if (name != nullptr && strcmp(name, method.name) == 0) {
      return &method;
    }
  }
  return nullptr;
}

const IndexMethod* FindFusionMethod(Oid method) {
  // Not by the row's name, which WithBuiltinMethodNames() changes.
  for (const IndexMethod& known : kIndexMethods) {
    if (method >= FirstNormalObjectId && method == get_am_oid(known.name, true)) {
      return &known;
    }
  }
  return nullptr;
}

const IndexMethod* FindCounterpart(Oid method) {
  for (const IndexMethod& known : kIndexMethods) {
    if (known.builtin == method) {
      return &known;
    }
  }
  return FindFusionMethod(method);
}

Oid FusionMethodOid(const IndexMethod& method) {
  const Oid oid = get_index_am_oid(method.name, true);
  if (!OidIsValid(oid)) {
    ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("%s indexes on fusion tables need a newer version of the extension",
                           method.builtin_name),
                    errhint("Upgrade every node, then run ALTER EXTENSION pgquorum UPDATE.")));
  }
  return oid;
}

// The rows stay pinned in the cache until the end.
void WithBuiltinMethodNames(void (*run)(void*), void* argument) {
  std::array<HeapTuple, kIndexMethods.size()> rows = {};
  for (std::size_t i = 0; i < rows.size(); ++i) {
    rows[i] = SearchSysCache1(AMOID, ObjectIdGetDatum(get_am_oid(kIndexMethods[i].name, true)));
  }
  const auto set_names = [&](const char* IndexMethod::*name) {
    for (std::size_t i = 0; i < rows.size(); ++i) {
      if (rows[i] != nullptr) {
        namestrcpy(&reinterpret_cast<Form_pg_am>(GETSTRUCT(rows[i]))->amname,
                   kIndexMethods[i].*name);
      }
    }
  };
  set_names(&IndexMethod::builtin_name);
  pg::Finally([&] { run(argument); }, [&] { set_names(&IndexMethod::name); });
  for (HeapTuple row : rows) {
    if (row != nullptr) {
      ReleaseSysCache(row);
    }
  }
}

unsigned FillFactorOf(Relation index) {
  const void* parameters = index->rd_options;
  switch (parameters != nullptr ? MethodOf(index)->builtin : InvalidOid) {
    case BTREE_AM_OID:
      return static_cast<unsigned>(static_cast<const BTOptions*>(parameters)->fillfactor);
    case HASH_AM_OID:
      return static_cast<unsigned>(static_cast<const HashOptions*>(parameters)->fillfactor);
    case GIST_AM_OID:
      return static_cast<unsigned>(static_cast<const GiSTOptions*>(parameters)->fillfactor);
    default:
      return kDefaultFillFactor;
  }
}

void WarnOfIgnoredIndexParameters(Datum parameters) {
  ListCell* cell = nullptr;
  foreach (cell, untransformRelOptions(parameters)) {
    auto* parameter = lfirst_node(DefElem, cell);
    const std::string_view name = parameter->defname;
    bool ignored = name == "gin_pending_list_limit";
    if (name == "fastupdate" || name == "deduplicate_items" || name == "buffering") {
      parse_bool(defGetString(parameter), &ignored);  // these are always off
    }
    if (ignored) {
      ereport(WARNING, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                        errmsg("storage parameter \"%s\" has no effect on fusion indexes",
                               parameter->defname),
                        errhint("Remove it with ALTER INDEX ... RESET.")));
    }
  }
}

}  // namespace pgquorum::fusion::server
