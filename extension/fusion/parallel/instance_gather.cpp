#include "extension/fusion/engine/engine.h"
#include "extension/fusion/engine/transaction.h"
#include "extension/fusion/parallel/protocol.h"

extern "C" {
#include "access/xact.h"
#include "commands/explain.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "nodes/extensible.h"
}

#include "extension/fusion/parallel/instance_gather.h"
#include "extension/fusion/parallel/share_request.h"
#include "pgcommon/boundary.h"
#include "pgcommon/compat_executor.h"
#include "pgcommon/guc.h"

namespace pgquorum::fusion::server {
namespace {

constexpr char kName[] = "Instance Gather";
// So that workers go on while the leader has rows of its own.
constexpr uint64_t kOwnRowsPerPoll = 1024;

struct RemoteShare {
  InstanceId instance;  // none: there is no worker
  uint64_t id;
  StringInfoData rows;  // the cursor is at the next one
};

// In PostgreSQL's memory.
struct GatherState {
  CustomScanState base;
  uint32_t shares;
  int rescan_parameter;
  TupleTableSlot* remote_row;
  MemoryContextCallback cleanup;
  bool started;
  bool own_rows_left;
  uint64_t own_rows;
  uint32_t turn;
  RemoteShare remote[kMaxShares];  // the first share is the leader's
  uint64_t launched;
  InstanceSet instances;
  uint64_t remote_rows;
};

uint32_t g_running_gathers = 0;

GatherState& StateOf(CustomScanState* node) {
  return *reinterpret_cast<GatherState*>(node);
}

std::span<RemoteShare> Remotes(GatherState& state) {
  return std::span(state.remote, state.shares).subspan(1);
}

CallArguments ArgumentsOf(const RemoteShare& share, ShareStep step, uint64_t offset = 0) {
  return {kShareCall, offset << 32 | static_cast<uint32_t>(step), share.id, 0};
}

// Raises nothing.
void EndShare(RemoteShare& share) {
  if (share.instance) {
    pg::ErrorText ignored = {};  // then this instance has stopped, which ends its workers
    WaitWithoutLimit(true);
    pg::Attempt([&] { return Client().Tell(share.instance, ArgumentsOf(share, ShareStep::kEnd)); },
                ignored);
    WaitWithoutLimit(false);
    share.instance = InstanceId();
  }
}

// Also after an error.
void Stop(void* node) {
  GatherState& state = *static_cast<GatherState*>(node);
  std::ranges::for_each(Remotes(state), EndShare);
  if (std::exchange(state.started, false) && --g_running_gathers == 0) {
    --Member().query_leaders;
  }
}

// The reply, valid until the next call.
std::string_view Ask(const RemoteShare& share, ShareStep step, uint64_t offset = 0,
                     std::string_view body = {}) {
  static std::string reply;
  CHECK_FOR_INTERRUPTS();
  pg::Boundary([&]() -> Status {
    Result<std::string> answer =
        Client().Call(share.instance, ArgumentsOf(share, step, offset), body);
    reply = answer.ok() ? answer.value() : std::string();
    return answer.status();
  });
  return reply;
}

bool IsMember(InstanceId instance) {
  return pg::Boundary([&]() -> Result<bool> {
    const Result<Roster> roster = AppliedRoster();
    return roster.ok() && roster.value().ToMembership().members.Has(instance);
  });
}

// Empty: none yet.
std::string_view NextMessage(const RemoteShare& share, ShareStep step) {
  static constexpr char kGone = static_cast<char>(ShareMessage::kGone);
  const std::string_view message = Ask(share, step);
  return message.empty() && !IsMember(share.instance) ? std::string_view(&kGone, 1) : message;
}

// In the order of their numbers, beginning behind this instance: a share goes to the same instance
// each time, whose cache keeps its pages.
void AssignInstances(GatherState& state) {
  static uint32_t shares_ever = 0;
  pg::Boundary([&]() -> Status {
    const Result<Roster> roster = AppliedRoster();
    if (!roster.ok()) {
      return roster.status();
    }
    std::vector<InstanceId> members;
    roster.value().ToMembership().members.ForEach([&](InstanceId id) { members.push_back(id); });
    auto next = std::ranges::upper_bound(members, Member().self.instance);
    for (RemoteShare& share : Remotes(state)) {
      next = next == members.end() ? members.begin() : next;
      share.instance = *next++;
      share.id = static_cast<uint64_t>(MyProcPid) << 32 | ++shares_ever;
    }
    return Status::Ok();
  });
}

void LaunchWorkers(GatherState& state) {
  PlanState* node = &state.base.ss.ps;
  StringInfo request = MakeShareRequest(outerPlan(node->plan), node->state, state.shares);
  const std::string_view bytes(request->data, static_cast<std::size_t>(request->len));
  AssignInstances(state);
  for (RemoteShare& share : Remotes(state)) {
    ++reinterpret_cast<ShareHeader*>(request->data)->share;
    for (std::size_t sent = 0; sent < bytes.size(); sent += kMaxCallBodyBytes) {
      Ask(share, ShareStep::kAppend, sent, bytes.substr(sent, kMaxCallBodyBytes));
    }
    Ask(share, ShareStep::kStart);
  }
  pfree(request->data);
  for (RemoteShare& share : Remotes(state)) {
    std::string_view message;
    while (message.empty()) {
      message = NextMessage(share, ShareStep::kWait);
    }
    if (message[0] == static_cast<char>(ShareMessage::kStarted)) {
      ++state.launched;
      state.instances.Add(share.instance);
    } else if (guc::adaptive_dop) {
      EndShare(share);
    } else {
      ereport(ERROR,
              (errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
               errmsg("could not start a worker on fusion instance %d", share.instance.value()),
               errhint("Raise max_worker_processes there, or set pgquorum.adaptive_dop to on.")));
    }
  }
}

// The leader takes every share that gets no worker. No worker sees what the transaction has
// changed.
void Start(GatherState& state) {
  state.started = state.own_rows_left = true;
  if (g_running_gathers++ == 0) {
    ++Member().query_leaders;
  }
  Use();
  if (!HasChanges() && !TransactionIdIsValid(GetTopTransactionIdIfAny())) {
    LaunchWorkers(state);
  }
  state.instances.Add(Member().self.instance);
  uint32_t own = 0;
  for (uint32_t i = 0; i < state.shares; ++i) {
    own |= state.remote[i].instance ? 0 : uint32_t{1} << i;
  }
  RestrictScans(outerPlanState(&state), state.shares, own);
}

void Receive(RemoteShare& share, ShareStep step) {
  const std::string_view message = NextMessage(share, step);
  if (message.empty()) {
    return;
  }
  const std::string_view body = message.substr(1);
  switch (static_cast<ShareMessage>(message[0])) {
    case ShareMessage::kRows:
      if (StringInfoData& rows = share.rows; rows.cursor != 0) {
        rows.len -= rows.cursor;
        memmove(rows.data, rows.data + std::exchange(rows.cursor, 0), static_cast<Size>(rows.len));
      }
      return appendBinaryStringInfo(&share.rows, body.data(), static_cast<int>(body.size()));
    case ShareMessage::kComplete:
      return EndShare(share);
    case ShareMessage::kError: {
      pg::ErrorText error = {};
      body.copy(reinterpret_cast<char*>(&error), sizeof(error));
      pg::Raise(error);
    }
    default:
      ereport(ERROR,
              (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
               errmsg("lost the query's worker on fusion instance %d", share.instance.value()),
               errdetail("It was terminated, or an instance has joined or left."),
               errhint("The query might succeed if retried.")));
  }
}

// Null if no whole row has come.
TupleTableSlot* TakeRemoteRow(GatherState& state) {
  for (RemoteShare& share : Remotes(state)) {
    StringInfoData& rows = share.rows;
    const auto left = static_cast<uint32_t>(rows.len - rows.cursor);
    uint32_t length = UINT32_MAX;  // a minimal tuple begins with it
    if (left >= sizeof(length)) {
      memcpy(&length, rows.data + rows.cursor, sizeof(length));
    }
    if (left >= length) {
      void* tuple = memcpy(palloc(length), rows.data + rows.cursor, length);
      rows.cursor += static_cast<int>(length);
      ++state.remote_rows;
      return ExecStoreMinimalTuple(static_cast<MinimalTuple>(tuple), state.remote_row, true);
    }
  }
  return nullptr;
}

// Of the next worker in turn. False: none is left.
bool ReceiveFromAny(GatherState& state, ShareStep step) {
  for (uint32_t i = 0; i < state.shares; ++i) {
    if (RemoteShare& share = state.remote[state.turn++ % state.shares]; share.instance) {
      Receive(share, step);
      return true;
    }
  }
  return false;
}

TupleTableSlot* NextRow(GatherState& state) {
  for (;;) {
    if (TupleTableSlot* row = TakeRemoteRow(state)) {
      return row;
    }
    if (!state.own_rows_left) {
      if (!ReceiveFromAny(state, ShareStep::kWait)) {
        return nullptr;
      }
    } else if (++state.own_rows % kOwnRowsPerPoll == 0) {
      ReceiveFromAny(state, ShareStep::kPoll);
    } else if (TupleTableSlot* row = ExecProcNode(outerPlanState(&state)); !TupIsNull(row)) {
      return row;
    } else {
      state.own_rows_left = false;
    }
  }
}

TupleTableSlot* Execute(CustomScanState* node) {
  GatherState& state = StateOf(node);
  if (!state.started) {
    Start(state);
  }
  TupleTableSlot* row = NextRow(state);
  if (row == nullptr) {
    return nullptr;
  }
  if (node->ss.ps.ps_ProjInfo == nullptr) {  // no columns
    return ExecStoreVirtualTuple(ExecClearTuple(node->ss.ss_ScanTupleSlot));
  }
  ResetExprContext(node->ss.ps.ps_ExprContext);
  node->ss.ps.ps_ExprContext->ecxt_outertuple = row;
  return ExecProject(node->ss.ps.ps_ProjInfo);
}

void Begin(CustomScanState* node, EState* executor, int flags) {
  GatherState& state = StateOf(node);
  outerPlanState(node) = ExecInitNode(outerPlan(node->ss.ps.plan), executor, flags);
  state.remote_row = ExecInitExtraTupleSlot(executor, ExecGetResultType(outerPlanState(node)),
                                            &TTSOpsMinimalTuple);
  for (RemoteShare& share : Remotes(state)) {
    initStringInfo(&share.rows);
  }
  state.cleanup = {Stop, &state, nullptr};
  MemoryContextRegisterResetCallback(executor->es_query_cxt, &state.cleanup);
}

void Rescan(CustomScanState* node) {
  GatherState& state = StateOf(node);
  Stop(&state);
  for (RemoteShare& share : Remotes(state)) {
    resetStringInfo(&share.rows);
  }
  // The leader may get other shares, so no node below may keep its rows.
  PlanState* subplan = outerPlanState(node);
  subplan->chgParam = bms_add_member(subplan->chgParam, state.rescan_parameter);
}

void End(CustomScanState* node) {
  ExecEndNode(outerPlanState(node));
}

void Explain(CustomScanState* node, List* /*ancestors*/, ExplainState* explain) {
  const GatherState& state = StateOf(node);
  ExplainPropertyInteger("Workers Planned", nullptr, state.shares - 1, explain);
  if (explain->analyze) {
    ExplainPropertyUInteger("Workers Launched", nullptr, state.launched, explain);
    ExplainPropertyInteger("Instances", nullptr, state.instances.size(), explain);
    ExplainPropertyUInteger("Rows from Workers", nullptr, state.remote_rows, explain);
  }
}

Node* CreateState(CustomScan* plan) {
  static const CustomExecMethods methods = [] {
    CustomExecMethods made = {};
    made.CustomName = kName;
    made.BeginCustomScan = Begin;
    made.ExecCustomScan = Execute;
    made.EndCustomScan = End;
    made.ReScanCustomScan = Rescan;
    made.ExplainCustomScan = Explain;
    return made;
  }();
  auto* state = static_cast<GatherState*>(palloc0(sizeof(GatherState)));
  NodeSetTag(state, T_CustomScanState);
  state->base.methods = &methods;
  state->shares = static_cast<uint32_t>(linitial_int(plan->custom_private));
  state->rescan_parameter = lsecond_int(plan->custom_private);
  return reinterpret_cast<Node*>(state);
}

}  // namespace

Plan* MakeInstanceGather(const Gather* gather, int shares) {
  static const CustomScanMethods methods = {kName, CreateState};
  CustomScan* node = makeNode(CustomScan);
  node->scan.plan = gather->plan;
  NodeSetTag(node, T_CustomScan);
  node->custom_private = lappend_int(lappend_int(NIL, shares), gather->rescan_param);
  node->methods = &methods;
  return &node->scan.plan;
}

}  // namespace pgquorum::fusion::server
