// The table of events. The dispatchers of this folder turn PostgreSQL's hooks into events. Each
// part of pgquorum fills in the handlers that it has (its handlers.cpp), and order.cpp states who
// comes first. The core's parts do so in the postmaster, and a module when a process loads it.
//
// A module may be loaded in the middle of a transaction or statement, so its handlers may see the
// end of something whose start they have missed. A handler that takes `next` runs around the
// handlers after it, and must call it.
#pragma once

#include "pgcommon/utility_call.h"

extern "C" {
#include "access/xact.h"
#include "catalog/objectaccess.h"
#include "executor/execdesc.h"
#include "optimizer/paths.h"
#include "optimizer/planner.h"
}

#include <array>
#include <bit>

struct LogicalDecodingContext;
struct Port;
struct XLogReaderState;
struct XLogRecordBuffer;

namespace pgquorum::hooks {

struct Login {
  Port& port;
  bool authenticated;
  // A router has logged in on behalf of a client.
  bool routed = false;

  // Whether the `options` of the startup packet contain the text.
  bool HasOption(const char* text) const;
};

struct QueryStart {
  QueryDesc* query;
  // The query is executed, and not only explained.
  bool runs;
  // The query runs, and changes or locks rows.
  bool writes;
};

inline bool Writes(const QueryDesc* query) {
  return query->operation != CMD_SELECT || query->plannedstmt->hasModifyingCTE ||
         query->plannedstmt->rowMarks != NIL;
}

// The arguments of ExecutorRun(). `once` has no effect from PostgreSQL 18 on.
struct QueryRun {
  QueryDesc* query;
  ScanDirection direction;
  uint64 count;
  bool once;
};

struct Commit {
  // The transaction ends with PREPARE TRANSACTION.
  bool prepares;
  // It must pass the write gate although it has no transaction id.
  bool needs_gate = false;
  // It has effects that no failover takes back, so an administrator's needs the quorum too.
  bool needs_quorum = false;

  XactEvent event() const { return prepares ? XACT_EVENT_PRE_PREPARE : XACT_EVENT_PRE_COMMIT; }
};

using StartQuery = void (*)(QueryDesc*, int flags);
using RunQuery = void (*)(QueryRun);
using FinishQuery = void (*)(QueryDesc*);
using RunUtility = void (*)(pg::UtilityCall);

// It has only function pointers. A part leaves null what it does not handle.
struct Handlers {
  // The postmaster sizes and creates shared memory, again after each crash of a backend.
  void (*request_memory)();
  void (*create_memory)();
  // The startup process is about to begin redo.
  void (*before_redo)();
  // It is about to replay a record that may conflict with a lock or a buffer pin.
  void (*before_replay)(XLogReaderState*);
  // A login has been checked. Other libraries' hooks run between these two events.
  void (*identify)(Login&);
  void (*login)(const Login&);
  // A session or worker has opened its database, and can read the catalogs for the first time.
  void (*open_database)();
  // A message goes to the server log. The handler must not raise.
  void (*report)(ErrorData*);

  // A query, or a utility statement other than transaction control, is about to start.
  void (*admit)();

  // A query is analyzed and planned.
  void (*after_analysis)(ParseState*, Query*);
  void (*before_plan)(Query*&, const char* text);
  PlannedStmt* (*plan)(planner_hook_type next, Query*, const char*, int, ParamListInfo);
  void (*describe_relation)(PlannerInfo*, Oid, RelOptInfo*);
  set_rel_pathlist_hook_type set_paths;
  // PostgreSQL has allowed a query or COPY to use a relation; the second event is for writes only.
  void (*check_access)(Oid relation, Oid user, AclMode required);
  void (*before_table_write)(Oid);
  // The executor starts, runs and finishes. after_query_start is left out for a mere EXPLAIN.
  void (*before_query)(const QueryStart&);
  void (*start_query)(StartQuery next, QueryDesc*, int flags);
  void (*after_query_start)(const QueryStart&);
  void (*run_query)(RunQuery next, QueryRun);
  void (*finish_query)(FinishQuery next, QueryDesc*);

  // A utility statement has come. A handler that carries it out returns true, and no other sees it.
  bool (*take_utility)(Node*);
  // A handler may name PlannedStmts that run in its place. Each then gets the next four events.
  // Transaction control gets neither this event nor the next two.
  void (*expand_utility)(PlannedStmt*, List*& parts);
  void (*rewrite_utility)(pg::UtilityCall&);
  // True means the same as for take_utility.
  bool (*before_utility)(pg::UtilityCall&);
  void (*run_utility)(RunUtility next, pg::UtilityCall);
  void (*after_utility)(Node*);
  // All parts have run. The handler gets the statement as it came.
  void (*end_utility)(const pg::UtilityCall&);

  // PostgreSQL's object_access_hook.
  void (*access_object)(ObjectAccessType, Oid catalog, Oid object, int part);
  // PostgreSQL looks a function up. If any handler returns true, the function is not inlined, and
  // each call of it gets the second event.
  bool (*watches_function)(Oid);
  void (*before_function)(FmgrInfo*);

