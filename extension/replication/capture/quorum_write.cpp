// A transaction that has written replicated tables commits here, and then waits until as many sites
// as were asked for have applied it, durably: until they have said so. It can be
// seen meanwhile, and holds no lock any more: the others' changes of the same rows are applied
// while it waits, or two such commits at two sites would wait for each other.
//
// What has been committed stays. Whoever waits in vain is told so by a warning (RX215), never by an
// error.
#include "extension/replication/capture/quorum_write.h"

#include "pgcommon/pg.h"

extern "C" {
#include "access/xact.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/latch.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/pg_lsn.h"
#include "utils/resowner.h"
#include "utils/timestamp.h"
#include "utils/wait_event.h"
}

#include "bgworkers/replication/metadata/catalogue.h"
#include "extension/replication/capture/guard_kept.h"
#include "extension/replication/ddl/waits.h"
#include "bgworkers/replication/send/peer_positions.h"
#include "bgworkers/replication/launcher/promoted_standby.h"
#include "bgworkers/replication/settings.h"
#include "bgworkers/replication/send/spool_state.h"
#include "pgcommon/commit_notes.h"
#include "pgcommon/site_progress.h"
#include "pgcommon/stopwatch.h"
#include "pgcommon/ask.h"
#include "bgworkers/replication/transaction_events.h"

namespace pgquorum::replication::server {

namespace {

constexpr long kLookMs = 1'000;  // a peer's progress wakes it
constexpr char kErrWriteQuorumMissed[] = "RX215";

// What a commit waits for: so many sites, this one included, and these among them.
struct Wanted {
  int sites;
  bool all;  // that there are, also when one has left meanwhile; without a time limit
  int named;
  uint16_t names[kMaxPeers];

  bool Others() const { return sites > 1 || all || named > 0; }
};

struct QuorumWrite {
  bool registered;
  bool wrote;        // this transaction has
  bool committed;    // and is at its end
  TimestampTz seen;  // the newest write that it has overwritten
  Wanted wanted;
  XLogRecPtr waits_for;  // the end of the commit
  XLogRecPtr woke_for;   // of the last one that the decoder was woken for
};
QuorumWrite g_write;

// Sites that have applied the commit that ends at `end`; this one counts, one that has joined since
// does not. `named`: how many of those that the transaction has named.
int SitesBeyond(XLogRecPtr end, int* named = nullptr) {
  PeerPosition peers[kMaxPeers];
  int count = PeerPositions(peers);
  int sites = 1;
  for (int i = 0; i < count; ++i) {
    if (peers[i].since >= end || peers[i].applied < end) {
      continue;
    }
    ++sites;
    for (int j = 0; named != nullptr && j < g_write.wanted.named; ++j) {
      *named += g_write.wanted.names[j] == peers[i].site ? 1 : 0;
    }
  }
  return sites;
}

bool AllAreBeyond(XLogRecPtr end) {
  PeerPosition peers[kMaxPeers];
  int count = PeerPositions(peers);
  bool all = true;
  for (int i = 0; i < count; ++i) {
    all = all && peers[i].applied >= end;
  }
  return all;
}

bool IsApplied() {
  if (g_write.wanted.all) {
    return AllAreBeyond(g_write.waits_for);
  }
  int named = 0;
  int sites = SitesBeyond(g_write.waits_for, &named);
  return sites >= g_write.wanted.sites && named == g_write.wanted.named;
}

void Warn(const char* why) {
  const char* code = kErrWriteQuorumMissed;
  int sites = SitesBeyond(g_write.waits_for);
  ereport(WARNING,
          (errcode(MAKE_SQLSTATE(code[0], code[1], code[2], code[3], code[4])),
           errmsg("the transaction is committed at this site, but %s", why),
           sites < g_write.wanted.sites
               ? errdetail("%d of %d sites have applied it.", sites, g_write.wanted.sites)
               : errdetail("Not all sites that pgquorum.write_sites names have applied it."),
           errhint("The other sites apply it when they become reachable. Check "
                   "system.replication_peers.")));
}

// The commit stands: interrupts are held, and whatever ends the wait is said and left to the
// caller.
bool IsInterrupted() {
  if (ProcDiePending) {
    Warn("the wait for other sites ends with the session");
    whereToSendOutput = DestNone;
    return true;
  }
  if (QueryCancelPending) {
    QueryCancelPending = false;
    Warn("the wait for other sites was canceled");
    return true;
  }
  return false;
}

// Returns whether they have it.
bool AwaitSites() {
  static HotNumber timeout_ms("pgquorum.write_quorum_timeout");
  Stopwatch waited = Stopwatch::Started();
  XLogFlush(g_write.waits_for);
  WakeDecoder();
  bool applied = false;
  AwaitPeersAt(g_write.waits_for);
  while (true) {
    applied = IsApplied();
    if (applied || IsInterrupted()) {
      break;
    }
    if (!g_write.wanted.all && waited.HasRun(*timeout_ms)) {
      Warn("too few other sites have applied it in time");
      break;
    }
    int woken = WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_POSTMASTER_DEATH, kLookMs,
                          PG_WAIT_EXTENSION);
    ResetLatch(MyLatch);
    if ((woken & WL_POSTMASTER_DEATH) != 0) {
      ProcDiePending = true;
    }
  }
  AwaitPeersAt(InvalidXLogRecPtr);
  return applied;
}

// Numbers of the sites that pgquorum.write_sites names. Raises when there is one that is none.
void TakeNames() {
  static HotText setting("pgquorum.write_sites");
  const char* names = *setting;
  g_write.wanted.named = 0;
  if (names == nullptr || names[0] == '\0') {
    return;
  }
  const char* numbers = pg::AskAsSuperuser(
      psprintf("SELECT pgquorum_internal.named_sites(%s)", quote_literal_cstr(names)));
  for (char* at = const_cast<char*>(numbers); at != nullptr && *at != '\0';) {
    g_write.wanted.names[g_write.wanted.named++] = static_cast<uint16_t>(strtoul(at, &at, 10));
  }
}

void RefuseIfOutOfReach() {
  PeerPosition peers[kMaxPeers];
  int there = 1;
  for (int i = g_write.wanted.sites > 1 ? PeerPositions(peers) : 0; i-- > 0;) {
    there += peers[i].applied != InvalidXLogRecPtr ? 1 : 0;
  }
  if (g_write.wanted.sites > there) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("the transaction is to be applied at %d sites, but the group has %d",
                           g_write.wanted.sites, there),
                    errhint("Let more sites join, or lower pgquorum.write_quorum or the group's "
                            "write_quorum (system.set_write_quorum).")));
  }
}

