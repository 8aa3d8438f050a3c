#include "extension/sharding/plan/scan_node.h"

#include "extension/sharding/plan/deferred_errors.h"
#include "extension/sharding/plan/lock_node.h"
#include "extension/sharding/plan/lookup_node.h"
#include "extension/sharding/plan/partition_unions.h"
#include "extension/sharding/plan/route.h"
#include "extension/sharding/plan/scan_plan.h"
#include "extension/sharding/plan/scan_values.h"
#include "extension/sharding/plan/text_search.h"
#include "extension/sharding/plan/subquery_node.h"
#include "extension/sharding/plan/upsert_node.h"
#include "extension/sharding/session/participant.h"
#include "extension/sharding/session/standby_cursor.h"
#include "extension/sharding/table/indexes.h"
#include "extension/sharding/table/rows.h"
#include "extension/sharding/table/scan.h"
#include "extension/sharding/table/write_history.h"

extern "C" {
#include "commands/explain.h"
#include "optimizer/clauses.h"
#include "storage/sinval.h"
#include "tcop/pquery.h"
#include "utils/datum.h"
}

#include "pgcommon/compat_executor.h"

namespace pgquorum::sharding {
namespace {

class DistributedScan {
 public:
  static DistributedScan& Of(void* node) { return *static_cast<DistributedScan*>(node); }
  static Node* Create(CustomScan* node);

  void Begin(EState* executor, int flags) {
    PlanState* self = &state_.ss.ps;
    fragment_sql_ = plan_.sql;
    codec_ = RowCodec(slot()->tts_tupleDescriptor, plan_.columns);
    values_ = ScanValues(plan_, self);
    run_memory_ = NewContext(executor->es_query_cxt);
    route_ = plan_.route == NIL ? nullptr : ExecInitExpr(AsExpr(linitial(plan_.route)), self);
    ChoosePartitions();
    for (SubPlan* input : Each<SubPlan>(plan_.inputs)) {
      ExecInitExpr(AsExpr(input), self);
      inputs_ = lappend(inputs_, llast_node(SubPlanState, self->subPlan)->planstate);
    }
    recheck_ = executor->es_epq_active != nullptr ? ExecInitQual(plan_.recheck, self) : nullptr;
    late_route_ =
        AnyInTree(plan_.route, 0, [](Node* node, int) { return IsParameter(node, PARAM_EXEC); });
    if (plan_.spec.locks_if_drained) {
      WatchRuns(executor);
    }
    if (OidIsValid(plan_.spec.split)) {
      standbys_ = New<StandbyCursor>();
    } else if ((flags & EXEC_FLAG_EXPLAIN_ONLY) == 0) {
      snapshot_ = GroupSnapshot::Of(executor, true);
      placement_ = plan_.spec.chunks == 0
                       ? Placement::OfReference(plan_.spec.first_copy ? ActiveGroups().front()
                                                                      : snapshot_->AnyGroup())
                   : route_ == nullptr || late_route_
                       ? Placement::OfAllChunks(plan_.spec.chunks)
                       : Placement::OfChunks(ExpectedChunks(route_, context(), plan_.spec));
      snapshot_->Need(placement_.groups);
    }
  }

  // False if no catalog has changed since its last choice began.
  bool ChoosePartitions() {
    if (plan_.parents == NIL || chosen_at_ == SharedInvalidMessageCounter) {
      return false;
    }
    const EState* executor = state_.ss.ps.state;
    chosen_at_ = SharedInvalidMessageCounter;
    InContext(executor->es_query_cxt, [&] {
      plan_.sql = psprintf("%s%s", PartitionUnions(plan_.parents, executor->es_param_list_info),
                           fragment_sql_);
    });
    return true;
  }

  TupleTableSlot* Next() {
    ExecClearTuple(slot());
    InContext(context()->ecxt_per_tuple_memory, [this] {
      if (!std::exchange(open_, true)) {
        Open();
      }
      WithDeferredErrors(deferred_errors_, [this] {
        if (std::string_view row; standbys_ != nullptr ? standbys_->Next(row) : cursor_.Next(row)) {
          Store(row);
        }
      });
    });
    return slot();
  }

  bool Recheck(TupleTableSlot* row) {
    context()->ecxt_scantuple = row;
    return ExecQual(recheck_, context());
  }

