#include "extension/sharding/plan/text_search.h"

#include "extension/sharding/session/participant.h"

extern "C" {
#include "access/htup_details.h"
#include "catalog/namespace.h"
#include "catalog/pg_ts_config_map.h"
#include "catalog/pg_ts_dict.h"
#include "commands/defrem.h"
#include "port/pg_crc32c.h"
#include "storage/fd.h"
#include "tsearch/ts_public.h"
#include "utils/catcache.h"
#include "utils/inval.h"
#include "utils/plancache.h"
#include "utils/syscache.h"
}

#include <algorithm>
#include <array>
#include <string_view>

namespace pgquorum::sharding {
namespace {

constexpr int kMappedTokenTypes = 19;

// The CRC-32C of each file of PostgreSQL 15 to 18.
using StopFile = std::pair<std::string_view, pg_crc32c>;
constexpr auto kStopFiles = std::to_array<StopFile>({{"danish", 0x2389622f},
                                                     {"dutch", 0x1e5b408f},
                                                     {"english", 0x13c1a650},
                                                     {"finnish", 0xadce9534},
                                                     {"french", 0x03caa614},
                                                     {"german", 0x9fedc9c0},
                                                     {"hungarian", 0x6dcaef0c},
                                                     {"italian", 0x11bcd521},
                                                     {"nepali", 0x19162da1},
                                                     {"norwegian", 0xc2f86c95},
                                                     {"portuguese", 0x209dbe72},
                                                     {"russian", 0xb4ee6c02},
                                                     {"spanish", 0x41120376},
                                                     {"swedish", 0x25fb7782},
                                                     {"turkish", 0xf031ca8c}});

struct ConfigurationVerdict {
  Oid configuration;
  bool original;
  uint64 changes;
};

// Direct-mapped. A process keeps a dictionary's stop words just as long.
std::array<ConfigurationVerdict, 128> g_configuration_verdicts;
uint64 g_search_changes = 0;

bool IsOriginalStopFile(const char* name) {
  FILE* file = AllocateFile(get_tsearch_config_filename(name, "stop"), PG_BINARY_R);
  if (file == nullptr) {
    return false;
  }
  pg_crc32c sum = 0;
  INIT_CRC32C(sum);
  std::array<char, 1024> block = {};
  while (const Size size = fread(block.data(), 1, block.size(), file)) {
    COMP_CRC32C(sum, block.data(), size);
  }
  FIN_CRC32C(sum);
  FreeFile(file);
  return std::ranges::find(kStopFiles, StopFile(name, sum)) != kStopFiles.end();
}

bool HasOriginalStopWords(Oid dictionary) {
  HeapTuple row = SearchSysCache1(TSDICTOID, ObjectIdGetDatum(dictionary));
  if (row == nullptr) {
    return false;
  }
  bool is_null = false;
  const Datum value = SysCacheGetAttr(TSDICTOID, row, Anum_pg_ts_dict_dictinitoption, &is_null);
  const List* options = is_null ? NIL : deserialize_deflist(value);
  ReleaseSysCache(row);
  for (DefElem* option : Each<DefElem>(options)) {
    if (strcmp(option->defname, "stopwords") == 0) {
      return IsOriginalStopFile(defGetString(option));
    }
  }
  return true;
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

bool ExamineConfiguration(Oid configuration) {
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
               is_original(TSDICTOID, ObjectIdGetDatum(dictionary)) &&
               HasOriginalStopWords(dictionary);
  }
  ReleaseSysCacheList(mappings);
  return original;
}

bool IsOriginalConfiguration(Oid configuration) {
  if (g_search_changes == 0) {
    ++g_search_changes;
    const auto forget = [](Datum, int, uint32) {
      ++g_search_changes;
      ResetPlanCache();  // plans depend on the answer
    };
    for (const int cache : {TSCONFIGOID, TSCONFIGMAP, TSDICTOID}) {
      CacheRegisterSyscacheCallback(cache, forget, 0);
    }
  }
  ConfigurationVerdict& known =
      g_configuration_verdicts[configuration % g_configuration_verdicts.size()];
  if (const uint64 changes = g_search_changes;
      known.configuration != configuration || known.changes != changes) {
    known = {configuration, ExamineConfiguration(configuration), changes};
  }
  return known.original;
}

bool NamesConfiguration(const char* sql) {
  return strstr(sql, "'::regconfig") != nullptr || strstr(sql, R"('::"regconfig")") != nullptr;
}

void RaiseAltered(const char* configuration) {
  ereport(
      ERROR,
      (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
       errmsg("text search configuration \"%s\" was altered at a shard group", configuration),
       errdetail(
           "It, one of its dictionaries or a file of stop words is not as PostgreSQL ships it."),
       errhint(
           "Use a copy of it, or alter it at the coordinator too. The search then runs there.")));
}

}  // namespace

bool GroupsHaveConfiguration(Oid configuration) {
  for (const int group : OnStandby() ? GroupSet() : KnownGroups()) {
    if (SlotOfGroup(group).has_base_level) {
      return false;
    }
  }
  return IsOriginalConfiguration(configuration);
}

void RequireOriginalConfigurations(const char* sql, List* queries) {
  AnyInTree(strstr(sql, "regconfig") != nullptr ? queries : NIL, 0, [](Node* node, int) {
    if (const auto* value = reinterpret_cast<Const*>(node);
        IsA(node, Const) && value->consttype == REGCONFIGOID && !value->constisnull &&
        !IsOriginalConfiguration(DatumGetObjectId(value->constvalue))) {
      RaiseAltered(DatumGetCString(DirectFunctionCall1(regconfigout, value->constvalue)));
    }
    return false;
  });
}

void CheckConfigurationsOfOldGroups(const char* sql, GroupSet groups) {
  for (const int group : NamesConfiguration(sql) ? groups : GroupSet()) {
    // This session's connection may be one that the group's upgrade has ended.
    if (!At(group).Supports(GroupLevel::kOperations) && SlotOfGroup(group).has_base_level) {
      ResetPlanCache();
      ereport(ERROR,
              (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
               errmsg("shard group \"%s\" runs a release that cannot check its stop words",
                      At(group).name()),
               errhint("Run the transaction again. The search then runs at the coordinator.")));
    }
  }
}

}  // namespace pgquorum::sharding