// The first moment at which the transaction has no locks any more.
void OnRelease(ResourceReleasePhase phase, bool, bool is_top_level, void*) {
  if (phase != RESOURCE_RELEASE_AFTER_LOCKS || !is_top_level) {
    return;
  }
  if (g_write.waits_for != InvalidXLogRecPtr) {
    CountQuorumWrite(AwaitSites());
    g_write.waits_for = InvalidXLogRecPtr;
  }
  if (g_write.committed) {
    g_write.committed = false;
    DelayWriter();
    AwaitEndOfPause();
  }
}

}  // namespace

void EndReplicatedWrite(XactEvent event) {
  switch (event) {
    case XACT_EVENT_PRE_COMMIT:
      if (g_write.wrote) {
        TakeNames();
        RefuseIfOutOfReach();
        // Its commit record says nothing of other sites, nor of the session's consistency token.
        g_write.wanted.Others() ? pg::BeforeEscape() : pg::NoteSessionChange();
        AwaitCommitTime();
      }
      break;
    case XACT_EVENT_PRE_PREPARE:
      if (g_write.wrote) {
        TakeNames();
      }
      if (g_write.wrote && g_write.wanted.Others()) {
        ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                        errmsg("a prepared transaction cannot wait for other sites"),
                        errhint("In this transaction, SET LOCAL pgquorum.write_quorum = 1 and set "
                                "pgquorum.write_sites to an empty string.")));
      }
      break;
    case XACT_EVENT_COMMIT:
      if (g_write.wrote) {
        ProgressOfSession().last_commit = XactLastCommitEnd;
        g_write.waits_for = g_write.wanted.Others() ? XactLastCommitEnd : InvalidXLogRecPtr;
        g_write.committed = true;
        // Once woken for a commit that is not flushed, the decoder looks by itself until it is.
        if (!g_write.wanted.Others() && GetFlushRecPtr(nullptr) >= g_write.woke_for) {
          g_write.woke_for = XactLastCommitEnd;
          WakeDecoder();
        }
      }
      g_write.wrote = false;
      break;
    case XACT_EVENT_ABORT:
    case XACT_EVENT_PREPARE:
      g_write.wrote = false;
      g_write.waits_for = InvalidXLogRecPtr;
      break;
    default:
      break;
  }
}

bool NoteReplicatedWrite() {
  if (g_write.wrote) {
    return false;
  }
  RequireOwnIdentity();
  const GroupFacts& group = FactsOfGroup();
  if (!group.takes_writes) {
    ereport(ERROR,
            (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
             errmsg("site %u does not take writes of replicated tables yet", group.own_site),
             errdetail("The site is new, and its writes would not reach a site that has not "
                       "connected to it yet."),
             errhint("Check system.replication_alerts for the site that has not connected.")));
  }
  if (!g_write.registered) {
    FollowTransactions();
    RegisterResourceReleaseCallback(OnRelease, nullptr);
    ProgressOfSession();  // must not allocate after the commit
    g_write.registered = true;
  }
  g_write.wrote = true;
  g_write.seen = 0;
  g_write.wanted = {};
  static HotNumber setting("pgquorum.write_quorum");
  int asked = *setting;
  g_write.wanted.sites = asked == 0 ? group.write_quorum : asked;
  return true;
}

void NoteSeen(TimestampTz time) {
  g_write.seen = Max(g_write.seen, time);
}

void AwaitCommitTime() {
  RefuseIfClockIsAhead();
  WaitForClock(g_write.wrote ? g_write.seen : 0);
}

void AwaitOtherSites(int others) {
  g_write.wanted.all = true;
  g_write.wanted.sites = Max(g_write.wanted.sites, others + 1);
  RefuseIfOutOfReach();
}

}  // namespace pgquorum::replication::server

// Where this session's newest commit of replicated rows ends; null before the first.
PGQUORUM_FUNCTION(pgquorum_last_replicated_commit) {
  const XLogRecPtr last = pgquorum::replication::ProgressOfSession().last_commit;
  if (last == InvalidXLogRecPtr) {
    PG_RETURN_NULL();
  }
  PG_RETURN_LSN(last);
}

PGQUORUM_FUNCTION(pgquorum_note_awaited) {
  pgquorum::replication::ProgressOfSession().has_awaited = true;
  PG_RETURN_VOID();
}