  void Close() {
    if (standbys_ != nullptr) {
      standbys_->Close();
    } else {
      cursor_.Close();
    }
  }

  void Rescan() {
    for (PlanState* input : Each<PlanState>(std::exchange(open_, false) ? inputs_ : NIL)) {
      ExecReScan(input);
    }
    ExecScanReScan(&state_.ss);
  }

  void Explain(ExplainState* output) {
    ExplainPropertyText("Strategy", Strategy(), output);
    List* joins = NIL;
    for (const auto& [kind, name] :
         {std::pair(kColocatedJoin, "co-located"), std::pair(kBroadcastJoin, "broadcast"),
          std::pair(kShuffleJoin, "shuffle"), std::pair(kNestedLoopJoin, "nested loop")}) {
      joins = (plan_.spec.joins & kind) != 0 ? lappend(joins, pstrdup(name)) : joins;
    }
    if (joins != NIL) {
      ExplainPropertyList("Join", joins, output);
    }
    if (output->verbose) {
      ExplainPropertyText("Remote SQL",
                          plan_.spec.lock == kNoRowLock ? plan_.sql : plan_.locking_sql, output);
      ExplainChunks(output);
    }
    if (output->analyze) {
      const ScanCounters& counters =
          standbys_ != nullptr ? standbys_->counters() : cursor_.counters();
      if (standbys_ != nullptr) {
        ExplainPropertyInteger("Standbys", nullptr, standbys_->standbys(), output);
      } else {
        ExplainPropertyInteger("Chunks", nullptr,
                               static_cast<int64>(cursor_.placement().chunks.count()), output);
      }
      ExplainPropertyInteger("Rows Scanned", nullptr, counters.scanned, output);
      ExplainPropertyInteger("Network Trips", nullptr, counters.trips, output);
    }
  }

  // A row's tid is valid only while its snapshot is held, or its lock. A group of release 0.2.0
  // keeps a fragment's locks only if it has a snapshot to keep.
  bool reads_once() const {
    if (!plan_.spec.keeps_rows) {
      return true;
    }
    // Either could write before the scan begins, which then takes no locks.
    const TriggerDesc* triggers = state_.ss.ss_currentRelation->trigdesc;
    const bool runs_first = state_.ss.ps.state->es_plannedstmt->subplans == NIL &&
                            (triggers == nullptr || !(triggers->trig_update_before_statement ||
                                                      triggers->trig_delete_before_statement));
    return runs_first && locks() && placement_.groups.size() == 1 &&
           At(placement_.groups.front()).Supports(GroupLevel::kOperations);
  }
  void ExpectDraining() { drained_ = true; }

  Lookup* NextLookup() {
    Lookup* lookup = &(*New<Lookup>() = {CurrentFragment(), CurrentPlacement()});
    // A function may return the same buffer again.
    for (int i = 0; i < lookup->fragment.parameters->numParams; ++i) {
      if (ParamExternData& value = lookup->fragment.parameters->params[i]; !value.isnull) {
        value.value = datumCopy(value.value, get_typbyval(value.ptype), get_typlen(value.ptype));
      }
    }
    return lookup;
  }
  void LookUpAhead(const List* lookups) { RunLookups(lookups, *snapshot_, cursor_.counters()); }
  void Expect(const Lookup* lookup) { expected_ = lookup; }

 private:
  // A group would skip a row that a later command has changed, for which UPDATE raises an error.
  bool locks() const {
    return plan_.spec.lock != kNoRowLock && (drained_ || !plan_.spec.locks_if_drained) &&
           !HasChangesAfter(state_.ss.ps.state->es_snapshot->curcid);
  }
  TupleTableSlot* slot() const { return state_.ss.ss_ScanTupleSlot; }
  ExprContext* context() const { return state_.ss.ps.ps_ExprContext; }

  ChunkSet RoutedChunks() { return ChunksOfRoute(route_, context(), plan_.spec); }

  void ExplainChunks(ExplainState* output) {
    if (route_ == nullptr || !IsA(route_->expr, Const)) {
      return;
    }
    const ChunkSet chunks = RoutedChunks();
    List* shards = NIL;
    for (int chunk = 0; chunk < plan_.spec.chunks; ++chunk) {
      if (chunks.test(static_cast<Size>(chunk))) {
        shards = lappend(shards, psprintf("%d at %s", chunk, AddressOf(GroupOfChunk(chunk)).name));
      }
    }
    ExplainPropertyList("Shards", shards, output);
  }

