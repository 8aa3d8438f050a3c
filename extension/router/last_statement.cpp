#include "extension/router/last_statement.h"

extern "C" {
#include "tcop/pquery.h"
}

#include <cstring>

namespace pgquorum::router::server {
namespace {

// The client's statement that has no CommandComplete yet.
struct OpenStatement {
  // Without a statement, a commit is that of a Sync. The router checks that.
  MarkerKind kind = MarkerKind::kExtended;
  CommandTag tag = CMDTAG_UNKNOWN;
  uint64 processed = 0;
  uint64 rows_sent = 0;
};
OpenStatement g_statement;

// The portal of EXECUTE is invisible too, but has a name.
bool IsOfSimpleQuery(const PortalData& portal) {
  return !portal.visible && portal.name[0] == '\0';
}

bool IsOfActivePortal(const PlannedStmt* statement) {
  return ActivePortal != nullptr && list_member_ptr(ActivePortal->stmts, statement);
}

// Within a query string, only transaction control commits before the end.
bool RequestGoesOn(const pg::UtilityCall& call) {
  const PlannedStmt& statement = *call.statement;
  if (!IsA(statement.utilityStmt, TransactionStmt)) {
    return false;
  }
  const char* rest = statement.stmt_len > 0 && IsOfSimpleQuery(*ActivePortal)
                         ? call.query + statement.stmt_location + statement.stmt_len
                         : "";
  return castNode(TransactionStmt, statement.utilityStmt)->chain ||
         rest[strspn(rest, "; \t\r\n")] != '\0';
}

}  // namespace

// The Execute of a query is answered before its commit.
void NoteQueryRun(const QueryDesc* query) {
  if (!IsOfActivePortal(query->plannedstmt) || !IsOfSimpleQuery(*ActivePortal)) {
    return;
  }
  g_statement.kind = MarkerKind::kQuery;
  g_statement.tag = ActivePortal->commandTag;
  if (query->plannedstmt->canSetTag) {
    g_statement.processed = query->estate->es_processed;
  }
}

void NoteUtilityEnd(const pg::UtilityCall& call) {
  if (call.context != PROCESS_UTILITY_TOPLEVEL || call.completion == nullptr ||
      !IsOfActivePortal(call.statement)) {
    return;
  }
  g_statement.kind = RequestGoesOn(call)              ? MarkerKind::kPartial
                     : IsOfSimpleQuery(*ActivePortal) ? MarkerKind::kQuery
                                                      : MarkerKind::kExtended;
  const bool has_own_tag = call.completion->commandTag != CMDTAG_UNKNOWN;
  g_statement.tag = has_own_tag ? call.completion->commandTag : ActivePortal->commandTag;
  g_statement.processed = has_own_tag ? call.completion->nprocessed : 0;
}

void NoteMessageOfStatement(char type) {
  if (type == 'D') {
    ++g_statement.rows_sent;
  } else if (type == 'C' || type == 's' || type == 'E' || type == 'Z') {
    g_statement = {};
  }
}

CommitPlace PlaceOfCommit() {
  // A procedure, DO block, VACUUM or concurrent index build is still running.
  if (ActivePortal != nullptr) {
    return {MarkerKind::kPartial, {}};
  }
  const CommandTag tag = g_statement.tag;
  if (tag == CMDTAG_UNKNOWN) {
    return {g_statement.kind, {}};
  }
  static char text[COMPLETION_TAG_BUFSIZE];
  if (command_tag_display_rowcount(tag)) {
    snprintf(text, sizeof text, "%s %s" UINT64_FORMAT, GetCommandTagName(tag),
             tag == CMDTAG_INSERT ? "0 " : "",
             g_statement.rows_sent != 0 ? g_statement.rows_sent : g_statement.processed);
  } else {
    strlcpy(text, GetCommandTagName(tag), sizeof text);
  }
  return {g_statement.kind, {text, strlen(text) + 1}};
}

}  // namespace pgquorum::router::server
