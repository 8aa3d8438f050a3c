#include "extension/router/state_statements.h"

#include "extension/router/builtins.h"

extern "C" {
#include "commands/prepare.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
}

#include "extension/router/client_identity.h"
#include "extension/router/custom_settings.h"
#include "extension/router/pooled_session.h"
#include "extension/router/proxy_login.h"
#include "extension/router/session_channels.h"
#include "extension/router/session_report.h"
#include "extension/router/session_statements.h"
#include "extension/router/session_switch.h"
#include "extension/router/shared_plans.h"
#include "extension/router/transaction_move.h"

namespace pgquorum::router::server {
namespace {

void ReportDeallocation(const char* name) {
  const char* sent =
      name == nullptr ? "" : pg_server_to_client(name, static_cast<int>(strlen(name)));
  NoteActivity(Activity::kChangesSession);
  pg::Boundary([sent] { SendToRouter(ControlBody(Topic::kDeallocate, std::string(sent))); });
}

void NoteSetting(const char* name, bool local) {
  NoteActivity(local ? Activity::kAnything : Activity::kChangesSession);
  if (name != nullptr && pg_strcasecmp(name, "seed") == 0) {
    PinOrRedirect("seed", true);  // no rollback takes it back
  }
  // A client's RESET ALL usually finds nothing to reset.
  if (name != nullptr || !ReportedSettings().values.empty()) {
    NoteSettingOfPlans(name, local);
  }
}

Datum SetConfigOfClient(PGFunction next, FunctionCallInfo fcinfo) {
  if (g_purpose && IsPooled(*g_purpose) && !PG_ARGISNULL(0)) {
    const char* name = TextDatumGetCString(PG_GETARG_DATUM(0));
    const bool local = !PG_ARGISNULL(2) && PG_GETARG_BOOL(2);
    NoteSetting(name, local);
    if (g_purpose == Purpose::kInstance &&
        !RecordSettingForMove(
            name, PG_ARGISNULL(1) ? nullptr : TextDatumGetCString(PG_GETARG_DATUM(1)), local)) {
      BeforeTie();
    }
  }
  const Datum value = next(fcinfo);
  ConfirmRecord();
  return value;
}

bool RunSet(VariableSetStmt* set) {
  if (set->kind != VAR_SET_VALUE || strcmp(set->name, kStateSetting) != 0) {
    NoteSetting(set->name, set->is_local || (set->kind == VAR_SET_MULTI &&
                                             strcmp(set->name, "TRANSACTION") == 0));
    return false;
  }
  const char* value = ExtractSetVariableArgs(set);
  if (strcmp(value, kFailedTransaction) == 0) {
    ereport(ERROR, (errcode(ERRCODE_IN_FAILED_SQL_TRANSACTION),
                    errmsg("the transaction has failed on another node"), errhidestmt(true)));
  }
  if (strcmp(value, kLostTransaction) == 0) {
    DoomTransaction();
  } else {
    RestoreSession(value);
  }
  return true;
}

}  // namespace

bool RunStateStatement(Node* statement) {
  if (IsA(statement, VariableSetStmt)) {
    return RunSet(castNode(VariableSetStmt, statement));
  }
  if (IsA(statement, ListenStmt) && IsPooledWriter() && CurrentClient() != 0 &&
      !InSecurityRestrictedOperation()) {
    Listen(castNode(ListenStmt, statement)->conditionname);
    return true;
  }
  const char* name =
      IsA(statement, DeallocateStmt) ? castNode(DeallocateStmt, statement)->name : nullptr;
  if (name != nullptr && FetchPreparedStatement(name, false) == nullptr &&
      (CurrentClient() == 0 || ClientHasStatement(name))) {
    ReportDeallocation(name);
    return true;
  }
  if (IsA(statement, VariableShowStmt)) {
    RefuseHiddenSetting(castNode(VariableShowStmt, statement)->name);
  } else if (IsA(statement, PrepareStmt) && CurrentClient() != 0 &&
             ClientHasStatement(castNode(PrepareStmt, statement)->name)) {
    ereport(ERROR, (errcode(ERRCODE_DUPLICATE_PSTATEMENT),
                    errmsg("prepared statement \"%s\" already exists",
                           castNode(PrepareStmt, statement)->name)));
  }
  return false;
}

void AfterStateStatement(Node* statement) {
  if (IsA(statement, DeallocateStmt)) {
    ReportDeallocation(castNode(DeallocateStmt, statement)->name);
  } else if (IsA(statement, UnlistenStmt)) {
    Unlisten(castNode(UnlistenStmt, statement)->conditionname);
  } else if (IsA(statement, DiscardStmt) &&
             castNode(DiscardStmt, statement)->target == DISCARD_ALL) {
    ReportDeallocation(nullptr);
    NoteSetting(nullptr, false);
    Unlisten(nullptr);
  }
}

void WrapSetConfig() {
  AroundBuiltin<F_SET_CONFIG, SetConfigOfClient>();
}

}  // namespace pgquorum::router::server