  const char* Strategy() {
    constexpr Size kFewChunks = 5;
    if (route_ == nullptr) {
      return standbys_ != nullptr     ? "BlockRanges"
             : plan_.spec.chunks == 0 ? "SingleShard"
                                      : "ScatterGather";
    }
    if (late_route_ || (plan_.spec.route_is_array && !IsA(route_->expr, Const))) {
      return "PartitionAware";
    }
    const Size chunks = plan_.spec.route_is_array ? RoutedChunks().count() : 1;
    return chunks == 1 ? "SingleShard" : chunks <= kFewChunks ? "MultiShard" : "PartitionAware";
  }

  Placement CurrentPlacement() {
    const bool key_has_failed = plan_.spec.route_is_tentative && placement_.groups.empty();
    if (!late_route_ && (plan_.spec.route_is_mutable || key_has_failed)) {
      RequireSameRoute(placement_.chunks, RoutedChunks());
    }
    return late_route_ ? Placement::OfChunks(RoutedChunks()) : placement_;
  }

  Fragment CurrentFragment() {
    const EState* executor = state_.ss.ps.state;
    Fragment fragment = {
        .sql = plan_.sql,
        .column_types = ColumnTypes(slot()->tts_tupleDescriptor, plan_.columns),
        .command = plan_.spec.writes ? executor->es_output_cid : executor->es_snapshot->curcid,
        .workers = plan_.spec.parallel,
        .writes = plan_.spec.writes,
        .counts_rows = state_.ss.ps.instrument != nullptr,
        .ordinary_tables = standbys_ != nullptr ? executor->es_plannedstmt->relationOids : NIL};
    fragment.column_types =
        plan_.spec.keeps_rows ? lcons_oid(TIDOID, fragment.column_types) : fragment.column_types;
    values_.Bind(fragment);
    return fragment;
  }

  void Open() {
    if (const Lookup* lookup = std::exchange(expected_, nullptr);
        lookup != nullptr && lookup->rows != nullptr) {
      return cursor_.OpenWith(lookup->placement, BytesOf(*lookup->rows));
    }
    if (plan_.spec.writes) {
      NoteChange(state_.ss.ps.state->es_output_cid);
    }
    Fragment fragment;
    MemoryContextReset(run_memory_);
    InContext(run_memory_, [&] { fragment = CurrentFragment(); });
    deferred_errors_ = fragment.deferred_errors;
    WithDeferredErrors(deferred_errors_, [&] { Run(fragment); });
  }

  void Run(Fragment fragment) {
    EState* executor = state_.ss.ps.state;
    lock_ = locks() ? plan_.spec.lock : kNoRowLock;
    if (lock_ != kNoRowLock) {
      fragment.sql = plan_.locking_sql;
      fragment.writes = true;
    }
    fragment.sql = WithFailingParameters(fragment.sql, deferred_errors_);
    if (standbys_ != nullptr) {
      return standbys_->Run(fragment, plan_.spec.split, plan_.spec.parallel, executor->es_snapshot);
    }
    cursor_.Begin(CurrentPlacement());
    CheckConfigurationsOfOldGroups(fragment.sql, cursor_.placement().groups);
    for (int i = 0; i < list_length(inputs_); ++i) {
      cursor_.SendInput(i, static_cast<PlanState*>(list_nth(inputs_, i)),
                        plan_.spec.input_keys[static_cast<Size>(i)], plan_.spec.chunks);
    }
    cursor_.Open(fragment, *snapshot_);
    executor->es_processed += plan_.spec.writes && plan_.columns == NIL
                                  ? static_cast<uint64>(cursor_.counters().processed)
                                  : 0;
  }

  void Store(std::string_view row) {
    ItemPointerData tid = {};
    if (plan_.spec.keeps_rows) {
      StringInfoData in = Reader(row);
      StringInfoData value = Reader(GetBytes(&in));
      const auto* remote = reinterpret_cast<ItemPointer>(
          DatumGetPointer(DirectFunctionCall1(tidrecv, PointerGetDatum(&value))));
      row.remove_prefix(static_cast<Size>(in.cursor));
      tid = KeepRow({placement_.groups.front(), *remote, row, lock_,
                     state_.ss.ps.state->es_snapshot->curcid});
    }
    codec_.Read(row, slot());
    slot()->tts_tid = tid;
    slot()->tts_tableOid =
        state_.ss.ss_currentRelation == nullptr ? InvalidOid : state_.ss.ss_currentRelation->rd_id;
    // SPI expects as many as it has received.
    state_.ss.ps.state->es_processed += plan_.spec.writes ? 1 : 0;
  }

