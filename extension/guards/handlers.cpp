#include "extension/guards/handlers.h"

extern "C" {
#include "access/xlog.h"
}

#include "extension/guards/catalog_guard.h"
#include "extension/guards/notification_senders.h"
#include "extension/guards/replication_login.h"
#include "extension/guards/trigger_names.h"
#include "extension/guards/unpublished_catalog.h"
#include "extension/guards/upgrade_guard.h"

namespace pgquorum::guards {
namespace {

void RestrictLogin(const hooks::Login& login) {
  if (login.authenticated && !login.routed) {
    replication_login::Prepare(login.port);
  }
  if (login.authenticated && XLogLogicalInfoActive()) {
    replication_login::RestrictDecoding(login.port);
  }
}

void GuardCatalog(ObjectAccessType access, Oid /*catalog*/, Oid object, int /*part*/) {
  if (access == OAT_NAMESPACE_SEARCH) {
    catalog_guard::CheckSchemaLookup(object);
  } else if (access == OAT_FUNCTION_EXECUTE) {
    catalog_guard::BeforeFunction(object);
  }
}

void GuardQuery(Query*& query, const char* text) {
  if (query->cteList != NIL) {
    RefuseLiveUpgradeCheck(text);
  }
  if (XLogLogicalInfoActive()) {
    unpublished_catalog::HideTables(query);
  }
}

bool SkipDumpedTrigger(pg::UtilityCall& call) {
  return IsDumpOfForeignTrigger(call.statement->utilityStmt, call.context);
}

bool GuardUtilityOfMember(pg::UtilityCall& call) {
  if (IsA(call.statement->utilityStmt, ListenStmt)) {
    TranslateSenders();
  }
  return SkipDumpedTrigger(call);
}

void GuardDecoding(LogicalDecodingContext* context, XLogRecordBuffer* record) {
  replication_login::CheckDecoding(context, record);
  unpublished_catalog::HideChanges(context);
}

}  // namespace

hooks::Handlers GuardHandlers(bool member) {
  hooks::Handlers handlers = {};
  handlers.login = RestrictLogin;
  handlers.open_database = catalog_guard::WatchMemberships;
  handlers.admit = catalog_guard::FollowMemberships;
  handlers.check_access = catalog_guard::CheckAccess;
  handlers.access_object = GuardCatalog;
  handlers.before_plan = GuardQuery;
  handlers.before_utility = member ? GuardUtilityOfMember : SkipDumpedTrigger;
  if (XLogLogicalInfoActive()) {
    handlers.before_decode = GuardDecoding;
  }
  return handlers;
}

hooks::Handlers UpgradeHandlers() {
  hooks::Handlers handlers = {};
  handlers.before_query = [](const hooks::QueryStart& /*start*/) { RefuseUpgrade(); };
  return handlers;
}

}  // namespace pgquorum::guards
