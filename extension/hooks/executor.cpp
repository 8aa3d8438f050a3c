// Dispatchers of ExecutorStart_hook, ExecutorRun_hook and ExecutorFinish_hook.
#include "extension/hooks/hooks.h"

extern "C" {
#include "executor/executor.h"
}

namespace pgquorum::hooks {

namespace {

ExecutorStart_hook_type g_next = nullptr;
ExecutorFinish_hook_type g_next_finish = nullptr;
ExecutorRun_hook_type g_next_run = nullptr;

void StartExecutor(QueryDesc* query, int flags) {
  (g_next != nullptr ? g_next : standard_ExecutorStart)(query, flags);
}

void OnStart(QueryDesc* query, int flags) {
  const bool runs = (flags & EXEC_FLAG_EXPLAIN_ONLY) == 0;
  const QueryStart start = {query, runs, runs && Writes(query)};
  pg::Entry([&start] {
    CallHandlers<&Handlers::admit>();
    CallHandlers<&Handlers::before_query>(start);
  });
  Around<&Handlers::start_query, StartExecutor>(query, flags);
  if (runs) {
    Notify<&Handlers::after_query_start>(start);
  }
}

// From PostgreSQL 18 on there is no `once`.
template <typename... Once>
void RunExecutor(QueryRun run) {
  (g_next_run != nullptr ? g_next_run : standard_ExecutorRun)(run.query, run.direction, run.count,
                                                              Once{run.once}...);
}

template <typename... Once>
void OnRun(QueryDesc* query, ScanDirection direction, uint64 count, Once... once) {
  Around<&Handlers::run_query, RunExecutor<Once...>>(
      QueryRun{query, direction, count, (once || ...)});
}

void FinishExecutor(QueryDesc* query) {
  (g_next_finish != nullptr ? g_next_finish : standard_ExecutorFinish)(query);
}

}  // namespace

void InstallExecutor() {
  if (BecomesHandled<&Handlers::admit, &Handlers::before_query, &Handlers::start_query,
                     &Handlers::after_query_start>()) {
    g_next = std::exchange(ExecutorStart_hook, OnStart);
  }
  if (BecomesHandled<&Handlers::run_query>()) {
    g_next_run = ExecutorRun_hook;
    ExecutorRun_hook = OnRun;
  }
  if (BecomesHandled<&Handlers::finish_query>()) {
    g_next_finish = ExecutorFinish_hook;
    ExecutorFinish_hook = Around<&Handlers::finish_query, FinishExecutor, 0, QueryDesc*>;
  }
}

}  // namespace pgquorum::hooks
