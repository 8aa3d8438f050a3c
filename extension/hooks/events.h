// The table of events. Each capability fills in the handlers that it has (its handlers.cpp), and
// order.cpp states who comes first. Nobody sets a PostgreSQL hook outside this folder.
//
// A handler that takes `next` runs around the rest, and must call it. A question is answered with
// yes if any handler says so. Capabilities reach each other only through this table.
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

struct LogicalDecodingContext;
struct Port;
struct XLogReaderState;
struct XLogRecordBuffer;

namespace pgquorum::hooks {

struct Login {
  Port& port;
  bool authenticated;
  bool routed = false;  // a router's, on behalf of a client
};

struct QueryStart {
  QueryDesc* query;
  bool runs;    // not only EXPLAIN
  bool writes;  // runs, and changes or locks rows
};

inline bool Writes(const QueryDesc* query) {
  return query->operation != CMD_SELECT || query->plannedstmt->hasModifyingCTE ||
         query->plannedstmt->rowMarks != NIL;
}

struct QueryRun {
  QueryDesc* query;
  ScanDirection direction;
  uint64 count;
  bool once;  // has no effect from PostgreSQL 18 on
};

struct Commit {
  bool prepares;              // PREPARE TRANSACTION
  bool needs_gate = false;    // also without a transaction id
  bool needs_quorum = false;  // also an administrator's: no failover takes its effects back

  XactEvent event() const { return prepares ? XACT_EVENT_PRE_PREPARE : XACT_EVENT_PRE_COMMIT; }
};

using StartQuery = void (*)(QueryDesc*, int flags);
using RunQuery = void (*)(QueryRun);
using FinishQuery = void (*)(QueryDesc*);
using RunUtility = void (*)(UtilityCall);

// Function pointers only. Null: the capability has nothing to do.
struct Handlers {
  // The server, and its sessions.
  void (*request_memory)();
  void (*create_memory)();
  void (*before_redo)();
  void (*before_replay)(XLogReaderState*);  // of a record that may conflict with a lock or pin
  void (*identify)(Login&);                 // before other libraries' hooks
  void (*login)(const Login&);
  void (*report)(ErrorData*);  // a message for the server log; must not raise

  // Before each query, and each utility statement but transaction control.
  void (*admit)();

  // Queries.
  void (*after_analysis)(ParseState*, Query*);
  void (*before_plan)(Query*&, const char* text);
  PlannedStmt* (*plan)(planner_hook_type next, Query*, const char*, int, ParamListInfo);
  void (*describe_relation)(PlannerInfo*, Oid, RelOptInfo*);
  set_rel_pathlist_hook_type set_paths;
  void (*before_table_write)(Oid);  // also by COPY
  void (*before_query)(const QueryStart&);
  void (*start_query)(StartQuery next, QueryDesc*, int flags);
  void (*after_query_start)(const QueryStart&);  // of one that runs
  void (*run_query)(RunQuery next, QueryRun);
  void (*finish_query)(FinishQuery next, QueryDesc*);

  // Utility statements. True: the handler has carried the statement out, and no other sees it.
  bool (*take_utility)(Node*);
  // The PlannedStmts to run in its place, or NIL.
  void (*expand_utility)(PlannedStmt*, List*& parts);
  void (*rewrite_utility)(UtilityCall&);
  bool (*before_utility)(UtilityCall&);  // not for transaction control
  void (*run_utility)(RunUtility next, UtilityCall);
  void (*after_utility)(Node*);
  void (*end_utility)(const UtilityCall&);  // once for all its parts, and as it came

  // Objects and functions.
  void (*access_object)(ObjectAccessType, Oid catalog, Oid object, int part);
  bool (*watches_function)(Oid);  // PostgreSQL does not inline such a function
  void (*before_function)(FmgrInfo*);

  // Transactions. The first three come at pre-commit and pre-prepare, and may raise.
  void (*check_commit)(const Commit&);
  void (*prepare_commit)(Commit&);
  void (*decide_commit)(const Commit&);
  void (*end_transaction)(XactEvent);  // also of a parallel worker; must not raise
  void (*subtransaction)(SubXactEvent);

  // Logical decoding, for each WAL record.
  void (*before_decode)(LogicalDecodingContext*, XLogRecordBuffer*);
  void (*after_decode)(LogicalDecodingContext*, XLogRecordBuffer*);

  // What capabilities ask and tell each other.
  bool (*changes_fusion_tables)();
  bool (*changes_distributed_tables)();
  bool (*writes_on_standby)();  // this standby takes writes, for fusion tables
  bool (*is_open_instance)();
  void (*changed_page)(Oid table, uint32 block);  // by an update or deletion of a fusion row
  bool (*is_routed)();
  bool (*retries_on_primary)();  // a router sends the client's retry to the next primary
  bool (*serves_primary)();      // the session runs shares of the primary's queries
  void (*needs_primary)();       // before a refusal; raises if the primary can take over
  void (*discard_sequences)();
  void (*drew_value)(Oid sequence, int64);                   // past PostgreSQL's nextval()
  bool (*find_value)(Oid sequence, int64*);                  // a routed client's currval()
  void (*set_value)(Oid sequence, int64);                    // past its setval()
  void (*notifies_for)(const char* channel, uint32 sender);  // a session of another instance
  void (*listens)();                                         // without the statement
};

// The handlers of one event, in their order.
template <typename Handler>
struct Chain {
  static constexpr std::size_t kCapacity = 5;
  struct Link {
    Handler handler;
    const char* capability;
  };
  const char* event = nullptr;
  std::size_t size = 0;
  std::array<Link, kCapacity> links = {};
};

template <auto kEvent>
inline Chain<std::remove_reference_t<decltype(std::declval<Handlers&>().*kEvent)>> g_chain;

// For the test of the order: called before each handler.
inline void (*g_trace)(const char* event, const char* capability) = nullptr;

template <auto kEvent>
auto HandlerAt(std::size_t position) {
  if (g_trace != nullptr) {
    g_trace(g_chain<kEvent>.event, g_chain<kEvent>.links[position].capability);
  }
  return g_chain<kEvent>.links[position].handler;
}

template <auto kEvent>
bool IsHandled() {
  return g_chain<kEvent>.size > 0;
}

// Calls each handler. This and the next two hold the error boundary.
template <auto kEvent, typename... Arguments>
void Notify(Arguments&&... arguments) {
  pg::Entry([&] {
    for (std::size_t i = 0; i < g_chain<kEvent>.size; ++i) {
      HandlerAt<kEvent>(i)(arguments...);
    }
  });
}

// Calls the handlers until one returns true.
template <auto kEvent, typename... Arguments>
bool Any(Arguments&&... arguments) {
  return pg::Entry([&] {
    for (std::size_t i = 0; i < g_chain<kEvent>.size; ++i) {
      if (HandlerAt<kEvent>(i)(arguments...)) {
        return true;
      }
    }
    return false;
  });
}

// Nests the handlers, the first outermost, around `kInnermost`.
template <auto kEvent, auto kInnermost, std::size_t kPosition = 0, typename... Arguments>
std::invoke_result_t<decltype(kInnermost), Arguments...> Around(Arguments... arguments) {
  if constexpr (kPosition < decltype(g_chain<kEvent>)::kCapacity) {
    if (kPosition < g_chain<kEvent>.size) {
      return pg::Entry([&] {
        return HandlerAt<kEvent>(kPosition)(Around<kEvent, kInnermost, kPosition + 1, Arguments...>,
                                            arguments...);
      });
    }
  }
  return kInnermost(arguments...);
}

}  // namespace pgquorum::hooks
