#include "extension/router/commit_marker.h"

#include "extension/router/proxy_login.h"
#include "router/outcome_messages.h"
#include "extension/router/router_channel.h"
#include "extension/router/router_questions.h"
#include "extension/router/session_report.h"
#include "pgcommon/port.h"

extern "C" {
#include "access/xlog.h"
#include "access/xloginsert.h"
#include "catalog/pg_control.h"
#include "miscadmin.h"
#include "storage/ipc.h"
}

#include <utility>

#include "extension/hooks/events.h"
#include "extension/hooks/messages.h"
#include "extension/member/commit_gate.h"
#include "extension/router/last_statement.h"
#include "pgcommon/commit_notes.h"
#include "pgcommon/guc.h"
#include "pgcommon/outcome_memory.h"
#include "pgcommon/quorum_flush.h"
#include "pgcommon/shmem.h"
#include "extension/hooks/interfaces.h"

namespace pgquorum::router::server {
namespace {

constexpr uint64_t kEscapeSeriesNs = kEscapeSeriesMs * 1'000'000;
constexpr int kQuorumPolls = 100;

// Since the last ReadyForQuery outside of a transaction.
struct TransactionNotes {
  bool escaped = false;
  bool notifies = false;
  bool changes_session = false;
  bool forbids_replay = false;
};

// On the heap for the life of the process, because errors jump over the frames here.
struct MarkerState {
  Marker marker;
  std::string record;
  ReplyLog replies;
  TransactionNotes transaction;
  bool warned = false;     // kUnguarded was sent
  bool unguarded = false;  // ... and the router is certain to learn of it
  uint64_t series_end_ns = 0;
};
MarkerState* g_marking = nullptr;

void TellRouter(OutcomeKind kind) {
  const char body[] = {static_cast<char>(Topic::kOutcome), static_cast<char>(kind)};
  hooks::PassMessage(hooks::MessageFilter::kCommitMarker, kControlMessage, body, sizeof body);
}

XLogRecPtr InsertNoop(std::string_view data) {
  XLogBeginInsert();
  XLogRegisterData(const_cast<char*>(data.data()), static_cast<uint16_t>(data.size()));
  return XLogInsert(RM_XLOG_ID, XLOG_NOOP);
}

std::string_view RecordOf(MarkerKind kind, std::string_view tag) {
  g_marking->replies.Describe(kind, tag, g_marking->marker);
  g_marking->record = MarkerRecord(g_marking->marker, std::move(g_marking->record));
  return g_marking->record;
}

void BecomeIdle(MarkerState& state) {
  const bool escaped = std::exchange(state.transaction, {}).escaped;
  if (!state.warned) {
    return;
  }
  const uint64_t now = shmem::BootTimeNs();
  if (now >= state.series_end_ns) {
    state.warned = state.unguarded = false;
    TellRouter(OutcomeKind::kGuarded);
  }
  if (escaped) {
    state.series_end_ns = now + kEscapeSeriesNs;
  }
}

int PutCountedMessage(char type, const char* body, std::size_t size) {
  if (type == 'Z' && body[0] == 'I') {
    BecomeIdle(*g_marking);
  } else if (type == kControlMessage && body[0] == static_cast<char>(Topic::kDeallocate)) {
    g_marking->transaction.changes_session = true;  // the report may be lost
  }
  g_marking->replies.Note(type, {body, size});
  NoteMessageOfStatement(type);
  return hooks::PassMessage(hooks::MessageFilter::kCommitMarker, type, body, size);
}

// A transaction with an id but no WAL has changed only unlogged or temporary tables. A marker would
// make each such commit wait for standbys.
bool CommitEscapes(const hooks::Commit& commit) {
  using hooks::Handlers;
  const bool has_id = TransactionIdIsValid(GetTopTransactionIdIfAny());
  const bool notifies = g_marking->transaction.notifies;
  const bool sole_shard = !commit.needs_quorum && hooks::g_sharding.has_changes();
  return commit.prepares || sole_shard || hooks::g_fusion.has_changes() ||
         (has_id && XactLastRecEnd == InvalidXLogRecPtr) ||
         ((has_id || notifies) && commit_gate::SkipsQuorum(commit.needs_quorum));
}

shared::MarkingBackend& OwnMarkingSlot() {
  return shmem::MarkingBackends()[static_cast<std::size_t>(compat::MyProcNumber())];
}

}  // namespace

void BeginCommitMarkers() {
  uint64_t identity = 0;
  if (g_purpose != Purpose::kReadWrite || !ServesSessions() ||
      !pg_strong_random(&identity, sizeof identity) || identity == 0) {
    return;
  }
  OwnMarkingSlot().pid = MyProcPid;
  OwnMarkingSlot().identity = identity;
  on_shmem_exit([](int, Datum) { OwnMarkingSlot().identity = 0; }, 0);
  g_marking = new MarkerState();
  g_marking->marker.backend = identity;
  static pg::CommitNotes notes = {AnnounceEscape,
                                  [] { g_marking->transaction.changes_session = true; }};
  pg::CommitNotesVariable() = &notes;
  hooks::FilterMessages(hooks::MessageFilter::kCommitMarker, PutCountedMessage);
  const shared::Root& root = *shmem::Attach();
  const Marking marking{identity, root.boot.boot_id, root.gate.epoch_generation.load(),
                        CurrentPosition()};
  g_marking->record = OutcomeBody(OutcomeKind::kMarking, Encode(marking));
  SendToRouter(g_marking->record);
}

// An exiting backend drops its temporary tables, for no request.
bool MarksCommits() {
  return g_marking != nullptr && !proc_exit_inprogress;
}

void MarkCommit(const hooks::Commit& commit) {
  if (!MarksCommits()) {
    return;
  }
  if (CommitEscapes(commit)) {
    AnnounceEscape();
  }
  const bool notifies = g_marking->transaction.notifies;
  if (g_marking->unguarded || (!notifies && !TransactionIdIsValid(GetTopTransactionIdIfAny()))) {
    return;
  }
  GetTopTransactionId();  // NOTIFY would get one only after the marker
  const CommitPlace place = PlaceOfCommit();
  if (place.kind != MarkerKind::kPartial) {
    g_marking->marker.session_changed =
        g_marking->transaction.changes_session || SessionChangedSinceReport();
    if (g_marking->replies.needs_flush()) {
      pq_flush();
    }
  }
  InsertNoop(RecordOf(place.kind, place.tag));
}

void AnnounceEscape() {
  // Later it could not raise; what follows a commit or abort was announced before.
  if (!MarksCommits() || !IsTransactionState()) {
    return;
  }
  if (!g_marking->unguarded) {
    const uint64_t end = FlushNoop(RecordOf(MarkerKind::kEscape, {}));
    TellRouter(OutcomeKind::kUnguarded);
    g_marking->warned = true;
    // Either will do. A command may be meant to repair the quorum.
    if (!AwaitQuorumBriefly(end)) {
      AskOwnRouter(Topic::kSync, [] { return 0; });
    }
    g_marking->unguarded = true;
  }
  g_marking->transaction.escaped = true;
}

void ResumeGuard() {
  if (MarksCommits()) {
    g_marking->warned = g_marking->unguarded = false;
  }
}

bool HasEscaped() {
  return !MarksCommits() || g_marking->transaction.escaped;
}

void NoteNotify(bool notifies) {
  if (MarksCommits()) {
    g_marking->transaction.notifies = notifies;
  }
}

void ForbidReplay() {
  if (MarksCommits() && guc::router_replay &&
      !std::exchange(g_marking->transaction.forbids_replay, true)) {
    TellRouter(OutcomeKind::kNoReplay);
    pq_flush();
  }
}

uint64_t FlushNoop(std::string_view data) {
  const XLogRecPtr of_transaction = XactLastRecEnd;
  const XLogRecPtr end = InsertNoop(data);
  XactLastRecEnd = of_transaction;
  XLogFlush(end);
  return end;
}

// SyncRepWaitForLSN() has no timeout, and takes a cancel for the end of the wait.
bool AwaitQuorumBriefly(uint64_t lsn) {
  for (int poll = 0; poll < kQuorumPolls && pg::QuorumFlushLsn(lsn) != lsn; ++poll) {
    Pause(1);
  }
  return pg::QuorumFlushLsn(lsn) == lsn && commit_gate::IsOpen();
}

}  // namespace pgquorum::router::server
