#include "extension/router/session_report.h"

#include "extension/router/proxy_login.h"
#include "extension/router/session_settings.h"
#include "pgcommon/port.h"

extern "C" {
#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "mb/pg_wchar.h"
#include "parser/parser.h"
#include "storage/ipc.h"
#include "storage/proc.h"
#include "tcop/tcopprot.h"
#include "utils/timeout.h"
#include "utils/timestamp.h"
}

#include <utility>

#include "extension/hooks/messages.h"
#include "extension/router/client_identity.h"
#include "extension/router/connection_budget.h"
#include "extension/router/control_session.h"
#include "extension/router/hot_pages.h"
#include "extension/router/listener_session.h"
#include "extension/router/local_buffers.h"
#include "extension/router/login_defaults.h"
#include "extension/router/read_order.h"
#include "extension/router/session_channels.h"
#include "extension/router/session_sequences.h"
#include "extension/router/session_switch.h"
#include "extension/router/shared_plans.h"
#include "pgcommon/router_memory.h"
#include "extension/router/outcome_session.h"
#include "extension/router/pooled_session.h"
#include "extension/router/session_pins.h"
#include "pgcommon/boundary.h"
#include "pgcommon/guc.h"
#include "pgcommon/site_progress.h"

namespace pgquorum::router::server {
namespace {

XLogRecPtr g_reported_site_commit = InvalidXLogRecPtr;
WalPosition g_reported_seen;
SessionSettings g_reported_settings;
Activity g_activity = Activity::kAnything;
const char* g_announced_pin = nullptr;
bool g_keeps_sequences = false;  // until the transaction ends

void ReportSeen() {
  const SeenCommits seen = VisibleCommits();
  if (std::exchange(g_reported_seen, seen.position) != seen.position) {
    Report(Topic::kSeen, seen);
  }
}

void ReportCommit() {
  static XLogRecPtr reported = InvalidXLogRecPtr;
  if (std::exchange(reported, XactLastCommitEnd) != XactLastCommitEnd && !RecoveryInProgress()) {
    const WalPosition position{GetWALInsertionTimeLine(), XactLastCommitEnd};
    pg::Boundary([&] { SendToRouter(ControlBody(Topic::kCommit, position)); });
  }
}

void ReportSiteProgress() {
  replication::SessionProgress& progress = replication::ProgressOfSession();
  if (std::exchange(g_reported_site_commit, progress.last_commit) != progress.last_commit) {
    pg::Boundary([&] { SendToRouter(ControlBody(Topic::kSiteCommit, progress.last_commit)); });
  }
  if (std::exchange(progress.has_awaited, false)) {
    WalPosition position = CurrentPosition();
    if (!RecoveryInProgress()) {
      position.lsn = GetXLogInsertRecPtr();  // applied commits are visible before they are flushed
    }
    pg::Boundary([&] { SendToRouter(ControlBody(Topic::kAwaited, position)); });
  }
}

void ReportState(const char* pin) {
  pg::Boundary([pin] {
    static std::optional<SessionState> reported;
    static SessionState state;
    if (g_activity != Activity::kReads) {
      CollectSettings(g_reported_settings);
      state.settings = g_reported_settings.values;
      if (ServesSessions()) {
        state.extras = SessionExtras{g_reported_settings.custom_names, guc::router_replay};
      }
    }
    state.pin = pin != nullptr ? pin : g_reported_settings.pin;
    state.pin_is_setting = pin == nullptr && !state.pin.empty();
    state.used_sequences = UsedSequences() && !ServesSessions();
    state.read_from_leader = guc::read_from_leader;
    state.read_your_writes = static_cast<ReadYourWrites>(guc::read_your_writes);
    state.workload = static_cast<Workload>(guc::workload);
    // The wait for other sites would redirect the read, perhaps too late for a retry.
    state.splitting = guc::read_level == guc::read_level_local
                          ? static_cast<Splitting>(guc::read_write_split)
                          : Splitting::kOff;
    state.idle_timeout_ms = IdleSessionTimeout;
    if (reported != state) {
      reported = state;
      shmem::OwnRouterSlot().pinned = !state.pin.empty();
      SendToRouter(ControlBody(Topic::kSessionState, state));
    }
  });
}

void EndLogin() {
  if (g_purpose == Purpose::kControl) {
    RunControlSession();
  } else if (g_purpose == Purpose::kOutcome) {
    RunOutcomeSession();
  }
  CheckProxyIdentity();
  if (g_purpose == Purpose::kListen) {
    RunListenerSession();
  }
  if (ServesSessions()) {
    AdoptClientDefaults();
  }
  NoteLoginSettings();
  WatchCompiledFunctions();
  ShareLocalBuffers();
}

bool MayHaveDrawn() {
  return CurrentClient() != 0 && g_activity != Activity::kReads &&
         !IsReader(g_purpose.value_or(Purpose::kReadOnly));
}

// Sequence values outlast their transaction, even if this server does not.
void ReportStatementEnd() {
  if (g_announced_pin == nullptr && !g_keeps_sequences && !ReportDrawnValues()) {
    g_keeps_sequences = true;
    ReportState("the values of many sequences");
  }
}

void ReportIdleSession() {
  // The router applies it to its client; an idle pooled backend must stay.
  if (IdleSessionTimeout > 0) {
    disable_timeout(IDLE_SESSION_TIMEOUT, false);
  }
  static TimestampTz reloaded_at = 0;
  if (std::exchange(reloaded_at, PgReloadTime) != PgReloadTime) {
    NoteActivity(Activity::kAnything);
  }
  if (MayHaveDrawn()) {
    ReportSequences();
  }
  if (IsPooledWriter()) {
    ReportChannels();
  }
  ReportChanges();
  ReportState(PinReason());
  g_activity = Activity::kReads;
  g_announced_pin = nullptr;
  g_keeps_sequences = false;
}

void BeforeReady(char transaction_status) {
  static bool started = false;
  if (!std::exchange(started, true)) {
    EndLogin();
  }
  const bool chained = transaction_status != 'I' && RequestEndedTransaction();
  EndRequest(transaction_status);
  ReportCommit();
  ReportSiteProgress();
  if (transaction_status == 'I') {
    ReportIdleSession();
  } else if (chained) {
    // The router has not seen the session between the two, and could not restore it.
    ReportState("a chained transaction");
  }
  if (CurrentClient() != 0 && (transaction_status == 'I' || !IsPooledWriter())) {
    ReportSeen();
  }
}

void ReportParseContext() {
  static SessionSettings settings;
  if (g_activity != Activity::kReads) {
    CollectSettings(settings);
  }
  const std::string& values =
      (g_activity != Activity::kReads ? settings : g_reported_settings).values;
  const TimestampTz now = GetCurrentStatementStartTimestamp();
  Report(Topic::kParseContext,
         ParseContext{std::hash<std::string>()(values) +
                          static_cast<uint64_t>(AnalysisReadClock() ? now : 0),
                      now, pg_get_client_encoding(), standard_conforming_strings});
}

int PutWatchedMessage(char type, const char* body, size_t size) {
  if (type == 'Z') {
    BeforeReady(body[0]);
  } else if (type == 'E') {
    BeforeError({body, size});
  } else if (type == 't') {
    ReportParseContext();
  } else if (type == '3' && ServesSessions() && RunCommand()) {
    return 0;
  } else if (type == '3' && shmem::OwnRouterSlot().pinned) {
    RecheckPins();
  } else if (type == 'A' && g_purpose == Purpose::kListen) {
    PassNotification({body, size});
    return 0;
  } else if (g_purpose && IsReader(*g_purpose) && strchr("DdCs", type) != nullptr) {
    BeforeResult(type);
  } else if ((type == 'C' || type == 's') && MayHaveDrawn() && IsTransactionState()) {
    ReportStatementEnd();
  }
  const int result = hooks::PassMessage(hooks::MessageFilter::kRouter, type, body, size);
  // The next client's request is on its way, and must not run with the last one's settings.
  if (type == 'E' && !proc_exit_inprogress && IsRestoreStatement(debug_query_string)) {
    pq_flush();
    whereToSendOutput = DestNone;
    proc_exit(1);
  }
  return result;
}

}  // namespace

void WatchMessages() {
  hooks::FilterMessages(hooks::MessageFilter::kRouter, PutWatchedMessage);
}

void NoteActivity(Activity activity) {
  g_activity = std::max(g_activity, activity);
}

void AnnouncePin(const char* reason) {
  if (g_announced_pin != nullptr) {
    return;
  }
  if (CurrentClient() != 0) {
    AdmitLastingUse();
  }
  NoteActivity(Activity::kChangesSession);
  ReportState(g_announced_pin = reason);
}

const SessionSettings& ReportedSettings() {
  return g_reported_settings;
}

bool SessionChangedSinceReport() {
  return g_activity == Activity::kChangesSession || ChannelsChange() ||
         (g_activity == Activity::kAnything && TransactionSetsSettings());
}

void RestorePositions(uint64_t site_commit) {
  g_reported_site_commit = replication::ProgressOfSession().last_commit = site_commit;
  g_reported_seen = {};
}

WalPosition CurrentPosition() {
  WalPosition position;
  position.lsn = RecoveryInProgress() ? GetXLogReplayRecPtr(&position.timeline)
                                      : GetFlushRecPtr(&position.timeline);
  return position;
}

}  // namespace pgquorum::router::server
