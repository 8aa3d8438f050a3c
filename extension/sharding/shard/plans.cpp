#include "extension/sharding/shard/plans.h"

extern "C" {
#include "common/hashfn.h"
#include "parser/parser.h"
#include "tcop/tcopprot.h"
#include "tcop/utility.h"
}

#include <array>

namespace pgquorum::sharding {
namespace {

struct PlanEntry {
  CachedPlanSource* source;
  int chunk;
};

// Direct-mapped, which bounds it. The chunks of one text lie side by side.
std::array<PlanEntry, 1024> g_plans;

bool QualifyChunks(Node* node, void* chunk) {
  if (node == nullptr || !IsA(node, RangeVar)) {
    return raw_expression_tree_walker(node, compat::Walker(QualifyChunks), chunk);
  }
  if (RangeVar* name = castNode(RangeVar, node); name->relname[0] != 'i') {
    name->schemaname =
        ChunkSchema(name->relname[0] == 'r' ? kReferenceChunk : *static_cast<int*>(chunk));
  }
  return false;
}

CachedPlanSource* ParseFragment(const char* sql, Oid* types, int count, int chunk,
                                QueryEnvironment* inputs) {
  List* statements = raw_parser(sql, RAW_PARSE_DEFAULT);
  RawStmt* raw = list_length(statements) == 1 ? linitial_node(RawStmt, statements) : nullptr;
  if (raw == nullptr ||
      !(IsA(raw->stmt, SelectStmt) || IsA(raw->stmt, UpdateStmt) || IsA(raw->stmt, DeleteStmt))) {
    elog(ERROR, "a fragment is one SELECT, UPDATE or DELETE");
  }
  if (chunk != kNoChunk) {
    QualifyChunks(raw->stmt, &chunk);
  }
  CachedPlanSource* source = CreateCachedPlan(raw, sql, CreateCommandTag(raw->stmt));
  List* queries = pg_analyze_and_rewrite_fixedparams(raw, sql, types, count, inputs);
  CompleteCachedPlan(source, queries, nullptr, types, count, nullptr, nullptr,
                     chunk == kNoChunk ? 0 : CURSOR_OPT_PARALLEL_OK, false);
  return source;
}

}  // namespace

CachedPlanSource* FragmentPlan(const char* sql, ParamListInfo parameters, int chunk,
                               QueryEnvironment* inputs, bool reusable) {
  const int count = parameters->numParams;
  auto* types = NewArray<Oid>(count);
  uint32 hash =
      hash_bytes(reinterpret_cast<const unsigned char*>(sql), static_cast<int>(strlen(sql)));
  for (int i = 0; i < count; ++i) {
    types[i] = parameters->params[i].ptype;
    hash = hash_combine(hash, types[i]);
  }
  if (!reusable) {
    return ParseFragment(sql, types, count, chunk, inputs);
  }
  PlanEntry& entry = g_plans[(hash + static_cast<uint32>(chunk)) % g_plans.size()];
  if (entry.source != nullptr && (entry.chunk != chunk || entry.source->num_params != count ||
                                  !std::equal(types, types + count, entry.source->param_types) ||
                                  strcmp(entry.source->query_string, sql) != 0)) {
    DropCachedPlan(std::exchange(entry.source, nullptr));
  }
  if (entry.source == nullptr) {
    CachedPlanSource* source = ParseFragment(sql, types, count, chunk, nullptr);
    SaveCachedPlan(source);
    entry = {source, chunk};
  }
  return entry.source;
}

}  // namespace pgquorum::sharding
