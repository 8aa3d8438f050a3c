#include "extension/settings/setting_names.h"

#include "extension/settings/earlier_libraries.h"
#include "extension/settings/handlers.h"
#include "extension/settings/managed_settings.h"
#include "extension/settings/mirrors.h"
#include "extension/settings/parameter_grants.h"
#include "extension/settings/stale_entries.h"

namespace pgquorum::settings {
namespace {

bool AlterSystem(pg::UtilityCall& call) {
  const bool handled = managed_settings::Handle(call.statement->utilityStmt,
                                                call.context == PROCESS_UTILITY_TOPLEVEL);
  if (!handled) {
    return false;
  }
  if (call.completion != nullptr) {
    SetQueryCompletion(call.completion, CMDTAG_ALTER_SYSTEM, 0);
  }
  earlier_libraries::Show(call);
  return true;
}

// Other statements may run between the start of a cursor and its rows, and list the mirrors again.
void RefreshAtEachRun() {
  hooks::Handlers handlers = {};
  handlers.run_query = [](hooks::RunQuery next, hooks::QueryRun run) {
    mirrors::Refresh(run.query->plannedstmt);
    next(run);
  };
  hooks::Attach(hooks::Part::kSettings, handlers);
}

}  // namespace

hooks::Handlers SettingsHandlers() {
  hooks::Handlers handlers = {};
  handlers.report = setting_names::AmendReport;
  if (setting_names::FollowsExtension()) {
    handlers.open_database = setting_names::FollowExtension;
    handlers.admit = setting_names::FollowExtension;
    handlers.after_analysis = [](ParseState*, Query*) { setting_names::FollowExtension(); };
  }
  handlers.before_query = [](const hooks::QueryStart& start) {
    if (unlikely(mirrors::Refresh(start.query->plannedstmt))) {
      RefreshAtEachRun();
    }
  };
  handlers.expand_utility = [](PlannedStmt* statement, List*& parts) {
    mirrors::Refresh(nullptr);
    parts =
        stale_entries::IsResetBy(statement->utilityStmt) ? NIL : setting_names::Expand(statement);
  };
  handlers.rewrite_utility = [](pg::UtilityCall& call) {
    // Parts name real settings, whatever is stored.
    if (!call.is_part && stale_entries::IsResetBy(call.statement->utilityStmt)) {
      stale_entries::AllowReset(call);
    } else {
      call.statement = parameter_grants::Translate(setting_names::Translate(call.statement));
    }
  };
  handlers.before_utility = [](pg::UtilityCall& call) {
    return parameter_grants::IsEmpty(call.statement->utilityStmt) ||
           (!stale_entries::IsAllowed(call) && AlterSystem(call));
  };
  handlers.after_utility = managed_settings::AfterStatement;
  return handlers;
}

hooks::Handlers SettingsUpgradeHandlers() {
  hooks::Handlers handlers = {};
  handlers.rewrite_utility = [](pg::UtilityCall& call) {
    call.statement = parameter_grants::Translate(call.statement);
  };
  handlers.before_utility = [](pg::UtilityCall& call) {
    return parameter_grants::IsEmpty(call.statement->utilityStmt);
  };
  return handlers;
}

}  // namespace pgquorum::settings
