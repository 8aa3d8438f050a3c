#include "extension/router/session_switch.h"

#include "base/text_codes.h"
#include "pgcommon/guard.h"

extern "C" {
#include "access/xact.h"
#include "miscadmin.h"
}

#include "extension/hooks/events.h"
#include "extension/router/client_identity.h"
#include "extension/router/commit_marker.h"
#include "extension/router/custom_settings.h"
#include "extension/router/early_cancel.h"
#include "extension/router/local_buffers.h"
#include "extension/router/pooled_session.h"
#include "extension/router/proxy_login.h"
#include "extension/router/read_order.h"
#include "extension/router/session_channels.h"
#include "extension/router/session_pins.h"
#include "extension/router/session_report.h"
#include "extension/router/session_sequences.h"
#include "extension/router/session_settings.h"
#include "extension/router/shared_plans.h"
#include "extension/router/transaction_move.h"
#include "pgcommon/router_memory.h"
#include "extension/hooks/interfaces.h"

namespace pgquorum::router::server {
namespace {

// Each step may raise, so nothing with a destructor is on the stack.
void SwitchTo(const ClientSwitch& client) {
  const bool another = client.id != CurrentClient();
  const SessionSettings& previous = ReportedSettings();
  AssumeIdentity(client);
  if (another) {
    HandOverLocalBuffers();
  }
  if (g_purpose && IsReader(*g_purpose)) {
    // The other instances wait for this one's replay.
    shmem::OwnRouterSlot().holds_replay = !hooks::g_fusion.is_open_instance();
  }
  RestoreApplicationName(client.application_name);
  // First, because the client's role may be new to a standby.
  const bool current = AwaitKnownCommits(client);
  if (client.settings || client.custom_names != previous.custom_names) {
    MemoryContext caller = CurrentMemoryContext;
    StartTransactionCommand();
    if (client.settings) {
      RestoreSettings(*client.settings);
    }
    RestoreCustomSettings(client.custom_names);
    CommitTransactionCommand();
    MemoryContextSwitchTo(caller);
    NoteActivity(Activity::kAnything);
  }
  if (another || client.settings) {
    HandOverPlans(previous.values, client.settings ? *client.settings : previous.values);
  }
  RestoreSequences(client.sequences);
  RestoreChannels(client.channels);
  RestorePositions(client.site_commit);
  if (!current && !QueryCancelPending) {
    RefuseAsBehind();
  }
  if (client.in_transaction) {
    ExpectHiddenRequest();
  }
}

void Obey(Topic topic, std::string_view command) {
  static std::optional<ClientSwitch> client;
  if (topic == Topic::kResume) {
    return ResumeAt(Decode<int64_t>(command).value_or(0));
  }
  if (topic == Topic::kOutcome) {
    return ResumeGuard();
  }
  if (topic == Topic::kSignal) {
    return CancelNextRequest();
  }
  client = topic == Topic::kSwitch ? Decode<ClientSwitch>(command) : std::nullopt;
  if (!client || IsTransactionOrTransactionBlock()) {
    ereport(ERROR, (errcode(ERRCODE_PROTOCOL_VIOLATION), errmsg("invalid command of a router")));
    return;
  }
  SwitchTo(*client);
}

}  // namespace

bool RunCommand() {
  const std::string_view command = ReadCommand();
  if (command.empty()) {
    return false;
  }
  HOLD_CANCEL_INTERRUPTS();
  // The client's request is on its way, and must not run with the last one's state.
  if (ErrorData* error = pg::Catch([command] {
        pg::Entry([command] { Obey(static_cast<Topic>(command[0]), command.substr(1)); });
      })) {
    error->elevel = FATAL;
    ThrowErrorData(error);
  }
  KeepPendingCancel();
  return true;
}

void RestoreSession(const char* hex) {
  static std::optional<SessionRestore> restore;  // static: the calls below may raise
  restore = Decode<SessionRestore>(FromHex(hex).value_or(""));
  if (!restore || CurrentClient() != 0) {
    ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                    errmsg("%s is set only by the router", kStateSetting)));
    return;
  }
  RestoreApplicationName(restore->application_name);
  RestoreSettings(restore->settings);
  HandOverPlans(ReportedSettings().values, restore->settings);
  if (!restore->keep_sequences) {
    ForgetSequences();
  }
}

bool IsRestoreStatement(const char* sql) {
  const std::string_view text = sql == nullptr ? "" : sql;
  return text.starts_with("SET ") && text.substr(4).starts_with(kStateSetting);
}

}  // namespace pgquorum::router::server
