#include "extension/router/session_report.h"

#include "extension/router/proxy_login.h"
#include "extension/router/session_settings.h"
#include "pgcommon/port.h"

extern "C" {
#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "storage/ipc.h"
#include "storage/proc.h"
#include "tcop/tcopprot.h"
#include "utils/timeout.h"
}

#include <utility>

#include "extension/hooks/messages.h"
#include "extension/router/control_session.h"
#include "extension/router/outcome_session.h"
#include "extension/router/pooled_session.h"
#include "extension/router/session_pins.h"
#include "pgcommon/boundary.h"
#include "pgcommon/guc.h"
#include "pgcommon/site_progress.h"

namespace pgquorum::router::server {
namespace {

XLogRecPtr g_reported_site_commit = InvalidXLogRecPtr;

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
    const char* setting_pin = CollectSettings(state.settings);
    state.pin = pin != nullptr ? pin : setting_pin;
    state.pin_is_setting = pin == nullptr && !state.pin.empty();
    state.used_sequences = UsedSequences();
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
      SendToRouter(ControlBody(Topic::kSessionState, state));
    }
  });
}

void BeforeReady(char transaction_status) {
  static bool started = false;
  if (!std::exchange(started, true)) {
    if (g_purpose == Purpose::kControl) {
      RunControlSession();
    } else if (g_purpose == Purpose::kOutcome) {
      RunOutcomeSession();
    }
    CheckProxyIdentity();
    NoteLoginSettings();
  }
  ReportCommit();
  ReportSiteProgress();
  if (transaction_status == 'I') {
    // The router applies it to its client; an idle pooled backend must stay.
    if (IdleSessionTimeout > 0) {
      disable_timeout(IDLE_SESSION_TIMEOUT, false);
    }
    ReportState(PinReason());
  } else if (RequestEndedTransaction()) {
    // The router has not seen the session between the two, and could not restore it.
    ReportState("a chained transaction");
  }
}

int PutWatchedMessage(char type, const char* body, size_t size) {
  if (type == 'Z') {
    BeforeReady(body[0]);
    EndRequest();
  } else if (type == 'E') {
    BeforeError({body, size});
  } else if (type == 't') {
    pg::Boundary([] {
      std::string settings;
      CollectSettings(settings);
      SendToRouter(ControlBody(Topic::kParseContext, uint64_t{std::hash<std::string>()(settings)}));
    });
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

void SendToRouter(std::string_view body) {
  hooks::PassMessage(hooks::MessageFilter::kRouter, kControlMessage, body.data(), body.size());
}

bool SessionChangedSinceReport() {
  return false;
}

void RestoreSiteCommit(uint64_t lsn) {
  g_reported_site_commit = replication::ProgressOfSession().last_commit = lsn;
}

WalPosition CurrentPosition() {
  WalPosition position;
  position.lsn = RecoveryInProgress() ? GetXLogReplayRecPtr(&position.timeline)
                                      : GetFlushRecPtr(&position.timeline);
  return position;
}

}  // namespace pgquorum::router::server