  CustomScanState state_ = {};
  ScanPlan plan_;
  const char* fragment_sql_ = nullptr;  // without the unions of partitions
  std::optional<uint64> chosen_at_;
  RowCodec codec_;
  ScanValues values_;
  MemoryContext run_memory_ = nullptr;  // for the fragment of the cursor
  const List* deferred_errors_ = NIL;
  List* inputs_ = NIL;
  ExprState* route_ = nullptr;
  ExprState* recheck_ = nullptr;
  bool late_route_ = false;  // the key comes from another node
  bool open_ = false;
  bool drained_ = false;
  int lock_ = kNoRowLock;  // of the rows in the cursor
  GroupSnapshot* snapshot_ = nullptr;
  Placement placement_;
  FragmentCursor cursor_;
  const Lookup* expected_ = nullptr;
  StandbyCursor* standbys_ = nullptr;
};

constexpr CustomScanMethods kScanMethods = {"Distributed Scan", DistributedScan::Create};

constexpr CustomExecMethods kExecMethods = [] {
  CustomExecMethods methods = {};
  methods.CustomName = kScanMethods.CustomName;
  methods.BeginCustomScan = [](CustomScanState* node, EState* executor, int flags) {
    DistributedScan::Of(node).Begin(executor, flags);
  };
  methods.ExecCustomScan = [](CustomScanState* node) {
    return ExecScan(
        &node->ss, [](ScanState* scan) { return DistributedScan::Of(scan).Next(); },
        [](ScanState* scan, TupleTableSlot* row) {
          return DistributedScan::Of(scan).Recheck(row);
        });
  };
  methods.EndCustomScan = [](CustomScanState* node) { DistributedScan::Of(node).Close(); };
  methods.ReScanCustomScan = [](CustomScanState* node) { DistributedScan::Of(node).Rescan(); };
  methods.ExplainCustomScan = [](CustomScanState* node, List*, ExplainState* output) {
    DistributedScan::Of(node).Explain(output);
  };
  return methods;
}();

Node* DistributedScan::Create(CustomScan* node) {
  auto* scan = New<DistributedScan>();
  NodeSetTag(scan, T_CustomScanState);
  scan->state_.methods = &kExecMethods;
  scan->plan_ = ScanPlan::From(node);
  return AsNode(scan);
}

bool IsDistributedScan(PlanState* node) {
  return IsA(node, CustomScanState) && castNode(CustomScanState, node)->methods == &kExecMethods;
}

bool AnnounceRunTo(PlanState* node, void* context) {
  const bool to_end = *static_cast<bool*>(context);
  if (to_end) {
    if (IsDistributedScan(node)) {
      DistributedScan::Of(node).ExpectDraining();
    }
    EnableLockBatches(node);
    EnableUpsertBatches(node);
  }
  EnableLookupBatches(node, to_end);
  EnableSubqueryBatches(node, to_end);
  return planstate_tree_walker(node, compat::Walker(AnnounceRunTo), context);
}

// While a scan waits for a partition's lock, ATTACH can take rows from that partition to a new one.
bool ChoosePartitionsAgain(PlanState* node, void* context) {
  return (IsDistributedScan(node) && DistributedScan::Of(node).ChoosePartitions()) ||
         planstate_tree_walker(node, compat::Walker(ChoosePartitionsAgain), context);
}

// A queued write can still fail, which it must do before any AFTER trigger runs. No hook lies
// between the end of a WITH's changes and their triggers.
void FlushAtEndOf(PlanState* change) {
  static const ExecProcNodeMtd modify = change->ExecProcNodeReal;
  if (change->ExecProcNodeReal == modify) {
    ExecSetExecProcNode(change, [](PlanState* node) {
      TupleTableSlot* row = modify(node);
      if (TupIsNull(row)) {
        FlushWritesOf(node->state);
      }
      return row;
    });
  }
}

void StartChange(ModifyTableState* change) {
  FlushAtEndOf(&change->ps);
  AttachUpsertNode(change);
  if (change->operation == CMD_MERGE) {
    NoteMerge();
  }
}

// No node scans its outer side again by itself. A named portal may be fetched much later.
bool BeginsWithOnlyRead(PlanState* node) {
  while (outerPlanState(node) != nullptr) {
    node = outerPlanState(node);
  }
  return IsDistributedScan(node) && DistributedScan::Of(node).reads_once() &&
         (ActivePortal == nullptr || ActivePortal->name[0] == '\0');
}

}  // namespace

ScanPlan ScanPlan::From(const CustomScan* node) {
  const auto part = [node](int index) {
    return static_cast<List*>(list_nth(node->custom_exprs, index));
  };
  return {*reinterpret_cast<ScanSpec*>(
              DatumGetPointer(linitial_node(Const, node->custom_private)->constvalue)),
          strVal(lsecond(node->custom_private)),
          static_cast<List*>(lthird(node->custom_private)),
          part(0),
          part(1),
          part(2),
          part(3),
          strVal(lfourth(node->custom_private)),
          static_cast<List*>(list_nth(node->custom_private, 4)),
          static_cast<List*>(llast(node->custom_private))};
}

CustomScan* ScanPlan::ToNode(List* targets, List* conditions) const {
  CustomScan* node = makeNode(CustomScan);
  node->methods = &kScanMethods;
  node->flags = CUSTOMPATH_SUPPORT_PROJECTION;
  node->scan.plan.targetlist = targets;
  node->scan.plan.qual = conditions;
  Const* bytes = makeConst(INTERNALOID, -1, InvalidOid, sizeof spec,
                           PointerGetDatum(&(*New<ScanSpec>() = spec)), false, false);
  node->custom_private =
      lappend(list_make5(bytes, makeString(sql), columns,
                         makeString(locking_sql != nullptr ? locking_sql : sql), parents),
              scan_keys);
  node->custom_exprs = list_make4(parameters, route, inputs, recheck);
  return node;
}

bool IsDistributedScan(Plan* plan) {
  return IsA(plan, CustomScan) && castNode(CustomScan, plan)->methods == &kScanMethods;
}

bool IsLockingScan(Plan* plan) {
  return IsDistributedScan(plan) &&
         ScanPlan::From(castNode(CustomScan, plan)).spec.lock != kNoRowLock;
}

// A subplan's result would have to be computed anew for each row.
bool CanLookUpAhead(Plan* plan) {
  if (!IsDistributedScan(plan) || plan->initPlan != NIL) {
    return false;
  }
  const ScanPlan scan = ScanPlan::From(castNode(CustomScan, plan));
  return scan.spec.lock == kNoRowLock && scan.inputs == NIL && !OidIsValid(scan.spec.split) &&
         !contain_subplans(AsNode(list_make2(scan.parameters, scan.route)));
}

Lookup* NextLookup(PlanState* scan) {
  return DistributedScan::Of(scan).NextLookup();
}

void LookUpAhead(PlanState* scan, const List* lookups) {
  DistributedScan::Of(scan).LookUpAhead(lookups);
}

void ExpectLookup(PlanState* scan, const Lookup* lookup) {
  DistributedScan::Of(scan).Expect(lookup);
}

void BeforeRun(QueryDesc* query, bool to_end) {
  if (WatchesRuns(query->estate)) {
    AnnounceRunTo(query->planstate, &to_end);
  }
}

void AfterExecutorStart(QueryDesc* query) {
  if (query->operation == CMD_INSERT || query->plannedstmt->hasModifyingCTE) {
    PrepareUpserts(query->estate);
  }
  if (IsA(query->planstate, ModifyTableState)) {
    StartChange(castNode(ModifyTableState, query->planstate));
  }
  for (ModifyTableState* change : Each<ModifyTableState>(query->estate->es_auxmodifytables)) {
    StartChange(change);
  }
  if (GroupSnapshot* snapshot = GroupSnapshot::Of(query->estate, false)) {
    while (ChoosePartitionsAgain(query->planstate, nullptr)) {
      CHECK_FOR_INTERRUPTS();
    }
    InContext(query->estate->es_query_cxt,
              [&] { snapshot->Take(BeginsWithOnlyRead(query->planstate)); });
  }
}

}  // namespace pgquorum::sharding