  // A transaction is about to commit or to be prepared. These three may raise.
  void (*check_commit)(const Commit&);
  void (*prepare_commit)(Commit&);
  void (*decide_commit)(const Commit&);
  // It has ended, also in a parallel worker. The handler must not raise.
  void (*end_transaction)(XactEvent);
  void (*subtransaction)(SubXactEvent);

  // Logical decoding reads a WAL record.
  void (*before_decode)(LogicalDecodingContext*, XLogRecordBuffer*);
  void (*after_decode)(LogicalDecodingContext*, XLogRecordBuffer*);

  // Any handler that returns true lets the present transaction write although this is a standby.
  bool (*writes_on_standby)();
  // The session forgets its values of sequences, for DISCARD or for the next routed client.
  void (*discard_sequences)();
};

// Who handles events. The last four are modules.
enum class Part : uint8_t {
  kModules,
  kGuards,
  kApi,
  kMember,
  kSettings,
  kBackup,
  kRouter,
  kReplication,
  kSharding,
  kFusion
};

// Enters a part's handlers for the rest of this process, and sets the hooks that they need.
void Attach(Part part, const Handlers& handlers);

// The handlers of one event. Each has its place whether it is there or not, so that a module can
// be attached while the event runs.
struct Chain {
  static constexpr uint8_t kCapacity = 8;
  static constexpr uint8_t kEnd = kCapacity;
  using Handler = void (*)();

  // For each place, and for the end, the first filled place from there on.
  std::array<uint8_t, kCapacity + 1> first_from = {kEnd, kEnd, kEnd, kEnd, kEnd,
                                                   kEnd, kEnd, kEnd, kEnd};
  std::array<Handler, kCapacity> handlers = {};
};

inline constexpr std::size_t kEventCount = sizeof(Handlers) / sizeof(Chain::Handler);
extern std::array<Chain, kEventCount> g_chains;

// The test of the order sets it, and it is then called before each handler.
extern void (*g_trace)(std::size_t event, unsigned place);

// The position of an event among the members of Handlers. The compiler makes a constant of it.
template <auto kEvent>
[[gnu::always_inline]] inline std::size_t IndexOf() {
  return std::bit_cast<std::size_t>(kEvent) / sizeof(Chain::Handler);
}

template <auto kEvent>
[[gnu::always_inline]] inline auto HandlerAt(unsigned place) {
  if (unlikely(g_trace != nullptr)) {
    g_trace(IndexOf<kEvent>(), place);
  }
  using Handler = std::remove_reference_t<decltype(std::declval<Handlers&>().*kEvent)>;
  return reinterpret_cast<Handler>(g_chains[IndexOf<kEvent>()].handlers[place]);
}

template <auto kEvent>
[[gnu::always_inline]] inline unsigned FirstPlaceFrom(unsigned place) {
  return g_chains[IndexOf<kEvent>()].first_from[place];
}

template <auto kEvent>
[[gnu::always_inline]] inline bool IsHandled() {
  return FirstPlaceFrom<kEvent>(0) != Chain::kEnd;
}

// Calls the handlers until one returns true. A module that one of them loads gets the event too, if
// its place comes later. The caller holds the error boundary, which several events may share.
template <auto kEvent, typename... Arguments>
[[gnu::always_inline]] inline bool CallHandlers(Arguments&&... arguments) {
  for (unsigned place = FirstPlaceFrom<kEvent>(0); place != Chain::kEnd;
       place = FirstPlaceFrom<kEvent>(place + 1)) {
    const auto handler = HandlerAt<kEvent>(place);
    if constexpr (std::is_void_v<decltype(handler(arguments...))>) {
      handler(arguments...);
    } else if (handler(arguments...)) {
      return true;
    }
  }
  return false;
}

// The same inside the error boundary, which the next two functions hold too.
template <auto kEvent, typename... Arguments>
[[gnu::always_inline]] inline bool Any(Arguments&&... arguments) {
  return IsHandled<kEvent>() && pg::Entry([&] { return CallHandlers<kEvent>(arguments...); });
}

// Calls each handler of an event whose handlers return nothing.
template <auto kEvent, typename... Arguments>
[[gnu::always_inline]] inline void Notify(Arguments&&... arguments) {
  Any<kEvent>(arguments...);
}

// Nests the handlers, the first outermost, around `kInnermost`.
template <auto kEvent, auto kInnermost, unsigned kPlace = 0, typename... Arguments>
std::invoke_result_t<decltype(kInnermost), Arguments...> Around(Arguments... arguments) {
  if constexpr (kPlace < Chain::kCapacity) {
    constexpr auto kNext = Around<kEvent, kInnermost, kPlace + 1, Arguments...>;
    if (FirstPlaceFrom<kEvent>(kPlace) == kPlace) {
      return pg::Entry([&] { return HandlerAt<kEvent>(kPlace)(kNext, arguments...); });
    }
    if (FirstPlaceFrom<kEvent>(kPlace) != Chain::kEnd) {
      return kNext(arguments...);
    }
  }
  return kInnermost(arguments...);
}

}  // namespace pgquorum::hooks
