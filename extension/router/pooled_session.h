// What the hooks do for routers. Most return at once in any other session.
#pragma once

#include <string_view>

#include "pgcommon/pg.h"

extern "C" {
#include "access/xact.h"
#include "executor/execdesc.h"
#include "nodes/parsenodes.h"
}

namespace pgquorum::router::server {

void AfterAnalysis(Query* query, const char* source);
void BeforePlan(const char* sql);
void BeforeQuery(const QueryDesc* query, bool writes);
void BeforeFunction(Oid function);
// True: it has carried the statement out.
bool BeforeUtility(Node* statement);
void AfterUtility(Node* statement);
void BeforeCommit(bool has_changes);
void EndTransaction(XactEvent event);
void OnSubtransaction(SubXactEvent event);
void OnLogMessage(const ErrorData* message);
// When the server looks a function up.
void NoteFunctionLookup(Oid function);
void NoteDrawnValue(Oid sequence, int64 value);

// A standby instance is about to refuse something. Raises if the primary can take the request over.
void BeforeRefusalOfInstance();
// With the body of an ErrorResponse, and before each ReadyForQuery.
void BeforeError(std::string_view error);
void EndRequest(char transaction_status);
// Before a reader sends a row or completes a statement. Raises if it has been redirected.
void BeforeResult(char type);
void BeforeSettingIsRead(const char* name);
// The transaction is about to get state that cannot move. Raises if it goes to the primary instead.
void BeforeTie();
// `reason` is a literal.
void PinOrRedirect(const char* reason, bool for_good);
// It stands for one that was lost, and can only be rolled back.
void DoomTransaction();
// Between requests: the next one fails before it reads anything.
void RefuseAsBehind();
// By a commit.
bool RequestEndedTransaction();
// A router opened this session to reach the primary.
bool IsPooledWriter();

}  // namespace pgquorum::router::server
