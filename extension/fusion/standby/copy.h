// COPY FROM on a standby instance that fills an identity column. COPY evaluates defaults without
// the planner, which is where that is replaced, and has no hook between preparing and using them.
// So such a statement is run here, from PostgreSQL's parts.
#pragma once

#include "pgcommon/utility_call.h"

namespace pgquorum::fusion::server {

// False also if PostgreSQL would refuse it before it reads a row.
bool CopyDrawsFromSequence(Node* statement);
// A ProcessUtility hook for such a statement.
void RunCopyWithSequences(PlannedStmt* plan, const char* query, bool read_only_tree,
                          ProcessUtilityContext context, ParamListInfo params,
                          QueryEnvironment* environment, DestReceiver* dest,
                          QueryCompletion* completion);

}  // namespace pgquorum::fusion::server
