// One call of ProcessUtility_hook, as the dispatcher hands it to the capabilities.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "tcop/utility.h"
}

namespace pgquorum::pg {

struct UtilityCall {
  ProcessUtility_hook_type next;  // the hook that was installed before ours, or PostgreSQL's own
  PlannedStmt* statement;
  const char* query;
  bool read_only_tree;
  ProcessUtilityContext context;
  ParamListInfo params;
  QueryEnvironment* environment;
  DestReceiver* dest;
  QueryCompletion* completion;
  bool is_part = false;  // of a statement that a handler has expanded

  bool EndsPrepared() const {
    const Node* node = statement->utilityStmt;
    if (!IsA(node, TransactionStmt)) {
      return false;
    }
    const TransactionStmtKind kind = reinterpret_cast<const TransactionStmt*>(node)->kind;
    return kind == TRANS_STMT_COMMIT_PREPARED || kind == TRANS_STMT_ROLLBACK_PREPARED;
  }

  void Run() const {
    next(statement, query, read_only_tree, context, params, environment, dest, completion);
  }
};

}  // namespace pgquorum::pg
