#include "extension/sharding/session/transaction.h"

#include "extension/sharding/commit_position.h"
#include "extension/sharding/locks.h"
#include "extension/sharding/session/commit_lanes.h"
#include "extension/sharding/session/participant.h"
#include "extension/sharding/session/remote_error.h"
#include "extension/sharding/session/transaction_snapshot.h"
#include "sharding/commit.h"
#include "pgcommon/ask.h"
#include "pgcommon/guard.h"
#include "pgcommon/quorum_flush.h"
#include "pgcommon/sync_rep_lane.h"

extern "C" {
#include "access/xlog.h"
#include "catalog/indexing.h"
}

namespace pgquorum::sharding {
namespace {

class SessionCommit final : public CommitHost {
 public:
  void Begin(GroupSet groups) {
    branch_ = {Self().id, Self().epoch};
    if (!pg_strong_random(&branch_.transaction, sizeof branch_.transaction)) {
      elog(ERROR, "could not generate a transaction identifier");
    }
    groups_ = groups;
    commit_.Prepare(*this, groups);
  }
  bool active() const { return commit_.state() != TwoPhaseCommit::State::kIdle; }

  void End(bool committed) {
    if (!committed) {
      return commit_.Abort(*this);
    }
    ++OwnSlot().two_phase_commits;
    // The write gate ends a session whose lease ran out during the commit.
    const bool confirmed =
        ProcDiePending == 0 && pg::QuorumFlushLsn(XactLastCommitEnd) == XactLastCommitEnd;
    for (const int group : commit_.Finish(*this, confirmed)) {
      ereport(WARNING,
              (errmsg("shard group \"%s\" has not confirmed the commit yet", At(group).name()),
               errdetail("The transaction is committed. Its rows there are read only after it has "
                         "finished.")));
    }
  }

  void SetRunning(bool running) override {
    SetLock(RunningTag(branch_.transaction), ExclusiveLock, running);
  }
  void SetCommitLock(bool held) override {
    SetLock(TagOf(LockKind::kCommit), RowExclusiveLock, held);
    if (held) {
      EnterCommitLane(groups_);
    } else {
      LeaveCommitLane();
    }
  }

  bool Prepare(GroupSet groups) override {
    const CommitsUnderWay earlier(groups);
    for (const int group : groups) {
      At(group).SendLast(Command("PREPARE TRANSACTION", group));
    }
    for (const int group : groups) {
      At(group).Receive();
    }
    earlier.Await();
    return true;
  }

  void InsertDecision(GroupSet groups) override {
    Relation decisions = table_open(InternalTable("shard_decision"), RowExclusiveLock);
    std::array values = {UInt64GetDatum(branch_.transaction), UInt64GetDatum(groups.bits),
                         BoolGetDatum(true)};
    std::array<bool, values.size()> nulls = {};
    CatalogTupleInsert(decisions, heap_form_tuple(decisions->rd_att, values.data(), nulls.data()));
    table_close(decisions, NoLock);
  }

  GroupSet EndBranches(GroupSet groups, bool commit) override {
    GroupSet open;
    for (const int group : groups) {
      if (Link& link = At(group).link();
          link.Finish(kSilenceMs) && link.transaction_status() == PQTRANS_IDLE) {
        link.Send(Command(commit ? "COMMIT PREPARED" : "ROLLBACK PREPARED", group));
      } else {
        open.Add(group);
      }
    }
    const Stopwatch waited = Stopwatch::Started();
    for (const int group : groups - open) {
      if (!At(group).link().Finish(Max(waited.LeftOf(kSilenceMs), 2))) {
        open.Add(group);
      }
    }
    return open;
  }

  void MarkInDoubt(GroupSet groups) override {
    for (const int group : groups) {
      ++SlotOfGroup(group).doubts;
      WakeResolver();
    }
  }

 private:
  const char* Command(const char* verb, int group) {
    branch_.group = static_cast<uint64>(group);
    return psprintf("%s '%s'", verb, NameOf(branch_).data());
  }

  Branch branch_;
  GroupSet groups_;
  TwoPhaseCommit commit_;
};

SessionCommit g_two_phase;

// PostgreSQL checks a SERIALIZABLE reader at its commit too.
GroupSet Committers() {
  return IsolationIsSerializable() ? Participants() : Writers();
}

}  // namespace

// A row may hold a sequence value whose WAL record another transaction wrote and has not flushed.
// After a failover, the sequence would repeat it.
void SecureSequences() {
  const XLogRecPtr end = FlushInsertedWal();
  if (pg::QuorumFlushLsn(end) == end) {
    return;
  }
  const int level = NewGUCNestLevel();
  set_config_option("synchronous_commit", "on", PGC_SUSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0,
                    false);
  pg::InSyncRepLane(end, [](XLogRecPtr position) {
    HOLD_INTERRUPTS();
    SyncRepWaitForLSN(position, false);
    RESUME_INTERRUPTS();
  });
  AtEOXact_GUC(true, level);
  if (pg::QuorumFlushLsn(end) != end) {
    ereport(ERROR, (errcode(ERRCODE_QUERY_CANCELED),
                    errmsg("the transaction was canceled before it committed")));
  }
}

bool PrepareParticipants(XactEvent event) {
  if (event == XACT_EVENT_PRE_PREPARE && HasUsedGroups()) {
    Unsupported("cannot prepare a transaction that has used distributed tables",
                "Use COMMIT, which is atomic across shard groups.");
  }
  const GroupSet groups = Committers();
  if (groups.empty()) {
    return false;
  }
  Exchange(groups);
  RequireCoordinator();
  if (OnStandby()) {
    return false;  // it has one writer, and no WAL
  }
  if (IsolationIsSerializable() &&
      pg::AskAsSuperuser("SELECT pgquorum_internal.used_ordinary_table()") != nullptr) {
    Unsupported("a SERIALIZABLE transaction cannot use both distributed and ordinary tables",
                "Use REPEATABLE READ.");
  }
  const bool wrote_here = TransactionIdIsValid(GetTopTransactionIdIfAny()) && XactLastRecEnd != 0;
  const bool sole = groups.size() == 1 && (!wrote_here || Writers().empty());
  if (sole) {
    // A commit must not overtake one that its session may have seen elsewhere.
    const CommitsUnderWay earlier(groups);
    SecureSequences();
    earlier.Await();
  }
  SetLock(TagOf(LockKind::kAnyCommit), RowExclusiveLock, true);
  if (!sole) {
    g_two_phase.Begin(groups);
  }
  return !sole;
}

void CommitSoleWriter() {
  if (g_two_phase.active() || Committers().empty()) {
    return;
  }
  PGQUORUM_CHECK(Committers().size() == 1);
  Participant& writer = At(Committers().front());
  writer.SendLast("COMMIT");
  const bool answered = pg::Try([&] { writer.AwaitAnswer(); }).ok();
  if (!answered || !writer.link().is_open()) {
    ereport(ERROR,
            (errcode(ERRCODE_TRANSACTION_RESOLUTION_UNKNOWN),
             errmsg("shard group \"%s\" did not answer the commit", writer.name()),
             errhint("Check whether the transaction has committed before you run it again.")));
  }
  if (!writer.link().succeeded()) {
    RaiseRemoteError(writer.link().result(), writer.name());
  }
}

void EndParticipants(bool committed) {
  if (g_two_phase.active()) {
    g_two_phase.End(committed);
  }
  for (const int group : committed ? Writers() : GroupSet()) {
    NoteCommit(group, At(group).link(), At(group).catalog_version());
  }
  ResetParticipants();
}

}  // namespace pgquorum::sharding
