#include "extension/sharding/shard/cursor.h"

#include "extension/sharding/failing_row.h"
#include "extension/sharding/plan/text_search.h"
#include "extension/sharding/shard/branches.h"
#include "extension/sharding/shard/load.h"
#include "extension/sharding/shard/ownership.h"
#include "extension/sharding/shard/plans.h"
#include "pgcommon/compat_executor.h"

extern "C" {
#include "parser/parse_coerce.h"
#include "utils/snapmgr.h"
}

namespace pgquorum::sharding {
namespace {

bool g_expects_moved_chunks = false;

// No check beforehand would do: the table may be dropped while the parser waits for its lock.
void BlameMove(void* /*argument*/) {
  if (g_expects_moved_chunks && geterrcode() == ERRCODE_UNDEFINED_TABLE) {
    errcode(ERRCODE_T_R_SERIALIZATION_FAILURE);
    errhint("The chunk has been moved or rewritten. Run the transaction again.");
  }
}

void RequireChunk(const PlannedStmt* statement, int chunk, Snapshot snapshot) {
  for (const RangeTblEntry* entry : Each<RangeTblEntry>(statement->rtable)) {
    if (entry->rtekind == RTE_RELATION) {
      RequireServed(entry->relid, chunk, snapshot);
    }
  }
  if (statement->commandType != CMD_SELECT || statement->hasModifyingCTE) {
    NoteWrittenChunk(chunk);
  }
}

bool CountScanned(PlanState* node, void* total) {
  if (IsA(node, SeqScanState) || IsA(node, IndexScanState) || IsA(node, IndexOnlyScanState) ||
      IsA(node, BitmapHeapScanState) || IsA(node, TidRangeScanState)) {
    *static_cast<double*>(total) +=
        node->instrument->ntuples + node->instrument->tuplecount + node->instrument->nfiltered1;
  }
  return planstate_tree_walker(node, compat::Walker(CountScanned), total);
}

Oid GetType(StringInfo in) {
  const auto type = Get<Oid>(in);
  if (!OidIsValid(StorageType(type))) {
    elog(ERROR, "a fragment cannot use type %u", type);
  }
  return type;
}

// The query's locks keep the names of its tables, but not those of their schemas.
void RequireTables(const PlannedStmt* statement, const List* tables) {
  for (const RangeTblEntry* entry : Each<RangeTblEntry>(statement->rtable)) {
    if (entry->rtekind == RTE_RELATION && !list_member_oid(tables, entry->relid)) {
      ereport(ERROR, (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
                      errmsg("the schema of table \"%s\" was renamed during a parallel query",
                             get_rel_name(entry->relid)),
                      errhint("Run the query again.")));
    }
  }
}

}  // namespace

void ExpectMovedChunks() {
  g_expects_moved_chunks = true;
}

void AdvanceCommandPast(CommandId command) {
  while (GetCurrentCommandId(true) <= command) {
    CHECK_FOR_INTERRUPTS();
    CommandCounterIncrement();
  }
}

ShardCursor* ShardCursor::Make() {
  ShardCursor* cursor = nullptr;
  InContext(NewContext(TopTransactionContext), [&] { cursor = New<ShardCursor>(); });
  return cursor;
}

void ShardCursor::Close() {
  for (Input* input : Each<Input>(inputs_)) {
    for (Tuplestorestate* store : input->stores) {
      if (store != nullptr) {
        tuplestore_end(store);
      }
    }
  }
  batches_.Clear();
  UnregisterSnapshotFromOwner(snapshot_, TopTransactionResourceOwner);
  MemoryContextDelete(context_);
}

void ShardCursor::AddInput(StringInfo in) {
  GetBetween(in, list_length(inputs_), Min(list_length(inputs_), kMaxInputs - 1));
  InContext(context_, [&] {
    TupleDesc columns = CreateTemplateTupleDesc(GetBetween(in, 0, MaxTupleAttributeNumber));
    for (int number = 1; number <= columns->natts; ++number) {
      TupleDescInitEntry(columns, static_cast<AttrNumber>(number), InputColumn(number), GetType(in),
                         -1, 0);
    }
    auto* input = New<Input>();
    input->slot = MakeSingleTupleTableSlot(columns, &TTSOpsVirtual);
    input->codec = RowCodec(columns);
    inputs_ = lappend(inputs_, input);
  });
}

Tuplestorestate* ShardCursor::StoreOf(Input& input, int chunk) {
  Tuplestorestate*& store = input.stores[static_cast<Size>(chunk - kReferenceChunk)];
  if (store == nullptr) {
    const int memory_kb = chunk == kReferenceChunk ? work_mem : kBatchBytes / 1024;
    InContext(context_, [&] {
      ForTransaction([&] { store = tuplestore_begin_heap(false, false, memory_kb); });
    });
  }
  return store;
}

void ShardCursor::AddInputRow(StringInfo in) {
  Input& input =
      *static_cast<Input*>(list_nth(inputs_, GetBetween(in, 0, list_length(inputs_) - 1)));
  Tuplestorestate* store = StoreOf(input, GetBetween(in, kReferenceChunk, kMaxChunks - 1));
  input.codec.Read(GetBytes(in), input.slot);
  tuplestore_puttupleslot(store, input.slot);
}

QueryEnvironment* ShardCursor::InputsOf(int chunk) {
  QueryEnvironment* environment = inputs_ == NIL ? nullptr : create_queryEnv();
  int number = 0;
  for (Input* input : Each<Input>(inputs_)) {
    const bool broadcast = input->stores[0] != nullptr || chunk < 0;
    Tuplestorestate* store = StoreOf(*input, broadcast ? kReferenceChunk : chunk);
    auto* relation = New<EphemeralNamedRelationData>();
    *relation = {{InputName(number++), InvalidOid, input->slot->tts_tupleDescriptor,
                  ENR_NAMED_TUPLESTORE, static_cast<double>(tuplestore_tuple_count(store))},
                 store};
    register_ENR(environment, relation);
  }
  return environment;
}

void ShardCursor::Open(StringInfo in, Snapshot snapshot) {
  if (snapshot_ != nullptr) {
    elog(ERROR, "the cursor is open already");
  }
  snapshot_ = RegisterSnapshotOnOwner(snapshot, TopTransactionResourceOwner);
  InContext(context_, [&] {
    command_ = Get<CommandId>(in);
    workers_ = Get(in);
    counts_rows_ = Get<bool>(in);
    sql_ = GetText(in);
    parameters_ = makeParamList(GetBetween(in, 0, in->len / 8));
    for (int i = 0; i < parameters_->numParams; ++i) {
      ParamExternData& parameter =
          parameters_->params[i] = {0, true, PARAM_FLAG_CONST, GetType(in)};
      parameter.value = ValueCodec(parameter.ptype).Read(in, &parameter.isnull);
    }
    for (int left = Get(in); left > 0; --left) {
      column_types_ = lappend_oid(column_types_, Get<Oid>(in));
    }
    List* chunks = NIL;
    while (Get<bool>(in)) {
      chunks = lappend_int(chunks, GetBetween(in, kNoChunk, kMaxChunks - 1));
    }
    for (int left = list_member_int(chunks, kNoChunk) ? Get(in) : 0; left > 0; --left) {
      ordinary_tables_ = lappend_oid(ordinary_tables_, Get<Oid>(in));
    }
    chunks_ = chunks;
  });
}

void ShardCursor::BeginRows(DestReceiver* receiver, int /*operation*/, TupleDesc columns) {
  Receiver& self = *reinterpret_cast<Receiver*>(receiver);
  const List* expected = self.cursor->column_types_;
  bool same = columns->natts == list_length(expected);
  for (int i = 0; same && i < columns->natts; ++i) {
    same = IsBinaryCoercible(TupleDescAttr(columns, i)->atttypid, list_nth_oid(expected, i));
  }
  if (!same) {
    ereport(ERROR, (errcode(ERRCODE_DATATYPE_MISMATCH),
                    errmsg("the columns of a chunk differ from those of its table")));
  }
  self.codec = RowCodec(columns);
  self.scratch = NewContext(CurrentMemoryContext);
}

bool ShardCursor::AddRow(TupleTableSlot* row, DestReceiver* receiver) {
  Receiver& self = *reinterpret_cast<Receiver*>(receiver);
  StringInfo batch = self.cursor->last_batch_;
  InContext(self.scratch, [&] { self.codec.WriteSized(batch, row); });
  MemoryContextReset(self.scratch);
  if (batch->len > kBatchBytes) {
    self.cursor->batches_.Append(BytesOf(*batch));
    resetStringInfo(batch);
  }
  return true;
}

void ShardCursor::Execute(PlannedStmt* statement, QueryEnvironment* inputs) {
  const auto nothing = [](DestReceiver*) {};
  Receiver receiver = {{AddRow, BeginRows, nothing, nothing, DestNone}, this, {}, nullptr};
  if (statement->commandType != CMD_SELECT) {
    wrote_ = true;
    AdvanceCommandPast(command_);
  }
  wrote_ = wrote_ || statement->rowMarks != NIL;  // the locks must last
  PushCopiedSnapshot(snapshot_);
  GetActiveSnapshot()->curcid = command_;
  QueryDesc* query =
      CreateQueryDesc(statement, sql_, GetActiveSnapshot(), InvalidSnapshot, &receiver.base,
                      parameters_, inputs, counts_rows_ ? INSTRUMENT_ROWS : 0);
  ExecutorStart(query, 0);
  query->estate->es_output_cid = command_;
  ErrorContextCallback running = {error_context_stack, AttachFailingRow, query};
  error_context_stack = &running;
  compat::RunToEnd(query);
  error_context_stack = running.previous;
  ExecutorFinish(query);
  processed_ += query->estate->es_processed;
  if (counts_rows_) {
    CountScanned(query->planstate, &scanned_);
  }
  ExecutorEnd(query);
  FreeQueryDesc(query);
  PopActiveSnapshot();
}

void ShardCursor::RunChunk(int chunk) {
  const bool reusable = inputs_ == NIL && workers_ == 0 && chunk != kNoChunk;
  const int level = reusable ? 0 : NewGUCNestLevel();
  const auto set = [](const char* name, const char* value) {
    set_config_option(name, value, PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
  };
  if (chunk == kNoChunk) {
    set("search_path", "pg_catalog, pg_temp");
  } else if (workers_ > 0) {
    set("max_parallel_workers_per_gather",
        psprintf("%d", std::min(workers_ - 1, SpareProcesses())));
    set("pgquorum.distributed_query", "off");
  }
  QueryEnvironment* inputs = InputsOf(chunk);
  ResourceOwner owner = reusable ? CurrentResourceOwner : nullptr;
  ErrorContextCallback planning = {error_context_stack, BlameMove, nullptr};
  error_context_stack = &planning;
  CachedPlanSource* source = FragmentPlan(sql_, parameters_, chunk, inputs, reusable);
  CachedPlan* plan = GetCachedPlan(source, parameters_, owner, inputs);
  error_context_stack = planning.previous;
  if (list_length(plan->stmt_list) != 1 ||
      linitial_node(PlannedStmt, plan->stmt_list)->commandType == CMD_UTILITY) {
    elog(ERROR, "a fragment is one query");
  }
  RequireOriginalConfigurations(sql_, source->query_list);
  if (chunk == kNoChunk) {
    RequireTables(linitial_node(PlannedStmt, plan->stmt_list), ordinary_tables_);
  } else {
    RequireChunk(linitial_node(PlannedStmt, plan->stmt_list), chunk, snapshot_);
  }
  Execute(linitial_node(PlannedStmt, plan->stmt_list), inputs);
  ReleaseCachedPlan(plan, owner);
  if (!reusable) {
    AtEOXact_GUC(true, level);
  }
}

void ShardCursor::LookUp(StringInfo in, Snapshot snapshot, StringInfo out) {
  Open(in, snapshot);
  StringInfoData batch = {};
  if (out->len <= kLookupBytes) {
    InContext(context_, [&] { initStringInfo(&batch); });
    Fetch(&batch);
  }
  PutBytes(out, BytesOf(batch));
}

bool ShardCursor::Fetch(StringInfo out) {
  if (next_batch_ == batches_.end()) {
    batches_.Clear();
    next_batch_ = 0;
  }
  // A write does not depend on how many of its rows are fetched.
  for (; chunks_ != NIL && (batches_.end() == 0 || wrote_); chunks_ = list_delete_first(chunks_)) {
    MemoryContext scratch = NewContext(CurrentMemoryContext);
    InContext(scratch, [this] { RunChunk(linitial_int(chunks_)); });
    MemoryContextDelete(scratch);
  }
  const bool more = batches_.end() > 0;
  pq_sendint64(out, std::exchange(processed_, 0));
  pq_sendint64(out, static_cast<uint64>(std::exchange(scanned_, 0)));
  Put(out, more);
  if (more) {
    next_batch_ = batches_.Read(next_batch_, out);
  } else {
    appendBinaryStringInfo(out, last_batch_->data, last_batch_->len);
  }
  return more;
}

}  // namespace pgquorum::sharding
